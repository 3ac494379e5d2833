#pragma once

#include <cstdint>
#include <deque>

#include "common/base/ids.h"
#include "node/shards/log/entry_header.h"

namespace segue::v1 {
class ShardState;
}  // namespace segue::v1

namespace segue::node {

/// Maps the log indexes of applied entries to their records in this node's WAL, so that lagging
/// replicas can be sent those entries. The two numberings differ because the WAL also has replaced
/// entries. Covers a range without gaps, and is saved in checkpoints.
class RetainedEntries {
 public:
  /// Adds the entry that was applied last. Forgets all others unless it follows them.
  void add(LogPosition position, LogIndex wal_index, std::uint64_t bytes);
  /// Forgets the entries before `index`, and those before the last one at or below `wal_index`.
  /// Always keeps the last entry.
  void trim(std::uint64_t index, LogIndex wal_index);

  /// These return the indexes of the first and the last entry, or 0 if there are none.
  std::uint64_t first() const { return spans_.empty() ? 0 : spans_.front().first.index; }
  std::uint64_t last() const { return spans_.empty() ? 0 : spans_.back().last(); }
  /// These require `0 < first() <= index <= last()`.
  LogPosition position(std::uint64_t index) const;
  LogIndex wal_index(std::uint64_t index) const;
  /// Returns the approximate size of the entries after `index`.
  std::uint64_t bytes_after(std::uint64_t index) const;

  void save(v1::ShardState& state) const;
  /// Loads the spans from a checkpoint, which may come from a peer. Keeps only the newest spans
  /// that are consistent with each other.
  void restore(const v1::ShardState& state);

 private:
  /// Entries of one epoch with consecutive WAL indexes.
  struct Span {
    LogPosition first;
    LogIndex wal_index;
    std::uint64_t entries = 0;
    std::uint64_t bytes = 0;

    std::uint64_t last() const { return first.index + entries - 1; }
    std::uint64_t bytes_after(std::uint64_t index) const;
  };

  void push(const Span& added);
  const Span& span_of(std::uint64_t index) const;

  std::deque<Span> spans_;
};

}  // namespace segue::node
