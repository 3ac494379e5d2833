#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <vector>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "storage/api/log_record.h"

namespace segue::storage {

/// Reads the records of several shards in one pass over the WAL.
///
/// At most one call may be pending. Destruction cancels the callback, and is allowed inside it.
class HeldLogReader {
 public:
  using Records = Result<std::vector<ReplayedRecord>>;

  virtual ~HeldLogReader() = default;

  /// Reads about `max_bytes` of the committed records that follow the positions in `after`, one per
  /// shard. Returns the oldest ones first, so a shard may get none until the others have reached
  /// it. The result is empty only if there were none.
  ///
  /// Fails if the next record of a shard is gone or unreadable. HeldLog::hold() then returns a
  /// later index for that shard, and the others can be read again.
  virtual void read(std::vector<Committed> after, std::size_t max_bytes,
                    std::function<void(Records)> done) = 0;
};

/// Keeps WAL files that checkpoints have made obsolete, because other nodes lack their records.
/// The files survive a restart, but recovery, checks and backups do not read them.
///
/// Call only from the reactor thread. No call blocks, and callbacks run from DiskLog::poll().
class HeldLog {
 public:
  virtual ~HeldLog() = default;

  /// Keeps the shard's records after `after`, instead of those that an earlier call named. Returns
  /// `after`, or the last record that is known to be gone if that is later. After a restart, call
  /// it before recovery ends.
  virtual LogIndex hold(ShardId shard, LogIndex after) = 0;
  /// Limits the size of the files, which is 0 after a restart until this is called. The oldest ones
  /// are deleted first. All are deleted if the WAL runs out of space.
  virtual void set_limit(std::uint64_t bytes) = 0;
  /// The reader must be destroyed before the DiskDataCenter.
  virtual std::unique_ptr<HeldLogReader> open_reader() = 0;
};

}  // namespace segue::storage
