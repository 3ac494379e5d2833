#include "storage/copy/staged_files.h"

#include <fmt/core.h>

#include <algorithm>
#include <cstddef>

#include "storage/copy/snapshot_format.h"

namespace segue::storage {

namespace {

constexpr std::uint64_t kChecksumStepBytes = 256 << 10;
/// Keeps the list within about 10 MiB, because it is sent in one frame.
constexpr std::size_t kMaxStagedFiles = 100'000;
constexpr int kListingPartsPerStep = 16;

}  // namespace

Result<std::optional<std::uint64_t>> PrefixChecksum::step(File& file, std::uint64_t bytes) {
  std::string part(std::min(bytes - offset_, kChecksumStepBytes), '\0');
  SEGUE_RETURN_IF_ERROR(file.read(offset_, part.data(), part.size()).status());
  checksum_.update(part);
  offset_ += part.size();
  if (offset_ < bytes) return std::optional<std::uint64_t>();
  const std::uint64_t digest = checksum_.digest();
  reset();
  return std::optional(digest);
}

void PrefixChecksum::reset() {
  checksum_.reset();
  offset_ = 0;
}

bool StagedFiles::step() {
  if (!queues_) queues_ = entries_of("queues");
  for (int part = 0; part < kListingPartsPerStep; ++part) {
    if ((paths_.empty() && queues_->empty()) || listed_.size() == kMaxStagedFiles) return true;
    if (paths_.empty()) {
      paths_ = entries_of(queues_->back());
      std::erase_if(paths_, [](const std::string& path) { return !is_segment_path(path); });
      queues_->pop_back();
    } else if (const Result<bool> listed = read_part(paths_.back()); !listed || *listed) {
      paths_.pop_back();
      file_.reset();
      checksum_.reset();
    }
  }
  return false;
}

std::vector<std::string> StagedFiles::entries_of(const std::string& path) const {
  auto names = files_.list(fmt::format("{}/{}", directory_, path));
  if (!names) return {};
  for (std::string& name : *names) name = fmt::format("{}/{}", path, name);
  return std::move(*names);
}

Result<bool> StagedFiles::read_part(const std::string& path) {
  if (file_ == nullptr) {
    // After a failed sync, the page cache may have bytes that the disk lacks.
    SEGUE_ASSIGN_OR_RETURN(
        opened, files_.open(fmt::format("{}/{}", directory_, path), OpenMode::kReadFresh));
    SEGUE_RETURN_IF_ERROR(opened->sync());
    file_ = std::move(opened);
  }
  SEGUE_ASSIGN_OR_RETURN(bytes, file_->size());
  SEGUE_ASSIGN_OR_RETURN(checksum, checksum_.step(*file_, bytes));
  if (checksum) listed_.push_back({path, bytes, *checksum});
  return checksum.has_value();
}

}  // namespace segue::storage
