// Writes definitions as JSON or YAML, with the rows that the HTTP API exports.
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <nlohmann/json.hpp>
#include <tuple>

#include "common/config/yaml_text.h"
#include "common/definitions/definitions.h"
#include "common/json/objects/object_json.h"
#include "common/rules/catalog_checks.h"

namespace segue {

namespace {

using Rows = std::vector<std::string>;

/// Returns `object` as it is exported: without its virtual host if the document lists none.
template <typename Object>
Object exported(Object object, const Definitions& definitions) {
  if (definitions.vhosts.empty()) object.clear_vhost();
  return object;
}

Rows binding_rows(const Definitions& definitions) {
  using Order =
      std::tuple<std::string, std::string, std::string, std::string, std::string, std::string>;
  std::map<Order, std::string> sorted;
  for (const v1::BindingDefinition& binding : definitions.bindings) {
    sorted.emplace(Order(binding.vhost(), binding.exchange(), binding.to_exchange(),
                         binding.queue(), binding.routing_key(), json_of(binding.arguments())),
                   binding_definition_json(exported(binding, definitions).vhost(), binding));
  }
  Rows rows;
  for (auto& [order, row] : sorted) rows.push_back(std::move(row));
  return rows;
}

}  // namespace

std::string definitions_yaml(const Definitions& definitions) {
  const auto document = parse_json(definitions_json(definitions));
  // If the nesting exceeds the parser's limit, fall back to JSON, which is also valid YAML.
  return document ? yaml_text(*document) : definitions_json(definitions);
}

std::string definitions_json(const Definitions& definitions) {
  Rows vhosts, exchanges, queues, policies, parameters, users, permissions, topics;
  for (auto [name, vhost] : definitions.vhosts) {
    if (vhost.metadata().fields().contains(kDefaultQueueType))
      set_default_queue_type(vhost, std::string(default_queue_type(vhost)));
    vhosts.push_back(vhost_definition_json(vhost));
  }
  for (const auto& [key, stored] : definitions.exchanges) {
    v1::ExchangeDefinition exchange = exported(stored, definitions);
    *exchange.mutable_arguments() = effective_arguments(stored);
    exchanges.push_back(exchange_definition_json(exchange.vhost(), exchange));
  }
  for (const auto& [key, stored] : definitions.queues) {
    v1::QueueDefinition queue = exported(stored, definitions);
    *queue.mutable_arguments() = effective_arguments(stored);
    queues.push_back(queue_definition_json(queue));
  }
  for (const auto& [key, policy] : definitions.policies)
    policies.push_back(policy_json(exported(policy, definitions)));
  for (const auto& [key, policy] : definitions.operator_policies)
    parameters.push_back(operator_policy_parameter_json(exported(policy, definitions)));
  for (const auto& [name, user] : definitions.users) {
    users.push_back(user_definition_json(user));
    for (const v1::TopicPermission& topic : user.topic_permissions())
      topics.push_back(topic_permission_json(name, topic));
  }
  for (const auto& [key, permission] : definitions.permissions)
    permissions.push_back(permission_json(permission));

  // The document states no version, so that it is read strictly after someone has edited it.
  Rows lists;
  const auto add = [&](const char* name, const Rows& rows) {
    lists.push_back(rows.empty()
                        ? fmt::format("\"{}\": []", name)
                        : fmt::format("\"{}\": [\n  {}\n]", name, fmt::join(rows, ",\n  ")));
  };
  if (!vhosts.empty()) add("vhosts", vhosts);
  add("exchanges", exchanges);
  add("queues", queues);
  add("bindings", binding_rows(definitions));
  add("policies", policies);
  if (!parameters.empty()) add("parameters", parameters);
  if (!users.empty()) {
    add("users", users);
    add("permissions", permissions);
    add("topic_permissions", topics);
  }
  return fmt::format("{{\n{}\n}}\n", fmt::join(lists, ",\n"));
}

}  // namespace segue
