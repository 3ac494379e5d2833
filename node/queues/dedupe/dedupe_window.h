#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "common/base/status.h"
#include "common/messages/message_batch.h"
#include "node/base/memory_budget.h"
#include "node/queues/dedupe/dedupe_limits.h"
#include "segue/v1/shard_state.pb.h"

namespace segue::node {

/// A 128-bit hash of a message's x-deduplication-id. Part of the disk format.
struct DedupeId {
  std::uint64_t low = 0;
  std::uint64_t high = 0;

  static DedupeId of(std::string_view text);
  bool operator==(const DedupeId&) const = default;
};

struct DedupeHash {
  std::size_t operator()(const DedupeId& id) const { return id.low; }
};

/// Remembers the deduplication ids recently enqueued in one queue, so that duplicates can be
/// discarded.
///
/// An id is added when its publish commits, with the timestamp from the log record. Checkpoints
/// save these ids. Ids of uncommitted publishes are tracked but not saved. Lookups and inserts take
/// constant time. Reactor thread only.
class DedupeWindow {
 public:
  /// Approximate memory per id, including its hash bucket and its entry in order_.
  static constexpr std::uint64_t kEntryBytes = 88;

  /// Counts the window's memory use against `memory`, which must outlive this object.
  explicit DedupeWindow(MemoryBudget& memory) : memory_(memory) {}
  ~DedupeWindow();
  DedupeWindow(const DedupeWindow&) = delete;
  DedupeWindow& operator=(const DedupeWindow&) = delete;

  /// Sets new limits and evicts the ids that exceed them.
  void set_limits(const DedupeLimits& limits, std::int64_t now_ms);
  const DedupeLimits& limits() const { return limits_; }

  /// Returns true if `id` is a duplicate: it was enqueued and has not expired by `now_ms`, or its
  /// publish is awaiting commit.
  bool contains(const DedupeId& id, std::int64_t now_ms) const;
  /// Marks `id` as awaiting commit. Call end_proposed() when the publish is applied or fails.
  void propose(const DedupeId& id) { ++proposed_[id]; }
  void end_proposed(const DedupeId& id);
  void forget_proposed() { proposed_.clear(); }
  /// Records that a message with this id was enqueued at `time_ms`.
  void add(const DedupeId& id, std::int64_t time_ms);
  /// Evicts up to `limit` expired ids.
  void forget_old(std::int64_t now_ms, std::size_t limit);
  /// Evicts the oldest `count` ids, even if they have not expired.
  void forget(std::uint64_t count);
  /// Returns by how much forget() has shortened the window, or 0 once those ids would have expired.
  std::uint64_t shortfall_ms(std::int64_t now_ms) const;

  std::size_t entries() const { return order_.size(); }
  std::uint64_t bytes() const;

  void save(v1::DedupeState& state) const;
  /// Loads a saved window. Requires an empty window. Returns CORRUPTION if `state` is invalid.
  Status restore(const v1::DedupeState& state);
  void clear();

 private:
  struct Entry {
    DedupeId id;
    std::int64_t time_ms;
  };
  using Times = std::unordered_map<DedupeId, std::int64_t, DedupeHash>;
  /// The hash table is partitioned to keep each rehash short.
  static constexpr std::size_t kParts = 64;

  Times& part_of(const DedupeId& id) { return parts_[id.high % kParts]; }
  const Times& part_of(const DedupeId& id) const { return parts_[id.high % kParts]; }
  bool is_expired(std::int64_t time_ms, std::int64_t now_ms) const {
    return time_ms <= std::max<std::int64_t>(now_ms, 0) - limits_.window_ms;
  }
  void forget_oldest();

  MemoryBudget& memory_;
  DedupeLimits limits_;
  std::int64_t evicted_through_ms_ = 0;  // the time of the last id that forget() has evicted
  /// Maps each deduplication id to the time when it was last enqueued.
  std::vector<Times> parts_ = std::vector<Times>(kParts);
  /// The ids in eviction order, oldest first. An id has one entry for each time it was enqueued.
  std::deque<Entry> order_;
  std::unordered_map<DedupeId, std::uint32_t, DedupeHash> proposed_;
};

/// Holds the hashed deduplication id of each message in a batch. Messages that share a header share
/// an id, which is hashed only once.
class DedupeIds {
 public:
  explicit DedupeIds(const MessageBatch& batch);

  /// Returns the id of the message at `position`, or null if it has none.
  const DedupeId* of(const MessageBatch& batch, std::uint32_t position) const {
    const DedupeId& id = ids_[batch.header_number(position)];
    return id == DedupeId{} ? nullptr : &id;
  }
  /// Calls visit(id) for the messages at `positions`, skipping those without an id. If `positions`
  /// is empty, visits the entire batch.
  template <typename Visit>
  void each(const MessageBatch& batch, const std::vector<std::uint32_t>& positions,
            const Visit& visit) const {
    if (!any_) return;
    const auto count =
        positions.empty() ? batch.count() : static_cast<std::uint32_t>(positions.size());
    for (std::uint32_t i = 0; i < count; ++i) {
      if (const DedupeId* id = of(batch, positions.empty() ? i : positions[i])) visit(*id);
    }
  }
  bool any() const { return any_; }

 private:
  /// The deduplication id of each distinct message header in the batch. Zero if the header has
  /// none.
  std::vector<DedupeId> ids_;
  bool any_ = false;
};

/// Filters the duplicates out of one batch for one queue.
class DedupeFilter {
 public:
  /// Removes the duplicates from `positions`, a list of indexes into `batch`. A message is a
  /// duplicate if its id is in `window` or appears earlier in the batch. Pass an empty list to
  /// check the entire batch.
  void take_out(const DedupeWindow& window, const DedupeIds& ids, const MessageBatch& batch,
                std::int64_t now_ms, std::vector<std::uint32_t>& positions);
  /// Returns false if every message was a duplicate.
  bool any_left() const { return any_left_; }
  /// Extends `refused`, the sorted batch positions of the messages that a full queue rejected, with
  /// the positions of their duplicates. Otherwise a duplicate would be confirmed although no copy
  /// of the message was stored.
  void add_repeats(std::vector<std::uint32_t>& refused);
  /// Returns the number of messages discarded as duplicates.
  std::uint64_t duplicates() const { return known_.size() + repeats_.size(); }
  /// Appends the batch position of each discarded duplicate to `positions`, in no particular order.
  void add_duplicates(std::vector<std::uint32_t>& positions) const;

 private:
  struct Repeat {
    std::uint32_t position;
    std::uint32_t of;
  };
  std::vector<std::uint32_t> known_;
  std::vector<Repeat> repeats_;
  bool any_left_ = true;
};

}  // namespace segue::node
