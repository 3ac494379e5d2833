#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "common/base/status.h"
#include "storage/segment/segment_context.h"

namespace segue::storage {

/// The name of the file below the data directory.
inline constexpr const char* kGcReserveName = "gc.reserve";

/// A file of zeros that keeps space for the copy of a segment, so that garbage is collected on a
/// disk that others have filled to the last byte, too. Nothing depends on what is in it.
///
/// Background thread only.
class GcReserve {
 public:
  /// `segment_bytes`: no segment has more. The context outlives the reserve.
  GcReserve(SegmentContext& context, std::uint64_t segment_bytes);

  /// Writes about 1 MiB; true when finished. On a disk that has no space to spare nothing is left
  /// of it.
  bool fill();
  bool is_whole() const { return whole_; }
  /// Gives the space to whoever needs it.
  void release();

 private:
  /// False: there is no more to do, or nothing can be done.
  Result<bool> fill_some();
  /// From an earlier life.
  bool is_there() const;

  SegmentContext& context_;
  const std::string path_;
  const std::uint64_t bytes_;
  std::unique_ptr<File> file_;  // while it is written
  std::uint64_t written_ = 0;
  bool whole_ = false;
};

}  // namespace segue::storage
