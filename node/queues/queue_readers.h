#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <deque>
#include <map>
#include <tuple>
#include <utility>

#include "node/base/peer/peer_output.h"
#include "node/queues/consumer/consumer.h"
#include "node/queues/consumer/consumer_ring.h"

namespace segue::node {

/// A get request that cannot be answered yet. Either its messages are still being read from disk,
/// or the WAL has yet to record that they may be delivered (see RedeliveryTracker).
struct WaitingGet {
  PeerId peer;
  std::uint64_t request_id = 0;
  std::uint64_t consumer = 0;
  bool no_ack = false;
  std::uint64_t session = 0;
  bool small_only = false;  // see v1::QueueGet
};

/// The consumers and waiting get requests of one queue.
struct QueueReaders {
  /// Keeps `node_consumers`, which must outlive this object, in step with `consumers`.
  explicit QueueReaders(std::uint64_t& node_consumers) : node_consumers_(node_consumers) {}
  ~QueueReaders() { node_consumers_ -= consumers.size(); }
  QueueReaders(const QueueReaders&) = delete;
  QueueReaders& operator=(const QueueReaders&) = delete;

  ConsumerRing ring;
  std::map<std::pair<PeerId, std::uint64_t>, Consumer*> consumers;
  /// The consumers of a single-active-consumer queue, by descending priority and then in
  /// subscription order.
  ///
  /// A cancelled consumer may stay until it has settled its deliveries. Its successor then receives
  /// any requeued messages before newer ones.
  using CandidateKey = std::tuple<std::int64_t, std::int64_t, std::uint64_t>;
  std::map<CandidateKey, Consumer*> candidates;
  Consumer* active = nullptr;  // a member of `candidates`, unless that is empty
  /// False while `active` is only the best candidate so far, and receives no messages.
  bool is_decided = false;
  std::deque<WaitingGet> gets;

  /// Returns the share of the last few seconds, from 0 to 1, in which a consumer had credit.
  double capacity(TimePoint now) const {
    constexpr std::chrono::duration<double> kWindow(5);
    const double weight = std::min((now - sampled_at_) / kWindow, 1.0);
    return capacity_ + weight * ((had_credit_ ? 1 : 0) - capacity_);
  }
  /// Updates capacity(). Call after `ring` may have become empty or non-empty.
  void sample_capacity(TimePoint now) {
    const bool has_credit = ring.front() != nullptr;
    capacity_ = sampled_at_ == TimePoint{} ? (has_credit ? 1 : 0) : capacity(now);
    sampled_at_ = now;
    had_credit_ = has_credit;
  }

  void add(Consumer& consumer) {
    if (consumers.insert_or_assign({consumer.peer(), consumer.number()}, &consumer).second) {
      ++node_consumers_;
    }
  }
  /// Adds `consumer` to `candidates`. One that returns after a failure gets its former position,
  /// and its former role unless that has been given to another consumer.
  void add_candidate(Consumer& consumer, const v1::Subscribe& terms, std::int64_t now_ms) {
    consumer.candidate_of_ = consumer.queue();
    consumer.candidate_position_ = ++last_position_;
    consumer.subscribed_ms_ =
        terms.subscribed_ms() > 0 ? observe(terms.subscribed_ms()) : next_time(now_ms);
    consumer.activated_ms_ = is_decided ? 0 : observe(terms.activated_ms());
    candidates[key_of(consumer)] = &consumer;
    if (is_decided) return;
    if (active == nullptr || consumer.activated_ms_ > active->activated_ms_) active = &consumer;
    if (active->activated_ms_ == 0) active = candidates.begin()->second;
  }
  /// Gives the role to `active`.
  void decide(std::int64_t now_ms) {
    is_decided = true;
    active->activated_ms_ = next_time(now_ms);
  }
  /// Unsubscribes `consumer`. In a single-active-consumer queue, it keeps its position until
  /// remove_candidate() is called.
  void remove(const Consumer& consumer) {
    node_consumers_ -= consumers.erase({consumer.peer(), consumer.number()});
  }
  /// Removes `consumer` from `candidates`. If it was active, the first of the others becomes
  /// active.
  void remove_candidate(Consumer& consumer) {
    candidates.erase(key_of(consumer));
    consumer.candidate_of_ = nullptr;
    if (active != &consumer) return;
    active = candidates.empty() ? nullptr : candidates.begin()->second;
    is_decided = false;
  }
  /// Detaches the active and standby consumers from this queue. They can outlive a deleted queue,
  /// so they must not keep a pointer to it.
  void clear_candidates() {
    for (const auto& [position, consumer] : candidates) consumer->candidate_of_ = nullptr;
    candidates.clear();
    active = nullptr;
  }

 private:
  static CandidateKey key_of(const Consumer& consumer) {
    return {-std::int64_t{consumer.priority()}, consumer.subscribed_ms_,
            consumer.candidate_position_};
  }
  /// Returns a time from a peer, limited so that next_time() cannot overflow.
  std::int64_t observe(std::int64_t time_ms) {
    time_ms = std::clamp<std::int64_t>(time_ms, 0, INT64_MAX / 2);
    latest_ms_ = std::max(latest_ms_, time_ms);
    return time_ms;
  }
  /// Returns a time after those of all consumers, even if they stem from another node's clock.
  std::int64_t next_time(std::int64_t now_ms) {
    return latest_ms_ = std::max(latest_ms_ + 1, now_ms);
  }

  double capacity_ = 0;
  TimePoint sampled_at_{};
  bool had_credit_ = false;
  std::uint64_t last_position_ = 0;
  std::int64_t latest_ms_ = 0;
  std::uint64_t& node_consumers_;
};

}  // namespace segue::node
