#pragma once

#include <vector>

#include "common/base/status.h"
#include "storage/api/log_record.h"

namespace segue::storage {

/// Appends to the node's write-ahead log, which all shards share.
///
/// Call only from the reactor thread. A failed sync stops the process, because the state of the
/// disk is unknown afterwards.
class DiskLog {
 public:
  virtual ~DiskLog() = default;

  /// Queues `record` for the next flush(). Returns NO_SPACE, and queues nothing, if the WAL is full
  /// and cannot grow. Only records with `uses_reserve`, such as acks, may use its reserved space.
  virtual Status append(LogRecord record) = 0;
  /// Starts writing all queued records as one group commit. If the log is idle, a small group is
  /// written and synced on the calling thread, which is faster than waking the WAL thread. Returns
  /// false if no record can have committed during the call.
  virtual bool flush() = 0;
  /// Leaves all later writes to the WAL thread, so that a slow disk cannot block flush().
  virtual void stop_writing_inline() = 0;
  /// Measures the disk while the log is idle, with a write and a sync that change no record. The
  /// result appears in timings().
  virtual void probe() = 0;
  virtual LogTimings timings() const = 0;

  /// Runs the callbacks of all finished storage work. Returns the new commit index of each shard
  /// that has advanced since the last call. Call after flush() and whenever DiskOptions::wakeup
  /// fires.
  virtual std::vector<Committed> poll() = 0;
};

}  // namespace segue::storage
