#include "cli/migration/migration_check.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>

#include "cli/migration/topology.h"
#include "cli/shovel/private_exchanges.h"
#include "common/base/utf8.h"
#include "common/catalog/pattern.h"
#include "common/catalog/user_tags.h"
#include "common/config/config.h"
#include "common/names/mqtt_names.h"
#include "common/rules/queue_arguments.h"
#include "common/text/number_format.h"

namespace segue::cli {

namespace {

// Below this limit, a few interruptions of a migration could use up a message's deliveries.
constexpr std::int64_t kLowDeliveryLimit = 5;
constexpr std::int64_t kShortTtlMs = 10'000;

/// Returns true if the queue is deleted when its consumers leave.
bool is_temporary(const QueueState& queue) {
  return queue.exclusive || (queue.auto_delete && queue.consumers > 0);
}

bool has_dead_letters(const v1::QueueDefinition& effective) {
  return value_of(effective, kDeadLetterExchange) != nullptr;
}

/// Returns true if the queue dead-letters each message with the message's own routing key.
bool dead_letters_by_key(const v1::QueueDefinition& effective) {
  return has_dead_letters(effective) && value_of(effective, kDeadLetterRoutingKey) == nullptr;
}

bool permits(const std::string& expression, const std::string& name) {
  const Result<Pattern> pattern = Pattern::compile(expression);
  return !expression.empty() && pattern && pattern->match(name) == Pattern::Match::kYes;
}

/// Returns true if the permission lets a shovel declare, bind and use this private exchange.
bool may_use(const v1::PermissionDefinition& permission, const std::string& exchange,
             const std::string& queue) {
  return permits(permission.configure(), exchange) && permits(permission.read(), exchange) &&
         permits(permission.write(), exchange) && permits(permission.write(), queue);
}

/// Returns the destination as it will be after the selected queues and policies are imported.
BrokerView after_import(const BrokerView& source, BrokerView destination, bool to_rabbitmq) {
  std::set<std::string> used_vhosts;
  for (const auto& [key, queue] : destination.topology.queues) used_vhosts.insert(key.first);
  const Definitions& imported = source.document.definitions;
  for (const auto& policy : imported.policies) {
    // See RabbitMqCluster::import().
    if (!to_rabbitmq || !used_vhosts.contains(policy.first.first))
      destination.topology.policies.insert(policy);
  }
  destination.topology.queues.insert(imported.queues.begin(), imported.queues.end());
  return destination;
}

class Checker {
 public:
  Checker(const BrokerView& source, const BrokerView& destination, bool to_rabbitmq,
          const std::string& rabbitmq_user)
      : source_(source),
        destination_(destination),
        rabbitmq_(to_rabbitmq ? destination : source),
        to_rabbitmq_(to_rabbitmq),
        rabbitmq_user_(rabbitmq_user) {}

  Findings run() && {
    const BrokerView imported = after_import(source_, destination_, to_rabbitmq_);
    const EffectiveSettings later_settings(imported);
    for (const auto& [key, queue] : selected_.queues) {
      const v1::QueueDefinition effective = settings_.queue(key);
      check_settings(key, effective);
      if (!has_dead_letters(effective)) continue;
      check_dead_letter_settings(key, effective, later_settings.queue(key));
      check_dead_letter_targets(key);
      if (dead_letters_by_key(effective)) check_private_exchanges(key);
    }
    for (const auto& [key, state] : source_.queues) {
      if (is_temporary(state) && !is_mqtt_session_queue(key.second)) check_temporary(key, state);
    }
    check_pollers();
    check_retry_permissions();
    check_exclusive_queues();
    check_unselected();
    if (to_rabbitmq_) check_going_back();
    return std::move(findings_);
  }

 private:
  void differs(std::string object, std::string text) {
    findings_.differences.push_back({false, std::move(object), std::move(text)});
  }
  void at_risk(std::string object, std::string text) {
    findings_.risks.push_back({false, std::move(object), std::move(text)});
  }
  void at_risk(const Definitions::Key& queue, std::string text) {
    at_risk(queue_label(queue), std::move(text));
  }

  void check_settings(const Definitions::Key& key, const v1::QueueDefinition& effective) {
    const std::string label = queue_label(key);
    if (is_stream(effective))
      differs(label,
              "is a stream, whose copy has other offsets; its readers cannot reuse a saved offset");
    const std::optional<std::int64_t> ttl = number_of(effective, kMessageTtl);
    if (ttl) {
      differs(label, fmt::format("its time to live of {} ms starts again for each moved message",
                                 grouped(*ttl)));
    }
    if (ttl && *ttl < kShortTtlMs && source_.state(key).is_consumed()) {
      differs(
          label,
          "a switch of its consumers can pause it for longer than its time to live; start the new "
          "consumers 10 seconds before you stop the old ones");
    }
    if (const std::int64_t limit = redeliveries_of(effective); limit < kLowDeliveryLimit) {
      differs(
          label,
          fmt::format("has a delivery limit of {}, and a crash of the migration or a switch of the "
                      "consumers "
                      "can count as a delivery of the messages in transit; raise the limit first",
                      limit));
    }
  }

  void check_dead_letter_settings(const Definitions::Key& key, const v1::QueueDefinition& now,
                                  const v1::QueueDefinition& later) {
    if (has_dead_letters(later) &&
        text_of(now, kDeadLetterExchange) == text_of(later, kDeadLetterExchange) &&
        text_of(now, kDeadLetterRoutingKey) == text_of(later, kDeadLetterRoutingKey))
      return;
    at_risk(key,
            "would not have the same dead-letter exchange and routing key at the destination; set "
            "the same policy on both brokers");
  }

  void check_dead_letter_targets(const Definitions::Key& key) {
    // These are the routing keys that the queue's messages are most likely to have.
    std::set<std::string> routing_keys = {key.second};
    for (const v1::BindingDefinition& binding : bindings_[key])
      routing_keys.insert(binding.routing_key());
    const auto vanishes = [&](const std::string& name) {
      return is_temporary(source_.state({key.first, name}));
    };
    for (const std::string& routing_key : routing_keys) {
      const std::set<std::string> targets = paths_.next_queues(key, routing_key);
      if (targets.empty() || !std::ranges::all_of(targets, vanishes)) continue;
      return at_risk(
          key, fmt::format("its dead letters go only to the temporary queue {}, and are lost for "
                           "some seconds after that queue's consumers switch; switch them while "
                           "this queue is empty",
                           in_quotes(*targets.begin())));
    }
  }

  /// Applies to both directions, because a publisher that has moved to Segue also sends its
  /// messages to RabbitMQ.
  void check_private_exchanges(const Definitions::Key& key) {
    const auto permission = rabbitmq_.topology.permissions.find({key.first, rabbitmq_user_});
    // A run grants itself all permissions in a virtual host that it creates.
    if (permission == rabbitmq_.topology.permissions.end()) return;
    for (const v1::BindingDefinition& binding : bindings_[key]) {
      const std::string exchange = private_exchange_name(key.second, binding.exchange());
      if (may_use(permission->second, exchange, key.second)) continue;
      return at_risk(
          key, fmt::format("a message that moves to RabbitMQ would lose the routing key that its "
                           "dead letter needs; give user {} all permissions on the exchange {}",
                           in_quotes(rabbitmq_user_), in_quotes(exchange)));
    }
  }

  void check_temporary(const Definitions::Key& key, const QueueState& state) {
    const auto queue = selected_.queues.find(key);
    const bool is_named = !state.exclusive && !has_generated_name(key.second);
    if (is_named && queue == selected_.queues.end()) return;
    std::string loses_jobs =
        "is deleted with its backlog when its last consumer leaves, and new jobs are lost until "
        "--follow has declared it again; pause its publishers while its consumers switch";
    // Bindings do not show that the queue is a subscriber's, because work queues have them too.
    if (is_named && queue->second.durable()) return at_risk(key, std::move(loses_jobs));
    if (!bindings_[key].empty()) {
      return differs(queue_label(key),
                     "is a subscriber's exclusive or auto-delete queue; a subscriber that moves "
                     "loses its backlog, and misses the events until --follow has mirrored its "
                     "bindings");
    }
    if (is_named) return differs(queue_label(key), std::move(loses_jobs));
    differs(queue_label(key),
            "may receive replies, which do not cross between the brokers; switch its consumer and "
            "its publishers together");
  }

  void check_pollers() {
    const auto is_unknown = [](const auto& queue) { return queue.second.may_be_polled; };
    if (std::ranges::none_of(source_.queues, is_unknown)) return;
    at_risk("clients that use basic.get",
            "cannot be seen, because management.rates_mode is none, so no queue is moved while its "
            "virtual host has AMQP clients; set that option to basic, disconnect the clients, or "
            "name the queues in --follow --moved");
  }

  /// Names the users who could not publish a retry to the exchange of a message that has moved to
  /// RabbitMQ.
  void check_retry_permissions() {
    for (const auto& [key, permission] : rabbitmq_.topology.permissions) {
      if (Pattern::matches_everything(permission.write())) continue;
      const Result<Pattern> read = Pattern::compile(permission.read());
      const Result<Pattern> write = Pattern::compile(permission.write());
      if (!read || !write || permission.read().empty() || permission.write().empty()) continue;
      using enum Pattern::Match;
      for (const v1::BindingDefinition& binding : selected_.bindings) {
        if (binding.vhost() != permission.vhost() || binding.queue().empty() ||
            is_mqtt_session_queue(binding.queue()) || write->match(binding.exchange()) != kYes ||
            read->match(binding.queue()) != kYes)
          continue;
        const std::string exchange = private_exchange_name(binding.queue(), binding.exchange());
        if (write->match(exchange) == kYes) continue;
        at_risk(fmt::format("user {}", in_quotes(permission.user())),
                fmt::format("may not write to exchanges such as {} on RabbitMQ, so a retry that it "
                            "publishes there is lost; grant that permission if the user runs "
                            "Celery or similar workers",
                            in_quotes(exchange)));
        break;
      }
    }
  }

  /// A private exchange cannot be bound to another connection's exclusive queue.
  void check_exclusive_queues() {
    std::set<Definitions::Key> found;
    for (const BrokerView* view : {&source_, &rabbitmq_}) {
      const EffectiveSettings settings(*view);
      for (const auto& [key, bindings] : bindings_by_queue(*view)) {
        if (view->state(key).exclusive && dead_letters_by_key(settings.queue(key)))
          found.insert(key);
      }
    }
    for (const Definitions::Key& key : found) {
      at_risk(key,
              "is exclusive, so a message that moves to it on RabbitMQ loses the routing key that "
              "its dead letter needs; switch its consumer before its publishers");
    }
  }

  void check_unselected() {
    std::set<Definitions::Key> exchanges;  // that route to a selected queue
    for (const v1::BindingDefinition& binding : selected_.bindings)
      exchanges.emplace(binding.vhost(), binding.exchange());
    const auto is_shared = [&](const v1::BindingDefinition& binding) {
      return exchanges.contains({binding.vhost(), binding.exchange()});
    };
    const Definitions imported = needed_definitions(source_);
    for (const auto& [key, queue] : source_.topology.queues) {
      if (queue.auto_delete() || selected_.queues.contains(key) ||
          key.second.starts_with(kMirrorPrefix) || is_mqtt_session_queue(key.second) ||
          std::ranges::none_of(bindings_[key], is_shared))
        continue;
      std::string text =
          "is not selected, but shares an exchange with a selected queue; a publisher that moves "
          "reaches it only if a run in each direction selects it";
      if (destination_.queues.contains(key) || imported.queues.contains(key)) {
        differs(queue_label(key), std::move(text));
      } else {
        at_risk(key, std::move(text));
      }
    }
  }

  void check_going_back() {
    if (selected_.queues.empty()) return;
    const auto is_bound = [&](const auto& queue) { return !bindings_[queue.first].empty(); };
    if (std::ranges::any_of(selected_.queues, is_bound)) {
      differs("routes", fmt::format("consumers on RabbitMQ see a moved message's routing key, but "
                                    "the exchange QUEUE{}EXCHANGE",
                                    kPrivateExchangeInfix));
    }
    const auto retries = [&](const auto& queue) {
      return has_dead_letters(settings_.queue(queue.first));
    };
    if (std::ranges::any_of(selected_.queues, retries))
      differs("retried messages", "RabbitMQ 4 starts the counts in x-death again");
    const auto user = rabbitmq_.topology.users.find(rabbitmq_user_);
    if (user == rabbitmq_.topology.users.end() || !has_role(user->second, kImpersonatorTag)) {
      differs("messages with a user_id",
              fmt::format("RabbitMQ refuses those of other users, because user {} lacks the tag "
                          "'impersonator'",
                          in_quotes(rabbitmq_user_)));
    }
  }

  const BrokerView& source_;
  const BrokerView& destination_;
  const BrokerView& rabbitmq_;  // one of the two
  const bool to_rabbitmq_;
  const std::string& rabbitmq_user_;
  const Definitions& selected_ = source_.document.definitions;
  const EffectiveSettings settings_{source_};
  DeadLetterPaths paths_{source_};
  BindingsByQueue bindings_ = bindings_by_queue(source_);
  Findings findings_;
};

}  // namespace

Findings check_migration(const BrokerView& source, const BrokerView& destination, bool to_rabbitmq,
                         const std::string& rabbitmq_user) {
  return Checker(source, destination, to_rabbitmq, rabbitmq_user).run();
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

}  // namespace segue::cli
