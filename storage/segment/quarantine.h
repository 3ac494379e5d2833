#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "storage/segment/quarantine_record.h"
#include "storage/segment/segment_context.h"

namespace segue::storage {

/// Saves damaged messages durably in the data directory's `quarantine` file, once each, and logs
/// them. A saved message may be removed from its queue. One that could not be saved must stay.
///
/// Background thread only, except count() and found(). Call load() before starting any jobs.
class Quarantine {
 public:
  /// Limits the file size, so that a failing disk does not fill up with quarantined messages.
  static constexpr std::uint64_t kMaxFileBytes = 256ull << 20;

  explicit Quarantine(SegmentContext& context, std::uint64_t max_bytes = kMaxFileBytes);

  /// Reads the file to find out which messages it already holds. May return IO_ERROR.
  Status load();
  /// Appends the records that are not yet in the file and syncs it. Logs an error for each newly
  /// seen message. Returns the sequences that could not be saved.
  std::vector<Sequence> set_aside(const std::vector<QuarantineRecord>& damaged);

  /// Returns the number of messages in the file. Thread-safe.
  std::uint64_t count() const { return count_.load(std::memory_order_relaxed); }
  /// Returns the number of damaged messages found since startup, including any that could not be
  /// written to the file. Thread-safe.
  std::uint64_t found() const { return found_.load(std::memory_order_relaxed); }
  /// Returns `path` relative to the data directory.
  std::string relative_path(const std::string& path) const;

 private:
  using Key = std::pair<QueueId, Sequence>;

  Status append(const std::string& bytes);
  void log_damage(const QuarantineRecord& record, bool set_aside, const Status& reason) const;

  SegmentContext& context_;
  const std::string path_;
  const std::uint64_t max_bytes_;
  std::map<Key, bool> known_;  // damaged messages seen so far; true if saved in the file
  bool logged_full_ = false;
  std::atomic<std::uint64_t> count_{0};
  std::atomic<std::uint64_t> found_{0};
};

}  // namespace segue::storage
