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

/// Starts the producer id with which a node forwards dead letters. Do not change the text, because
/// producer ids are stored on disk.
inline constexpr char kDeadLetterProducerPrefix[] =
    "dead letters of a queue, published by the node that has it; queue number ";

enum class ProducerKind { kClient, kDeadLetters };

/// Returns the namespace that a producer id belongs to. Routers accept no client id that could hold
/// the reserved prefix. A user name could, but routers put a NUL byte after the user name.
inline ProducerKind producer_kind(std::string_view id) {
  const bool reserved =
      id.starts_with(kDeadLetterProducerPrefix) && id.find('\0') == std::string_view::npos;
  return reserved ? ProducerKind::kDeadLetters : ProducerKind::kClient;
}

/// Detects resent publishes, so that a producer's retries are idempotent. Tracks the producer
/// sequence numbers (`seqs`) that one shard has enqueued. Checkpoints save only the committed ones,
/// because a crash may lose the others.
///
/// A client is forgotten after an hour of inactivity, or in LRU order if the table is full. A node
/// that forwards dead letters is also a producer, recognized by its longer id. It is remembered for
/// 30 days, because it retries even after a long outage. Reactor thread only.
class ProducerDedupe {
 public:
  explicit ProducerDedupe(std::size_t max_producers = 100'000) : max_producers_(max_producers) {}

  /// Returns STALE_EPOCH if the shard has seen a newer session of this producer.
  Status check_session(std::string_view producer, std::uint64_t session) const;

  /// Filters out resent messages. Appends `i` to `fresh` for each `seqs[i]` that is new. Requires
  /// ascending `seqs`.
  ///
  /// The producer already has replies for all sequence numbers below `settled_below`, so they are
  /// never new.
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
    RangeSet enqueued;   // committed sequence numbers that the producer may still resend
    RangeSet in_flight;  // sequence numbers submitted to the log but not yet committed
  };
  using Entries = std::list<Entry>;

  static void save(const Entries& entries, v1::ShardState& state);
  const Entry* find(std::string_view producer) const;
  Entry& touch(std::string_view producer);
  Entries& entries_of(std::string_view producer) {
    return producer_kind(producer) == ProducerKind::kDeadLetters ? nodes_ : clients_;
  }
  void forget_old(Entries& entries, std::int64_t time_ms);

  const std::size_t max_producers_;
  // The known producers, least recently used first. `nodes_` holds the nodes that forward dead
  // letters to this shard, and `clients_` holds all other producers.
  Entries clients_;
  Entries nodes_;
  // Finds an entry by producer id. Each key is a view of the id stored in its entry.
  std::unordered_map<std::string_view, Entries::iterator> by_producer_;
};

}  // namespace segue::node
