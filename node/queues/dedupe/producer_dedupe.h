#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <list>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/base/ids.h"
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
/// A producer id that starts with a fence key also raises the epoch of an entry for its client id
/// (see fence_names()). That fence is logged, replicated and moved together with the publish.
///
/// ProducerMemory decides when to forget a producer. Reactor thread only.
class ProducerDedupe {
 public:
  /// Returns STALE_EPOCH if the shard has seen a newer epoch of this producer, or of its fence.
  Status check_epoch(std::string_view producer, std::uint64_t epoch) const;

  /// Filters out resent messages. Appends `i` to `fresh` for each `seqs[i]` that is new. Requires
  /// ascending `seqs`.
  ///
  /// The producer already has replies for all sequence numbers below `settled_below`, so they are
  /// never new.
  void find_fresh(std::string_view producer, std::uint64_t settled_below,
                  const std::vector<std::uint64_t>& seqs, std::vector<std::uint32_t>& fresh) const;
  /// Returns true if none of `seqs` is a resend (see find_fresh()).
  bool all_fresh(std::string_view producer, std::uint64_t settled_below, NumberRange seqs) const;

  /// Records the producer's epoch and marks `seqs` as awaiting commit.
  void propose(std::string_view producer, std::uint64_t epoch,
               const std::vector<NumberRange>& seqs);
  /// Forgets the sequence numbers and refusals of all publishes that are awaiting commit.
  void forget_proposed();
  /// Marks `seqs` as enqueued. `time_ms` is the timestamp of the committed command.
  void apply(std::string_view producer, std::uint64_t epoch, std::uint64_t settled_below,
             const std::vector<NumberRange>& seqs, std::int64_t time_ms);

  /// Keeps a known producer from counting as idle while it sends only duplicates.
  void note_resend(std::string_view producer, std::int64_t time_ms);

  /// Records that a full queue rejected a message that other queues accepted, so that a resend gets
  /// the same result. Repeating the call has no effect.
  void add_refusal(std::string_view producer, std::uint64_t seq, QueueId queue);
  /// Returns the queues that rejected the message.
  std::vector<QueueId> refusals(std::string_view producer, std::uint64_t seq) const;

  /// Forgets producers that have not published for `idle_ms`, least recently used first. Forgets at
  /// most `budget` producers and subtracts their count from `budget`.
  void forget_idle(ProducerKind kind, std::int64_t now_ms, std::int64_t idle_ms,
                   std::size_t& budget);
  /// Returns the estimated memory use of the producers of one kind.
  std::uint64_t bytes(ProducerKind kind) const {
    return tables_[static_cast<std::size_t>(kind)].bytes;
  }
  /// Returns the timestamp of the last apply(), or 0.
  std::int64_t last_applied_ms() const { return last_applied_ms_; }
  /// Returns the highest epoch of a fence that the shard has stored, or 0.
  std::uint64_t newest_fence_epoch() const { return newest_fence_epoch_; }
  bool contains(std::string_view producer) const { return by_producer_.contains(producer); }
  std::size_t size() const { return by_producer_.size(); }

  void save(v1::ShardState& state) const;
  /// Loads the saved producers. Requires an empty table.
  void restore(const v1::ShardState& state);

 private:
  struct Entry {
    std::string producer;
    std::uint64_t epoch = 0;
    std::uint64_t applied_epoch = 0;  // excludes publishes that are waiting to commit
    std::uint64_t settled_below = 0;
    std::int64_t last_time_ms = 0;
    RangeSet enqueued;   // committed sequence numbers that the producer may still resend
    RangeSet in_flight;  // sequence numbers submitted to the log but not yet committed
    std::set<std::pair<std::uint64_t, QueueId>> refusals;  // by sequence number
    std::uint64_t bytes = 0;                               // this entry's part of Table::bytes
  };
  using Entries = std::list<Entry>;
  struct Table {
    Entries entries;  // least recently used first
    std::uint64_t bytes = 0;
  };

  static void save(const Entries& entries, v1::ShardState& state);
  const Entry* find(std::string_view producer) const;
  Entry& touch(std::string_view producer);
  Table& table_of(ProducerKind kind) { return tables_[static_cast<std::size_t>(kind)]; }
  void recount(Entry& entry);

  std::array<Table, 2> tables_;  // by ProducerKind
  std::int64_t last_applied_ms_ = 0;
  std::uint64_t newest_fence_epoch_ = 0;
  // Finds an entry by producer id. Each key is a view of the id stored in its entry.
  std::unordered_map<std::string_view, Entries::iterator> by_producer_;
};

}  // namespace segue::node
