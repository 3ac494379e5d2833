#include "cli/connection/clients_command.h"

#include <fmt/format.h>

#include <set>

#include "cli/terminal/exit_codes.h"
#include "client/operator_calls.h"
#include "common/base/utf8.h"

namespace segue::cli {

int ClientsCommand::list(Console& console, client::Connection& connection, const std::string& what,
                         const std::function<Status(RequestSender&)>& fetch,
                         const std::function<std::string()>& output,
                         const std::function<bool()>& has_found) {
  std::set<std::string> missing;
  const client::Status listed = run_listing(connection.admin(), fetch, &missing);
  if (!listed) return report(console, what, listed.error());
  console.write(output());
  if (has_found && has_found()) return kExitOk;
  for (const std::string& router : missing)
    console.note(fmt::format("segue: router {} did not answer, so its clients are missing",
                             printable(router)));
  return missing.empty() ? kExitOk : kExitRefused;
}

}  // namespace segue::cli
