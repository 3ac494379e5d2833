#include "cli/migration/topology.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/utf8.h"
#include "common/names/mqtt_names.h"
#include "common/routing/exchange_router.h"
#include "common/rules/queue_arguments.h"
#include "common/rules/queue_policies.h"
#include "common/text/number_format.h"

namespace segue::cli {

// ---- EffectiveSettings

EffectiveSettings::EffectiveSettings(const BrokerView& view)
    : view_(view),
      rules_(catalog_of({.policies = view.topology.policies,
                         .operator_policies = view.topology.operator_policies})) {}

v1::QueueDefinition EffectiveSettings::queue(const Definitions::Key& key) const {
  v1::QueueDefinition declared;
  if (const auto found = view_.topology.queues.find(key); found != view_.topology.queues.end()) {
    declared = found->second;
  } else {
    *declared.mutable_arguments() = view_.state(key).temporary_arguments;
  }
  Policies::Matches matches;
  rules_.policies().match(policy_target(declared), key.first, key.second, matches);
  return with_policies(declared, matches);
}

std::string EffectiveSettings::alternate_exchange(const Definitions::Key& key) const {
  if (const auto found = view_.topology.exchanges.find(key);
      found != view_.topology.exchanges.end()) {
    const auto& arguments = found->second.arguments();
    const auto named = arguments.find(std::string(kAlternateExchange));
    if (named != arguments.end()) return named->second.string_value();
  }
  return std::string(rules_.policies().alternate_of(key.first, key.second).exchange);
}

// ---- DeadLetterPaths

DeadLetterPaths::DeadLetterPaths(const BrokerView& view) : view_(view), settings_(view) {
  for (const v1::BindingDefinition& binding : view.topology.bindings)
    bindings_[{binding.vhost(), binding.exchange()}].push_back(&binding);
}

const std::set<std::string>& DeadLetterPaths::targets(const Definitions::Key& queue) {
  const auto [known, is_new] = targets_.try_emplace(dead_letter_hop(queue, std::nullopt));
  if (is_new && known->first) known->second = search(*known->first, Depth::kAllQueues);
  return known->second;
}

std::set<std::string> DeadLetterPaths::next_queues(const Definitions::Key& queue,
                                                   const std::string& key) {
  const std::optional<Hop> hop = dead_letter_hop(queue, key);
  return hop ? search(*hop, Depth::kFirstQueues) : std::set<std::string>();
}

std::optional<DeadLetterPaths::Hop> DeadLetterPaths::dead_letter_hop(const Definitions::Key& queue,
                                                                     const RoutingKey& key) const {
  const v1::QueueDefinition effective = settings_.queue(queue);
  if (value_of(effective, kDeadLetterExchange) == nullptr) return std::nullopt;
  const bool sets_key = value_of(effective, kDeadLetterRoutingKey) != nullptr;
  return Hop{{queue.first, text_of(effective, kDeadLetterExchange)},
             sets_key ? text_of(effective, kDeadLetterRoutingKey) : key};
}

std::set<std::string> DeadLetterPaths::search(const Hop& first, Depth depth) {
  const std::string& vhost = first.first.first;
  std::set<Hop> seen;
  std::set<std::string> reached;
  for (std::vector<Hop> open = {first}; !open.empty();) {
    const Hop hop = open.back();
    open.pop_back();
    if (!seen.insert(hop).second) continue;
    const auto& [exchange, key] = hop;
    std::vector<std::string> queues;
    if (exchange.second.empty()) queues = default_targets(vhost, key);
    for (const v1::BindingDefinition* binding : bindings_[exchange]) {
      if (key && !may_match(*binding, *key)) continue;
      if (!binding->queue().empty()) queues.push_back(binding->queue());
      if (binding->queue().empty()) open.push_back({{vhost, binding->to_exchange()}, key});
    }
    if (std::string alternate = settings_.alternate_exchange(exchange); !alternate.empty())
      open.push_back({{vhost, std::move(alternate)}, key});
    for (const std::string& queue : queues) {
      reached.insert(queue);
      if (depth == Depth::kFirstQueues) continue;
      if (const auto next = dead_letter_hop({vhost, queue}, key)) open.push_back(*next);
    }
  }
  return reached;
}

std::vector<std::string> DeadLetterPaths::default_targets(const std::string& vhost,
                                                          const RoutingKey& key) const {
  if (key) return {*key};
  std::vector<std::string> all;
  for (const auto& [queue, state] : view_.queues) {
    if (queue.first == vhost) all.push_back(queue.second);
  }
  return all;
}

bool DeadLetterPaths::may_match(const v1::BindingDefinition& binding,
                                const std::string& key) const {
  const auto declared = view_.topology.exchanges.find({binding.vhost(), binding.exchange()});
  const std::string_view type =
      declared == view_.topology.exchanges.end()
          ? std::string_view(binding.exchange())
          : routing_type(declared->second.type(), declared->second.arguments());
  if (type == "direct" || type == "amq.direct") return binding.routing_key() == key;
  if (type != "topic" && type != "amq.topic") return true;
  const auto router = make_exchange_router("topic", {});
  if (!(*router)->bind({BindingNumber{1}, QueueId{1}, "", binding.routing_key(), {}})) return true;
  std::vector<RouteTarget> targets;
  (*router)->match({key, v1::Properties::default_instance()}, targets);
  return !targets.empty();
}

// ---- Queues

BindingsByQueue bindings_by_queue(const BrokerView& view) {
  BindingsByQueue bindings;
  for (const v1::BindingDefinition& binding : view.topology.bindings)
    bindings[{binding.vhost(), binding.queue()}].push_back(binding);
  return bindings;
}

std::int64_t redeliveries_of(const v1::QueueDefinition& effective) {
  const std::int64_t limit = number_of(effective, kDeliveryLimit)
                                 .value_or(is_quorum(effective) ? kDefaultDeliveryLimit : -1);
  return limit < 0 ? INT64_MAX : limit;
}

std::string consumers_text(const QueueState& queue) {
  return queue.consumers > 0 ? "has " + counted(queue.consumers, "consumer") + " at the source"
                             : "a client has recently polled it at the source";
}

std::map<Definitions::Key, std::string> find_obstacles(const BrokerView& source) {
  std::map<Definitions::Key, std::string> obstacles;
  DeadLetterPaths paths(source);
  for (const auto& [key, queue] : source.document.definitions.queues) {
    const QueueState& state = source.state(key);
    if (!state.is_available) {
      obstacles[key] = "has no leader at the source";
    } else if (is_stream(queue)) {
      continue;
    } else if (state.is_consumed()) {
      obstacles[key] = consumers_text(state);
    } else if (state.may_be_polled) {
      obstacles[key] =
          "a connected client may be polling it, which the source cannot show because its "
          "management.rates_mode is none";
    } else {
      for (const std::string& name : paths.targets(key)) {
        const QueueState& target = source.state({key.first, name});
        if (!target.is_consumed() && !target.exclusive) continue;
        obstacles[key] =
            fmt::format("its dead letters can reach queue {}, which is consumed at the source",
                        in_quotes(name));
        break;
      }
    }
  }
  return obstacles;
}

Definitions needed_definitions(const BrokerView& source) {
  Definitions needed = source.document.definitions;
  std::set<Definitions::Key> unselected;
  for (const auto& [key, queue] : source.topology.queues) {
    if (!queue.auto_delete() && !key.second.starts_with(kMirrorPrefix) &&
        !needed.queues.contains(key))
      unselected.insert(key);
  }
  if (unselected.empty()) return needed;
  DeadLetterPaths paths(source);
  std::set<Definitions::Key> added;
  for (const auto& [key, queue] : source.document.definitions.queues) {
    for (const std::string& name : paths.targets(key))
      added.insert(unselected.extract({key.first, name}));
  }
  for (const Definitions::Key& key : added) needed.queues[key] = source.topology.queues.at(key);
  for (const v1::BindingDefinition& binding : source.topology.bindings) {
    if (added.contains({binding.vhost(), binding.queue()})) needed.bindings.push_back(binding);
  }
  return needed;
}

void leave_mqtt_sessions(BrokerView& source, bool to_rabbitmq) {
  const auto is_session = [](const auto& queue) {
    return is_mqtt_session_queue(queue.first.second);
  };
  std::erase_if(source.topology.queues, is_session);
  if (std::ranges::none_of(source.document.definitions.queues, is_session)) return;
  remove_queues(source.document.definitions,
                [](const auto& key, const auto&) { return is_mqtt_session_queue(key.second); });
  source.document.notes.push_back(
      {true, "MQTT sessions",
       to_rabbitmq ? "cannot move to RabbitMQ, where their messages would lose their topics; a "
                     "client that goes back must subscribe again"
                   : "do not follow their clients; disconnect the clients, and move the sessions "
                     "with a run without --follow before the clients connect to Segue"});
}

bool is_stomp_subscription(std::string_view queue) {
  return queue.starts_with("stomp-subscription-");
}

bool has_generated_name(std::string_view queue) {
  return queue.starts_with("amq.") || is_stomp_subscription(queue);
}

}  // namespace segue::cli
