#include "client/cli/admin/cluster_definitions.h"

#include <set>
#include <utility>

#include "client/wire/convert.h"
#include "common/rules/queue_arguments.h"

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
                               Definitions& to, std::vector<std::string>* server_named) {
  auto exchanges = connection.admin().list_all_exchanges();
  if (!exchanges) return exchanges.error();
  for (const client::ExchangeDescription& exchange : *exchanges) {
    if (exchange.name.empty() || exchange.name.starts_with("amq.")) continue;
    v1::ExchangeDefinition& definition = to.exchanges[{vhost, exchange.name}];
    definition.set_vhost(vhost);
    definition.set_name(exchange.name);
    definition.set_type(exchange.type);
    definition.set_durable(exchange.durable);
    definition.set_auto_delete(exchange.auto_delete);
    definition.set_internal(exchange.internal);
    client::to_wire(exchange.arguments, definition.mutable_arguments());
  }
  auto queues = connection.admin().list_all_queues(true);
  if (!queues) return queues.error();
  for (const client::QueueDescription& queue : *queues) {
    if (queue.exclusive) continue;
    if (queue.name.starts_with("amq.")) {
      if (server_named != nullptr) server_named->push_back(queue.name);
      continue;
    }
    v1::QueueDefinition& definition = to.queues[{vhost, queue.name}];
    definition.set_vhost(vhost);
    definition.set_name(queue.name);
    definition.set_durable(queue.durable);
    definition.set_auto_delete(queue.auto_delete);
    client::Table arguments = queue.arguments;
    arguments.insert(queue.implied_arguments.begin(), queue.implied_arguments.end());
    client::to_wire(arguments, definition.mutable_arguments());
  }
  auto bindings = connection.admin().list_all_bindings();
  if (!bindings) return bindings.error();
  for (const client::BindingDescription& binding : *bindings) {
    if (binding.exchange.empty()) continue;
    const bool kept = !binding.to_exchange.empty() || to.queues.contains({vhost, binding.queue});
    if (!kept) continue;
    v1::BindingDefinition& definition = to.bindings.emplace_back();
    definition.set_vhost(vhost);
    definition.set_exchange(binding.exchange);
    definition.set_queue(binding.queue);
    definition.set_to_exchange(binding.to_exchange);
    definition.set_routing_key(binding.routing_key);
    client::to_wire(binding.arguments, definition.mutable_arguments());
  }
  for (const bool is_operator : {false, true}) {
    auto policies = connection.admin().list_all_policies(is_operator);
    if (!policies) return policies.error();
    for (const client::PolicyDescription& policy : *policies) {
      (is_operator ? to.operator_policies : to.policies)[{vhost, policy.name}] =
          policy_definition(policy, vhost);
    }
  }
  return {};
}

v1::PolicyDefinition policy_definition(const client::PolicyDescription& policy,
                                       const std::string& vhost) {
  v1::PolicyDefinition definition;
  definition.set_vhost(vhost);
  definition.set_name(policy.name);
  definition.set_pattern(policy.pattern);
  definition.set_apply_to(policy.apply_to);
  definition.set_priority(policy.priority);
  definition.set_no_inherit(!policy.inherit);
  definition.set_is_operator(policy.is_operator);
  client::to_wire(policy.definition, definition.mutable_definition());
  return definition;
}

client::Status add_vhosts(client::Connection& connection, Definitions& to) {
  const auto vhosts = connection.admin().list_all_vhosts();
  if (!vhosts) return vhosts.error();
  for (const client::VhostDescription& vhost : *vhosts) {
    if (vhost.closing) continue;
    v1::VhostDefinition& definition = to.vhosts[vhost.name];
    definition.set_name(vhost.name);
    if (vhost.max_queues) definition.set_max_queues(*vhost.max_queues);
    if (vhost.max_sessions) definition.set_max_sessions(*vhost.max_sessions);
    if (vhost.max_bytes) definition.set_max_bytes(*vhost.max_bytes);
    set_default_queue_type(definition, vhost.default_queue_type);
    if (vhost.max_exchanges) definition.set_max_exchanges(*vhost.max_exchanges);
    if (vhost.max_bindings) definition.set_max_bindings(*vhost.max_bindings);
  }
  return {};
}

client::Status add_users(client::Connection& connection, Definitions& to) {
  const auto users = connection.admin().list_all_users();
  if (!users) return users.error();
  for (const client::UserDescription& user : *users) {
    v1::UserDefinition& definition = to.users[user.name];
    definition.set_name(user.name);
    definition.set_password_hash(user.password_hash);
    definition.set_administrator(user.administrator);
    definition.mutable_tags()->Assign(user.tags.begin(), user.tags.end());
    if (user.max_connections) definition.set_max_connections(*user.max_connections);
    if (user.max_channels) definition.set_max_channels(*user.max_channels);
    for (const auto& [vhost, patterns] : user.permissions) {
      v1::PermissionDefinition& permission = to.permissions[{vhost, user.name}];
      permission.set_vhost(vhost);
      permission.set_user(user.name);
      permission.set_configure(patterns.configure);
      permission.set_write(patterns.write);
      permission.set_read(patterns.read);
    }
  }
  return {};
}

std::optional<Definitions> current_definitions(Console& console, VhostSessions& sessions,
                                               const Definitions& wanted, int& exit_code) {
  Definitions current;
  const auto failed = [&](const client::Status& status) {
    if (!status) exit_code = report(console, "read the current definitions", status.error());
    return !status;
  };
  if (failed(add_vhosts(sessions.own(), current))) return std::nullopt;
  const bool needs_users = !wanted.users.empty() || !wanted.permissions.empty();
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
