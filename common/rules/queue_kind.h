#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "segue/v1/catalog.pb.h"

namespace segue {

struct QueueArgument;

/// The properties of a queue that no argument or policy can change. The node and the router's
/// message paths test these, so that they need not know which protocol has declared the queue.
struct QueueTraits {
  bool is_never_partitioned : 1 = false;
  /// Drops new best-effort messages while its backlog exceeds mqtt.qos0_queue_bytes.
  bool drops_best_effort : 1 = false;
  /// Ignores the policy keys that would reorder its messages or redeliver them on a timer.
  bool keeps_strict_order : 1 = false;
  /// Gets the repetitions of retained messages. See v1::MqttProperties::repeats_since.
  bool receives_repeats : 1 = false;

  bool operator==(const QueueTraits&) const = default;
};

/// The order in which a queue delivers its messages, and which messages it keeps.
struct QueueKind {
  enum class Order : std::uint8_t {
    kFifo,
    kPriorities,        // the highest priority first
    kQuorumPriorities,  // a normal and a high priority share the deliveries
    kFairKeys,          // the keys take turns
    kGroups,            // one consumer at a time gets the messages of a key
    kFairGroups,        // both kFairKeys and kGroups
  };
  enum class Retention : std::uint8_t {
    kUnsettled,     // each message, until a consumer settles it
    kNewestPerKey,  // only the newest unsettled message of each key
    kStream,        // each message, even after it was read
  };

  Order order = Order::kFifo;
  Retention retention = Retention::kUnsettled;
  std::uint8_t max_priority = 0;  // 1 for kQuorumPriorities, and 0 for an order without priorities
  QueueTraits traits = {};
  bool is_strict = false;  // a group has one unsettled delivery at a time

  bool has_quorum_priorities() const { return order == Order::kQuorumPriorities; }
  bool is_fair() const { return order == Order::kFairKeys || order == Order::kFairGroups; }
  bool has_groups() const { return order == Order::kGroups || order == Order::kFairGroups; }
  bool is_last_value() const { return retention == Retention::kNewestPerKey; }
  bool is_stream() const { return retention == Retention::kStream; }
  bool operator==(const QueueKind&) const = default;
};

struct KindDecision {
  QueueKind kind;
  /// The arguments that this queue cannot use, whether they are set or not. A policy's values for
  /// them are ignored.
  std::vector<const QueueArgument*> excluded;
  /// Why a declare with these arguments is refused. Empty if it sets no excluded argument.
  std::string clash;
};

/// Returns the traits of decide_kind(), without the cost of reading the queue's arguments.
QueueTraits traits_of(const v1::QueueDefinition& queue);

/// Returns true if the queue's traits or its arguments rule out partitions.
bool forbids_partitions(const v1::QueueDefinition& queue);

/// Returns true for a name that /metrics must not reveal, because it needs no login. The name of a
/// reply queue is the permission to publish to it, and a session's name identifies a device.
bool has_private_name(const v1::QueueDefinition& queue);

/// Returns true if the queue exists for a subscriber, whose absence must not stop its publishers.
bool is_subscriber_queue(const v1::QueueDefinition& queue);

/// Derives a queue's kind from its arguments, which may include those from its policies. Settles
/// the clashes between them.
KindDecision decide_kind(const v1::QueueDefinition& queue);

}  // namespace segue
