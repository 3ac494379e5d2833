#include "cli/admin/cluster_definitions.h"

#include <set>
#include <utility>

#include "client/operator_calls.h"
#include "common/definitions/definitions_export.h"

namespace segue::cli {

namespace {

/// Returns the virtual hosts that `definitions` refers to. `home` is the default virtual host.
std::set<std::string> vhosts_of(const Definitions& definitions, const std::string& home) {
  std::set<std::string> vhosts;
  if (definitions.vhosts.empty()) vhosts.insert(home);
  for (const DefinedObject& object : objects_of(definitions, home)) {
    if (!object.vhost.empty()) vhosts.insert(object.vhost);
  }
  return vhosts;
}

}  // namespace

VhostSessions::VhostSessions(Console& console, const SessionOptions& options,
                             client::Connection& own, StallTracker& stalls)
    : console_(console), options_(options), own_(own), stalls_(stalls), home_(options.home()) {}

client::Connection* VhostSessions::in(const std::string& vhost, int& exit_code) {
  if (vhost == home_) return &own_;
  const auto found = others_.find(vhost);
  if (found != others_.end()) return &found->second;
  SessionOptions options = options_;
  options.vhost = vhost;
  auto opened = open_session(console_, options, exit_code, {}, stalls_);
  if (!opened) return nullptr;
  return &others_.emplace(vhost, std::move(*opened)).first->second;
}

client::Status add_definitions(client::Connection& connection, const std::string& vhost,
                               Definitions& to,
                               const std::function<void(const std::string&)>& skipped_queue) {
  return run_listing(connection.admin(), [&](RequestSender& session) {
    return collect_objects(session, vhost, to, skipped_queue);
  });
}

client::Status add_vhosts(client::Connection& connection, Definitions& to) {
  return run_listing(connection.admin(),
                     [&](RequestSender& session) { return collect_vhosts(session, to); });
}

client::Status add_users(client::Connection& connection, Definitions& to) {
  return run_listing(connection.admin(),
                     [&](RequestSender& session) { return collect_users(session, to); });
}

std::optional<Definitions> current_definitions(Console& console, VhostSessions& sessions,
                                               const Definitions& wanted, int& exit_code,
                                               bool with_users) {
  Definitions current;
  const auto failed = [&](const client::Status& status) {
    if (!status) exit_code = report(console, "read the current definitions", status.error());
    return !status;
  };
  if (failed(add_vhosts(sessions.own(), current))) return std::nullopt;
  const bool needs_users = with_users || !wanted.users.empty() || !wanted.permissions.empty();
  if (needs_users && failed(add_users(sessions.own(), current))) return std::nullopt;
  for (const std::string& vhost : vhosts_of(wanted, sessions.home())) {
    if (!current.vhosts.contains(vhost)) continue;
    client::Connection* connection = sessions.in(vhost, exit_code);
    if (connection == nullptr || failed(add_definitions(*connection, vhost, current))) {
      return std::nullopt;
    }
  }
  return current;
}

}  // namespace segue::cli
