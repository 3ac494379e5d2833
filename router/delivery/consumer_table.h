#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <unordered_map>
#include <vector>

#include "common/base/status.h"
#include "router/delivery/consumer.h"
#include "router/delivery/crash_culprit.h"

namespace segue::router {

/// The consumers of one session.
struct SessionConsumers {
  std::unordered_map<std::uint64_t, Consumer> by_number;
  /// The client-chosen consumer numbers already used in this session, which must not be reused.
  /// Number N is stored as N - 1, because RangeSet cannot hold 2^64 - 1. If the numbers have too
  /// many gaps, the lowest are forgotten.
  RangeSet used_numbers;
  std::uint64_t bytes = 0;  // the sum of Consumer::counted_bytes
  /// Lets the router recognize late acks from cancelled consumers. A failure may have
  /// taken their deliveries, so that the tags are invalid. Maps each consumer number to its
  /// highest invalid tag.
  std::map<std::uint64_t, std::uint64_t> stale_tags;
  CrashCulprit culprit;  // see find_culprit()

  /// Marks `number` as used, or returns why a new consumer cannot have it.
  Status claim(std::uint64_t number, std::size_t max_consumers);
};

/// Owns the consumers, finds them and their subscriptions, and counts their memory. References stay
/// valid until their object is removed. Not thread-safe.
class ConsumerTable {
 public:
  /// Adds a consumer, which must get its first subscription at once.
  Consumer& add(SessionId session, std::uint64_t number);
  Subscription& add_subscription(Consumer& consumer, ConsumerId id, QueueId queue,
                                 const ShardRoute& route, v1::Subscribe terms);
  void remove(Consumer& consumer);
  /// Requires that this is not the consumer's first subscription.
  void remove(Subscription& subscription);
  /// Requires that the session has no consumers.
  void end_session(SessionId session) { sessions_.erase(session); }

  /// These return null if there is no such object.
  Subscription* find(ConsumerId id) const;
  Consumer* find(SessionId session, std::uint64_t number);
  const SessionConsumers* find(SessionId session) const;

  SessionConsumers& of(SessionId session) { return sessions_[session]; }
  const std::unordered_map<SessionId, SessionConsumers>& sessions() const { return sessions_; }
  const std::unordered_map<ConsumerId, Subscription*>& subscriptions() const { return by_id_; }
  const std::unordered_map<QueueId, std::set<ConsumerId>>& by_queue() const { return by_queue_; }
  /// Returns the subscriptions to a queue or partition, oldest first.
  std::vector<ConsumerId> subscriptions_to(QueueId queue) const;
  std::size_t consumer_count() const { return consumer_count_; }

  /// Updates the session's memory use after a change to the consumer's tags.
  void recount(Consumer& consumer);
  /// Returns the approximate memory used for the session's consumers.
  std::uint64_t memory_bytes(SessionId session) const;
  static constexpr std::uint64_t kMapEntryBytes = 80;

 private:
  void unlist(const Subscription& subscription);

  std::unordered_map<SessionId, SessionConsumers> sessions_;
  std::unordered_map<ConsumerId, Subscription*> by_id_;
  std::unordered_map<QueueId, std::set<ConsumerId>> by_queue_;
  std::size_t consumer_count_ = 0;
};

}  // namespace segue::router
