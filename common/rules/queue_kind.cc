#include "common/rules/queue_kind.h"

#include <fmt/format.h>

#include <string_view>

#include "common/catalog/catalog_state.h"
#include "common/names/mqtt_names.h"
#include "common/names/rabbitmq_names.h"
#include "common/rules/queue_arguments.h"

namespace segue {
namespace {

QueueKind::Retention requested_retention(const v1::QueueDefinition& queue) {
  using Retention = QueueKind::Retention;
  if (is_stream(queue)) return Retention::kStream;
  return is_set(queue, kLastValue) ? Retention::kNewestPerKey : Retention::kUnsettled;
}

/// Returns the first order that the arguments ask for, so an earlier line wins a clash.
QueueKind::Order winning_order(const v1::QueueDefinition& queue, QueueKind::Retention retention) {
  using Order = QueueKind::Order;
  if (number_of(queue, kMaxPriority)) return Order::kPriorities;
  if (retention != QueueKind::Retention::kUnsettled) return Order::kFifo;
  const bool groups = is_set(queue, kMessageGroups) || is_set(queue, kStrictOrder);
  if (is_set(queue, kFair)) return groups ? Order::kFairGroups : Order::kFairKeys;
  if (groups) return Order::kGroups;
  return is_quorum(queue) ? Order::kQuorumPriorities : Order::kFifo;
}

}  // namespace

QueueTraits traits_of(const v1::QueueDefinition& queue) {
  // MQTT requires one order for a session, and allows a redelivery only after a reconnect.
  const bool is_session = is_mqtt_session_queue(queue.name());
  return {.is_never_partitioned = is_session || queue.exclusive() || queue.auto_delete(),
          .drops_best_effort = is_session,
          .keeps_strict_order = is_session,
          .receives_repeats = is_session};
}

bool forbids_partitions(const v1::QueueDefinition& queue) {
  return traits_of(queue).is_never_partitioned || is_set(queue, kSingleActiveConsumer) ||
         is_set(queue, kLastValue);
}

bool has_private_name(const v1::QueueDefinition& queue) {
  return queue.exclusive() || queue.name().starts_with(kGeneratedNamePrefix) ||
         queue.name().starts_with(kStompQueuePrefix) || is_mqtt_session_queue(queue.name());
}

bool is_subscriber_queue(const v1::QueueDefinition& queue) {
  return !queue.durable() || queue.exclusive() || queue.auto_delete() ||
         is_mqtt_session_queue(queue.name());
}

KindDecision decide_kind(const v1::QueueDefinition& queue) {
  KindDecision decision;
  QueueKind& kind = decision.kind;
  kind.traits = traits_of(queue);
  kind.retention = requested_retention(queue);
  kind.order = winning_order(queue, kind.retention);
  kind.max_priority = static_cast<std::uint8_t>(
      kind.has_quorum_priorities() ? 1 : number_of(queue, kMaxPriority).value_or(0));
  kind.is_strict =
      kind.has_groups() && (value_of(queue, kStrictOrder) != nullptr ? is_set(queue, kStrictOrder)
                                                                     : has_retry_backoff(queue));

  const auto exclude = [&](const QueueArgument& argument, bool is_wanted, std::string_view why) {
    decision.excluded.push_back(&argument);
    if (is_wanted && decision.clash.empty()) decision.clash = why;
  };
  if (kind.order == QueueKind::Order::kPriorities) {
    for (const QueueArgument* groups : {&kMessageGroups, &kStrictOrder}) {
      exclude(*groups, is_set(queue, *groups),
              fmt::format("'{}' and 'x-max-priority' contradict each other: the messages of a "
                          "group are delivered in order, and priorities would change it; set only "
                          "one of them",
                          groups->name));
    }
  }
  if (kind.is_last_value()) {
    for (const QueueArgument* other :
         {&kMaxPriority, &kMessageGroups, &kStrictOrder, &kFair, &kPartitions}) {
      const std::int64_t neutral = other == &kPartitions ? 1 : 0;
      exclude(*other, is_set(queue, *other) || number_of(queue, *other) > neutral,
              fmt::format("'x-last-value' cannot be combined with '{}', because a last-value queue "
                          "keeps all its messages in one sequence; set only one of them",
                          other->name));
    }
  }
  if (forbids_partitions(queue)) {
    exclude(kPartitions, number_of(queue, kPartitions) > 1,
            "an exclusive or auto-delete queue, the queue of an MQTT session, or one with a single "
            "active consumer, cannot have 'x-partitions'; use 'x-message-groups' to keep keys in "
            "order");
  }
  if (kind.order == QueueKind::Order::kPriorities) {
    exclude(kFair, is_set(queue, kFair),
            "'x-fair' and 'x-max-priority' contradict each other: both decide which message is "
            "delivered next; set only one of them");
  }
  return decision;
}

}  // namespace segue
