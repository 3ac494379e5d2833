#include "storage/copy/staged_files.h"

#include <fmt/format.h>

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

Result<Step> PrefixChecksum::step(File& file, std::uint64_t bytes) {
  std::string part(std::min(bytes - offset_, kChecksumStepBytes), '\0');
  SEGUE_RETURN_IF_ERROR(file.read(offset_, part.data(), part.size()).status());
  checksum_.update(part);
  offset_ += part.size();
  return offset_ < bytes ? Step::kRetryLater : Step::kDone;
}

std::uint64_t PrefixChecksum::take() {
  const std::uint64_t digest = checksum_.digest();
  reset();
  return digest;
}

void PrefixChecksum::reset() {
  checksum_.reset();
  offset_ = 0;
}

Step StagedFiles::step() {
  if (!queues_) queues_ = entries_of("queues");
  for (int part = 0; part < kListingPartsPerStep; ++part) {
    if ((paths_.empty() && queues_->empty()) || listed_.size() == kMaxStagedFiles)
      return Step::kDone;
    if (paths_.empty()) {
      paths_ = entries_of(queues_->back());
      std::erase_if(paths_, [](const std::string& path) { return !is_segment_path(path); });
      queues_->pop_back();
    } else if (const Result<Step> step = read_part(paths_.back()); !step || *step == Step::kDone) {
      paths_.pop_back();
      file_.reset();
      checksum_.reset();
    }
  }
  return Step::kRetryLater;
}

std::vector<std::string> StagedFiles::entries_of(const std::string& path) const {
  auto names = files_.list(fmt::format("{}/{}", directory_, path));
  if (!names) return {};
  for (std::string& name : *names) name = fmt::format("{}/{}", path, name);
  return std::move(*names);
}

Result<Step> StagedFiles::read_part(const std::string& path) {
  if (file_ == nullptr) {
    // After a failed sync, the page cache may have bytes that the disk lacks.
    SEGUE_ASSIGN_OR_RETURN(
        opened, files_.open(fmt::format("{}/{}", directory_, path), OpenMode::kReadFresh));
    SEGUE_RETURN_IF_ERROR(opened->sync());
    file_ = std::move(opened);
  }
  SEGUE_ASSIGN_OR_RETURN(bytes, file_->size());
  SEGUE_ASSIGN_OR_RETURN(step, checksum_.step(*file_, bytes));
  if (step == Step::kDone) listed_.push_back({path, bytes, checksum_.take()});
  return step;
}

}  // namespace segue::storage
