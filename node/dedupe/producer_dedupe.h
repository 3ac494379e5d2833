#pragma once

#include <cstddef>
#include <cstdint>
#include <list>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "common/base/range_set.h"
#include "common/base/status.h"
#include "segue/v1/shard_state.pb.h"

namespace segue::node {

/// Tracks exactly which sequence numbers (seqs) of each producer a shard has enqueued, so that
/// retries are idempotent. Part of the shard's state: applied commands update it and checkpoints
/// save it. Uncommitted seqs are tracked but never saved, since a crash may lose them.
///
/// A client is evicted after an hour of inactivity, or in LRU order if the table is full. Nodes
/// forwarding dead letters, recognized by their longer ids, are kept for 30 days because they retry
/// after outages of any length. Reactor thread only.
class ProducerDedupe {
 public:
  static constexpr std::size_t kMaxClientIdBytes = 64;

  explicit ProducerDedupe(std::size_t max_producers = 100'000) : max_producers_(max_producers) {}

  /// Returns STALE_EPOCH if the shard has seen a newer session of this producer.
  Status check_session(std::string_view producer, std::uint64_t session) const;

  /// Finds the messages that are not resends, and appends their indexes in `seqs` to `fresh`.
  /// Sequence numbers below `settled_below` count as resends, because the producer already has
  /// replies for them. Requires ascending `seqs`.
  void find_fresh(std::string_view producer, std::uint64_t settled_below,
                  const std::vector<std::uint64_t>& seqs, std::vector<std::uint32_t>& fresh) const;
  /// Returns true if none of `seqs` is a resend (see find_fresh()).
  bool all_fresh(std::string_view producer, std::uint64_t settled_below, NumberRange seqs) const;

  /// Records the producer's session and marks `seqs` as awaiting commit.
  void propose(std::string_view producer, std::uint64_t session,
               const std::vector<NumberRange>& seqs);
  /// Marks `seqs` as enqueued. `time_ms` is the timestamp of the committed command.
  void apply(std::string_view producer, std::uint64_t session, std::uint64_t settled_below,
             const std::vector<NumberRange>& seqs, std::int64_t time_ms);

  std::size_t size() const { return clients_.size() + nodes_.size(); }

  void save(v1::ShardState& state) const;
  /// Loads the saved producers. Requires an empty table.
  void restore(const v1::ShardState& state);

 private:
  struct Entry {
    std::string producer;
    std::uint64_t session = 0;
    std::uint64_t settled_below = 0;
    std::int64_t last_time_ms = 0;
    RangeSet enqueued;   // committed sequence numbers at or above settled_below
    RangeSet in_flight;  // sequence numbers submitted to the log but not yet committed
  };
  using Entries = std::list<Entry>;

  static void save(const Entries& entries, v1::ShardState& state);
  const Entry* find(std::string_view producer) const;
  Entry& touch(std::string_view producer);
  Entries& entries_of(std::string_view producer) {
    return producer.size() > kMaxClientIdBytes ? nodes_ : clients_;
  }
  void forget_old(Entries& entries, std::int64_t time_ms);

  const std::size_t max_producers_;
  // The known producers, least recently used first. Nodes act as producers when they forward dead
  // letters.
  Entries clients_;
  Entries nodes_;
  std::unordered_map<std::string_view, Entries::iterator> by_producer_;  // keys point into entries
};

}  // namespace segue::node
