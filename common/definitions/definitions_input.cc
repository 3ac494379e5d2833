// Parses the text of a definitions file. definitions_rabbitmq.cc converts its objects.
#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "common/config/yaml_text.h"
#include "common/definitions/definitions.h"
#include "common/definitions/definitions_rabbitmq.h"
#include "common/definitions/mqtt_sessions.h"
#include "common/process/regular_file.h"

namespace segue {

Result<ReadDefinitions> read_definitions(std::string_view text,
                                         const ReadDefinitionsOptions& options) {
  const auto wrong = [&](const Status& status) {
    return invalid_definitions((options.name.empty() ? "" : options.name + ": ") +
                               status.message());
  };
  if (text.starts_with("\xEF\xBB\xBF")) text.remove_prefix(3);  // a UTF-8 byte order mark
  const std::size_t begin = text.find_first_not_of(" \t\r\n");
  const bool yaml = begin != std::string_view::npos && text[begin] != '{' && text[begin] != '[';
  const Result<JsonValue> document = yaml ? parse_yaml(text, options.name) : parse_json(text);
  // YAML errors already include the file name.
  if (!document) return yaml ? document.status() : wrong(document.status());
  ReadDefinitions read;
  if (const Status status = read_rabbitmq_definitions(*document, options, read); !status)
    return wrong(status);
  merge_mqtt_sessions(read.definitions);
  return read;
}

Result<ReadDefinitions> load_definitions(const std::string& path) {
  const Result<std::string> text = read_regular_file(path, kMaxDefinitionsBytes);
  if (text) return read_definitions(*text, {.name = path});
  return Status(text.status().code(),
                fmt::format("cannot read the definitions '{}': {}", path, text.status().message()));
}

}  // namespace segue
