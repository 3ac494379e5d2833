#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "common/base/status.h"
#include "common/base/step.h"
#include "storage/segment/segment_context.h"

namespace segue::storage {

/// The name of the file in the data directory that reserves disk space for compaction.
inline constexpr const char* kGcReserveName = "gc.reserve";

/// A file of zeros that reserves disk space for compacting one segment, so that garbage collection
/// can run on a completely full disk. The file's content is never read.
///
/// Background thread only.
class GcReserve {
 public:
  /// `segment_bytes` is the maximum segment size. `context` must outlive the reserve.
  GcReserve(SegmentContext& context, std::uint64_t segment_bytes);

  /// Grows the reserve file by about 1 MiB. Call repeatedly until it returns kDone, then check
  /// is_complete() for success. On failure, such as a full disk, the file is deleted.
  Step fill();
  bool is_complete() const { return complete_; }
  /// Deletes the file to free its space.
  void release();

 private:
  /// Writes the next chunk of zeros. Returns kDone once the file is complete.
  Result<Step> fill_some();
  /// Returns true if a full-size file already exists, for example from before a restart.
  bool exists() const;

  SegmentContext& context_;
  const std::string path_;
  const std::uint64_t bytes_;
  std::unique_ptr<File> file_;  // the reserve file; open only while zeros are being written to it
  std::uint64_t written_ = 0;
  bool complete_ = false;
};

}  // namespace segue::storage
