#include "cli/terminal/outcome.h"

#include <fmt/format.h>

#include "cli/terminal/console.h"
#include "common/base/utf8.h"
#include "common/json/writer/json_output.h"

namespace segue::cli {

void print_outcome(Console& console, bool json, const std::string& kind, const std::string& name,
                   const std::string& outcome) {
  if (!json) {
    console.write(fmt::format("{} {}: {}\n", kind, printable(name), outcome));
    return;
  }
  const std::string key = kind == "virtual host" ? "vhost" : kind;
  JsonWriter writer;
  writer.begin_object().field(key, name).field("outcome", outcome);
  console.write(writer.end_object().take() + "\n");
}

}  // namespace segue::cli
