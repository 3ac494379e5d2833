#pragma once

#include <functional>
#include <string>

#include "cli/connection/session.h"
#include "common/proto_helpers/listing.h"

namespace segue::cli {

/// Base class of the commands that list something of every router's clients.
class ClientsCommand : public SessionCommand {
 protected:
  /// Calls `fetch`, and prints the text that `output` returns. If a router did not answer, names it
  /// and returns a failure code, unless `has_found` reports that the one wanted client was found.
  int list(Console& console, client::Connection& connection, const std::string& what,
           const std::function<Status(RequestSender&)>& fetch,
           const std::function<std::string()>& output, const std::function<bool()>& has_found = {});
};

}  // namespace segue::cli
