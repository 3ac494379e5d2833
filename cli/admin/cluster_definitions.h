#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>

#include "cli/connection/session.h"
#include "common/definitions/definitions.h"

namespace segue::cli {

/// Holds one connection per virtual host, opened on demand. Not thread-safe.
class VhostSessions {
 public:
  /// `own` is the command's connection to the virtual host in `options`. All arguments except
  /// `options` must outlive this object.
  VhostSessions(Console& console, const SessionOptions& options, client::Connection& own,
                StallTracker& stalls);

  const std::string& home() const { return home_; }
  client::Connection& own() { return own_; }
  /// Returns the connection to `vhost`. On failure, prints the error, sets `exit_code` and returns
  /// null.
  client::Connection* in(const std::string& vhost, int& exit_code);
  /// Closes all connections except own(). in() opens them again.
  void close_others() { others_.clear(); }

 private:
  Console& console_;
  SessionOptions options_;
  client::Connection& own_;
  StallTracker& stalls_;
  std::string home_;
  std::map<std::string, client::Connection> others_;
};

/// Adds the objects of the connection's virtual host to `to`. See export_vhost().
client::Status add_definitions(client::Connection& connection, const std::string& vhost,
                               Definitions& to,
                               const std::function<void(const std::string&)>& skipped_queue = {});
/// Adds the cluster's virtual hosts and their limits to `to`, but not the objects inside them.
client::Status add_vhosts(client::Connection& connection, Definitions& to);

/// Adds the cluster's users and their permissions to `to`.
client::Status add_users(client::Connection& connection, Definitions& to);

/// Fetches the current definitions of the virtual hosts that `wanted` refers to. Includes users
/// only if `wanted` has users or permissions, or with `with_users`. On failure, prints the error,
/// sets `exit_code` and returns nullopt.
std::optional<Definitions> current_definitions(Console& console, VhostSessions& sessions,
                                               const Definitions& wanted, int& exit_code,
                                               bool with_users = false);

}  // namespace segue::cli
