#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>

#include "storage/api/held_log.h"
#include "storage/copy/copy_context.h"

namespace segue::storage {

/// Implements HeldLog, and holds the WAL for the running export too. Reactor thread only.
class FileHeldLog final : public HeldLog {
 public:
  explicit FileHeldLog(CopyContext& context) : context_(context) {}

  LogIndex hold(ShardId shard, LogIndex after) override;
  void set_limit(std::uint64_t bytes) override { limit_ = bytes; }
  std::unique_ptr<HeldLogReader> open_reader() override;

  /// Adds a hold that is independent of the shard's own, and raises the limit to at least `limit`.
  /// Replaces that of an earlier call.
  void hold_for_export(ShardId shard, LogIndex after, std::uint64_t limit);
  void end_export() { export_.reset(); }

  /// Takes over the files of an earlier run. Call before the first offer().
  void restore(std::deque<WalFileUse> files);
  /// Returns true if `file`, which the WAL no longer needs, is to be held.
  bool offer(const WalFileUse& file);
  /// Gives up the oldest files if no hold needs them, or they exceed the limit.
  void poll();
  std::uint64_t bytes() const { return bytes_; }

 private:
  class Reader;
  struct ExportHold {
    Committed after;
    std::uint64_t limit = 0;
  };

  bool is_needed(const WalFileUse& file) const;
  /// Records that the shard's records in `file` are gone.
  void lose(const WalFileUse& file, ShardId shard);
  /// Returns the last record of the shard that is gone, or belongs to an earlier copy.
  LogIndex lost(ShardId shard) const;

  // All indexes are stored indexes (see CopyTable).
  CopyContext& context_;
  std::deque<WalFileUse> files_;  // oldest first
  std::uint64_t bytes_ = 0;
  std::uint64_t limit_ = 0;
  std::map<ShardId, LogIndex> holds_;
  std::optional<ExportHold> export_;
  std::map<ShardId, LogIndex> lost_;
};

}  // namespace segue::storage
