#include "storage/gc/gc_reserve.h"

#include <algorithm>
#include <span>
#include <string_view>

#include "storage/segment/segment_files.h"

namespace segue::storage {

namespace {

constexpr std::uint64_t kReserveChunkBytes = 1u << 20;

/// The maximum disk space reserved for compaction. On a full disk, a segment can be compacted only
/// if its unsettled messages fit in the reserved space.
constexpr std::uint64_t kMaxReserveBytes = 256u << 20;

/// Returns the disk space needed to compact one segment that is mostly garbage. Allows half of
/// `segment_bytes` for the new data file and a quarter for its index. Adds one block of padding per
/// file.
std::uint64_t reserved_for(std::uint64_t segment_bytes) {
  return std::min(segment_bytes / 4 * 3, kMaxReserveBytes) + 2 * SegmentFiles::kBlock;
}

}  // namespace

GcReserve::GcReserve(SegmentContext& context, std::uint64_t segment_bytes)
    : context_(context),
      path_(context.root + "/" + kGcReserveName),
      bytes_(reserved_for(segment_bytes)) {}

Step GcReserve::fill() {
  const Result<Step> step = fill_some();
  if (step.is_ok() && *step == Step::kRetryLater) return Step::kRetryLater;
  file_.reset();
  if (!step.is_ok()) {
    context_.log.debug("gc_reserve_not_created", {{"reason", step.status()}});
    release();
  }
  return Step::kDone;
}

Result<Step> GcReserve::fill_some() {
  if (file_ == nullptr) {
    complete_ = exists();
    if (complete_) return Step::kDone;
    release();  // delete a partial file left by a crash
    SEGUE_ASSIGN_OR_RETURN(free, context_.files.free_bytes(context_.root));
    // Do not reserve space on a nearly full disk, because messages need what is left.
    if (free < bytes_ + bytes_ / 4) {
      return Status(Code::kNoSpace, context_.root + ": not enough free space");
    }
    SEGUE_ASSIGN_OR_RETURN(file, context_.files.open(path_, OpenMode::kReadWrite));
    file_ = std::move(file);
    written_ = 0;
  }
  const std::string zeros(static_cast<std::size_t>(std::min(kReserveChunkBytes, bytes_ - written_)),
                          '\0');
  SEGUE_RETURN_IF_ERROR(write_bytes(*file_, written_, zeros));
  written_ += zeros.size();
  complete_ = written_ == bytes_;
  return complete_ ? Step::kDone : Step::kRetryLater;
}

bool GcReserve::exists() const {
  if (!context_.files.exists(path_)) return false;
  const auto size = size_of(context_.files, path_);
  return size.is_ok() && *size == bytes_;
}

void GcReserve::release() {
  complete_ = false;
  if (!context_.files.exists(path_)) return;
  // Truncate first, because the space of a deleted file is freed asynchronously.
  if (auto file = context_.files.open(path_, OpenMode::kReadWrite); file.is_ok()) {
    (void)(*file)->truncate(0);
  }
  (void)context_.files.remove(path_);
}

}  // namespace segue::storage
