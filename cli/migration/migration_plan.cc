#include "cli/migration/migration_plan.h"

#include <fmt/core.h>

#include <algorithm>
#include <iterator>
#include <tuple>

#include "common/base/utf8.h"
#include "common/config/config.h"
#include "common/names/mqtt_names.h"
#include "common/routing/exchange_router.h"
#include "common/rules/queue_arguments.h"
#include "common/rules/queue_policies.h"
#include "common/text/number_format.h"

namespace segue::cli {

namespace {

// Below this limit, a few interruptions of a migration could use up a message's deliveries.
constexpr std::int64_t kLowDeliveryLimit = 5;
constexpr std::int64_t kShortTtlMs = 10'000;

/// Searches the paths that dead letters can take. Where it cannot know the routing key or the
/// headers, it assumes that every binding matches.
class DeadLetterPaths {
 public:
  explicit DeadLetterPaths(const BrokerView& view) : view_(view), settings_(view.topology) {
    for (const v1::BindingDefinition& binding : view.topology.bindings)
      bindings_[{binding.vhost(), binding.exchange()}].push_back(&binding);
  }

  /// Returns the names of the queues that the dead letters of `queue` can reach.
  const std::set<std::string>& targets(const Definitions::Key& queue) {
    const auto [known, is_new] = targets_.try_emplace(dead_letter_hop(queue, std::nullopt));
    if (is_new && known->first) known->second = search(*known->first);
    return known->second;
  }

 private:
  using RoutingKey = std::optional<std::string>;        // unset if it can be any
  using Hop = std::pair<Definitions::Key, RoutingKey>;  // a message that arrives at an exchange

  std::optional<Hop> dead_letter_hop(const Definitions::Key& queue, const RoutingKey& key) const {
    const v1::QueueDefinition effective = settings_.queue(queue);
    if (value_of(effective, kDeadLetterExchange) == nullptr) return std::nullopt;
    const bool sets_key = value_of(effective, kDeadLetterRoutingKey) != nullptr;
    return Hop{{queue.first, text_of(effective, kDeadLetterExchange)},
               sets_key ? text_of(effective, kDeadLetterRoutingKey) : key};
  }

  std::set<std::string> search(const Hop& first) {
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
        if (const auto next = dead_letter_hop({vhost, queue}, key)) open.push_back(*next);
      }
    }
    return reached;
  }

  std::vector<std::string> default_targets(const std::string& vhost, const RoutingKey& key) const {
    if (key) return {*key};
    std::vector<std::string> all;
    for (const auto& [queue, state] : view_.queues) {
      if (queue.first == vhost) all.push_back(queue.second);
    }
    return all;
  }

  bool may_match(const v1::BindingDefinition& binding, const std::string& key) const {
    const auto declared = view_.topology.exchanges.find({binding.vhost(), binding.exchange()});
    const std::string_view type =
        declared == view_.topology.exchanges.end()
            ? std::string_view(binding.exchange())
            : routing_type(declared->second.type(), declared->second.arguments());
    if (type == "direct" || type == "amq.direct") return binding.routing_key() == key;
    if (type != "topic" && type != "amq.topic") return true;
    const auto router = make_exchange_router("topic", {});
    if (!(*router)->bind({BindingNumber{1}, QueueId{1}, "", binding.routing_key(), {}}))
      return true;
    std::vector<RouteTarget> targets;
    (*router)->match({key, v1::Properties::default_instance()}, targets);
    return !targets.empty();
  }

  const BrokerView& view_;
  const EffectiveSettings settings_;
  std::map<Definitions::Key, std::vector<const v1::BindingDefinition*>> bindings_;  // by exchange
  std::map<std::optional<Hop>, std::set<std::string>> targets_;  // the results of search()
};

/// Adds a note about all of `queues` at once, which names the first.
void note_queues(const std::vector<Definitions::Key>& queues, const char* text,
                 std::vector<DefinitionNote>& notes) {
  if (queues.empty()) return;
  const std::string others = queues.size() > 1 ? " and " + counted(queues.size() - 1, "other") : "";
  notes.push_back({false, queue_label(queues.front()) + others, text});
}

}  // namespace

EffectiveSettings::EffectiveSettings(const Definitions& topology)
    : topology_(topology),
      rules_(catalog_of(
          {.policies = topology.policies, .operator_policies = topology.operator_policies})) {}

v1::QueueDefinition EffectiveSettings::queue(const Definitions::Key& key) const {
  const auto found = topology_.queues.find(key);
  const v1::QueueDefinition& declared =
      found == topology_.queues.end() ? v1::QueueDefinition::default_instance() : found->second;
  Policies::Matches matches;
  rules_.policies().match(policy_target(declared), key.first, key.second, matches);
  return with_policies(declared, matches);
}

std::string EffectiveSettings::alternate_exchange(const Definitions::Key& key) const {
  if (const auto found = topology_.exchanges.find(key); found != topology_.exchanges.end()) {
    const auto& arguments = found->second.arguments();
    const auto named = arguments.find(std::string(kAlternateExchange));
    if (named != arguments.end()) return named->second.string_value();
  }
  return std::string(rules_.policies().alternate_of(key.first, key.second).exchange);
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

std::vector<DefinitionNote> find_plugin_differences(const BrokerView& source,
                                                    const std::set<std::string>& listeners,
                                                    const v1::ClusterStatusOk& segue) {
  std::vector<DefinitionNote> notes;
  // Returns false if RabbitMQ does not use the protocol.
  const auto check_listeners = [&](const std::string& protocol, const auto& is_its_queue) {
    const auto is_its = [&](const std::string& name) {
      return name.find(protocol) != std::string::npos;
    };
    std::set<std::string> missing;
    std::ranges::copy_if(listeners, std::inserter(missing, missing.end()), is_its);
    const auto has_its_name = [&](const auto& queue) { return is_its_queue(queue.first.second); };
    if (missing.empty() && std::ranges::none_of(source.queues, has_its_name)) return false;
    bool is_served = false;
    for (const v1::RouterDescription& router : segue.routers()) {
      for (const v1::Listener& listener : router.listeners()) {
        is_served |= is_its(listener.protocol());
        missing.erase(listener.protocol());
      }
    }
    // RabbitMQ's plugin may have been disabled for the move.
    if (missing.empty() && !is_served) missing = {protocol};
    for (const std::string& name : missing) {
      notes.push_back({false, "listener " + in_quotes(name),
                       fmt::format("Segue has no such listener; set routers[].{0}_listen, "
                                   "{0}s_listen, web_{0}_listen or web_{0}s_listen",
                                   protocol)});
    }
    return true;
  };
  check_listeners("stomp", is_stomp_subscription);
  if (!check_listeners("mqtt", is_mqtt_session_queue)) return notes;
  notes.push_back(
      {false, "MQTT",
       "retained messages and delayed wills are not moved; publish the retained messages again"});
  const auto outlasts_default = [](const auto& queue) {
    return is_mqtt_session_queue(queue.first.second) &&
           number_of(queue.second, kExpires).value_or(INT64_MAX) >
               MqttConfig().max_session_expiry.count();
  };
  if (std::ranges::any_of(source.document.definitions.queues, outlasts_default)) {
    notes.push_back({false, "MQTT sessions",
                     "some are kept for more than a day, which is Segue's default limit; raise "
                     "mqtt.max_session_expiry before their clients connect"});
  }
  return notes;
}

std::vector<DefinitionNote> find_differences(const BrokerView& source, bool to_rabbitmq) {
  std::vector<DefinitionNote> notes;
  const EffectiveSettings settings(source.topology);
  const Definitions& selected = source.document.definitions;
  std::set<Definitions::Key> exchanges;  // that route to a selected queue
  for (const auto& binding : selected.bindings)
    exchanges.emplace(binding.vhost(), binding.exchange());
  for (const auto& [key, queue] : selected.queues) {
    const v1::QueueDefinition effective = settings.queue(key);
    const auto note = [&, label = queue_label(key)](std::string text) {
      notes.push_back({false, label, std::move(text)});
    };
    if (is_stream(queue))
      note("is a stream, whose copy has other offsets; its readers cannot reuse a saved offset");
    if (const auto ttl = number_of(effective, kMessageTtl))
      note(fmt::format("its time to live of {} ms starts again for each moved message",
                       grouped(*ttl)));
    if (number_of(effective, kMessageTtl).value_or(INT64_MAX) < kShortTtlMs &&
        source.state(key).is_consumed()) {
      note(
          "a switch of its consumers can pause it for longer than its time to live; start the new "
          "consumers 10 seconds before you stop the old ones");
    }
    if (const std::int64_t limit = redeliveries_of(effective); limit < kLowDeliveryLimit) {
      note(fmt::format(
          "has a delivery limit of {}, and a crash of the migration or a switch of the consumers "
          "can count as a delivery of the messages in transit; raise the limit first",
          limit));
    }
  }
  std::set<Definitions::Key> bound;
  std::set<Definitions::Key> unselected;
  for (const v1::BindingDefinition& binding : source.topology.bindings) {
    const Definitions::Key key(binding.vhost(), binding.queue());
    if (binding.queue().empty() || key.second.starts_with(kMirrorPrefix)) continue;
    bound.insert(key);
    const QueueState& state = source.state(key);
    if (!state.exclusive && !state.auto_delete && !selected.queues.contains(key) &&
        !is_mqtt_session_queue(key.second) &&
        exchanges.contains({binding.vhost(), binding.exchange()}))
      unselected.insert(key);
  }
  std::vector<Definitions::Key> subscribers, requesters;
  for (const auto& [key, state] : source.queues) {
    if (state.exclusive || (state.auto_delete && state.consumers > 0))
      (bound.contains(key) ? subscribers : requesters).push_back(key);
  }
  note_queues(
      {unselected.begin(), unselected.end()},
      "is not selected, but shares an exchange with a selected queue; a publisher that moves "
      "reaches it only if a run in each direction selects it",
      notes);
  note_queues(
      subscribers,
      "is a subscriber's exclusive or auto-delete queue; a subscriber that moves misses the "
      "events until --follow has mirrored its bindings",
      notes);
  note_queues(requesters, "is exclusive or auto-delete, and may receive replies", notes);
  notes.push_back(
      {false, "request and reply",
       "a reply to a temporary queue or to amq.rabbitmq.reply-to does not cross between "
       "the brokers; switch both sides together"});
  notes.push_back({false, "messages with an expiration", "their time to live starts again"});
  notes.push_back(
      {false, "messages from AMQP 1.0 publishers",
       "move as AMQP 0-9-1 messages, and lose properties such as subject and group-sequence; "
       "see docs/how-to/migrate-from-rabbitmq.md"});
  if (!to_rabbitmq) return notes;
  notes.push_back({false, "routes",
                   "RabbitMQ cannot keep a message's exchange and routing key; consumers see the "
                   "default exchange and the queue's name"});
  notes.push_back({false, "retried messages", "RabbitMQ 4 starts the counts in x-death again"});
  notes.push_back({false, "messages with a user_id",
                   "RabbitMQ refuses them unless the migration's user has the tag 'impersonator'"});
  return notes;
}

}  // namespace segue::cli
