#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "cli/connection/session.h"
#include "common/definitions/definitions.h"

namespace segue::cli {

/// A command's sessions in virtual hosts: the one that it has, and others as they are needed. One
/// thread.
class VhostSessions {
 public:
  /// The references outlive this object; `own` is in the virtual host that the options say.
  VhostSessions(Console& console, const SessionOptions& options, client::Connection& own,
                StallTracker& notes);

  const std::string& home() const { return home_; }
  client::Connection& own() { return own_; }
  /// Null when it could not be opened, which was told on the console; `exit_code` then says how.
  client::Connection* in(const std::string& vhost, int& exit_code);

 private:
  Console& console_;
  SessionOptions options_;
  client::Connection& own_;
  StallTracker& notes_;
  std::string home_;
  std::map<std::string, client::Connection> others_;
};

/// Adds what the session's virtual host has, as a document has it, but not queues of single
/// sessions. `unnamed` gets the names of queues that cannot be in a document: nobody but a server
/// can give them.
client::Status add_definitions(client::Connection& connection, const std::string& vhost,
                               Definitions& to, std::vector<std::string>* unnamed = nullptr);
v1::PolicyDefinition policy_definition(const client::PolicyDescription& policy,
                                       const std::string& vhost);
/// Adds the virtual hosts themselves.
client::Status add_vhosts(client::Connection& connection, Definitions& to);

/// Adds the users and their permissions.
client::Status add_users(client::Connection& connection, Definitions& to);

/// What the cluster has in the virtual hosts that the document is about; those that are not there
/// have nothing. Its users only if the document is about some. Nothing, and the exit code, when
/// that failed, which was told.
std::optional<Definitions> current_definitions(Console& console, VhostSessions& sessions,
                                               const Definitions& wanted, int& exit_code);

}  // namespace segue::cli
