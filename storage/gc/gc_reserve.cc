#include "storage/gc/gc_reserve.h"

#include <algorithm>
#include <span>
#include <string_view>

#include "storage/segment/segment_files.h"

namespace segue::storage {

namespace {

constexpr std::uint64_t kReservePiece = 1u << 20;

/// With larger segments it is for those that have little left.
constexpr std::uint64_t kMostBytes = 256u << 20;

/// A queue beyond its bound has a segment of which less than half is valid; the rest is for its
/// index. The copy's two files end in blocks of their own.
std::uint64_t reserved_for(std::uint64_t segment_bytes) {
  return std::min(segment_bytes / 4 * 3, kMostBytes) + 2 * SegmentFiles::kBlock;
}

}  // namespace

GcReserve::GcReserve(SegmentContext& context, std::uint64_t segment_bytes)
    : context_(context),
      path_(context.root + "/" + kGcReserveName),
      bytes_(reserved_for(segment_bytes)) {}

bool GcReserve::fill() {
  const auto more = fill_some();
  if (more.is_ok() && *more) return false;
  file_.reset();
  if (!more.is_ok()) {
    context_.log.debug("gc_reserve_not_made", {{"reason", more.status()}});
    release();
  }
  return true;
}

Result<bool> GcReserve::fill_some() {
  if (file_ == nullptr) {
    whole_ = is_there();
    if (whole_) return false;
    release();  // a part, of a life that was cut short
    const auto free = context_.files.free_bytes(context_.root);
    if (!free.is_ok()) return free.status();
    // The last space is for messages.
    if (*free < bytes_ + bytes_ / 4) {
      return Status(Code::kNoSpace, context_.root + ": has too little free space");
    }
    auto file = context_.files.open(path_, OpenMode::kReadWrite);
    if (!file.is_ok()) return file.status();
    file_ = std::move(*file);
    written_ = 0;
  }
  const std::string zeros(static_cast<std::size_t>(std::min(kReservePiece, bytes_ - written_)),
                          '\0');
  const std::string_view piece = zeros;
  SEGUE_RETURN_IF_ERROR(file_->write(written_, std::span(&piece, 1)));
  written_ += piece.size();
  whole_ = written_ == bytes_;
  return !whole_;
}

bool GcReserve::is_there() const {
  if (!context_.files.exists(path_)) return false;
  const auto file = context_.files.open(path_, OpenMode::kRead);
  if (!file.is_ok()) return false;
  const auto size = (*file)->size();
  return size.is_ok() && *size == bytes_;
}

void GcReserve::release() {
  whole_ = false;
  if (!context_.files.exists(path_)) return;
  // Cut first: the space of a removed file comes back later.
  if (auto file = context_.files.open(path_, OpenMode::kReadWrite); file.is_ok()) {
    (void)(*file)->truncate(0);
  }
  (void)context_.files.remove(path_);
}

}  // namespace segue::storage
