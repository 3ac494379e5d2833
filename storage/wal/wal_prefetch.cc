#include "storage/wal/wal_prefetch.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <deque>
#include <utility>
#include <vector>

#include "storage/wal/wal_format.h"

namespace segue::storage {

namespace {

constexpr std::size_t kWalPrefetchChunkBytes = 1u << 20;

/// Reads a list of files chunk by chunk, keeping one open at a time.
class SequentialFileReader {
 public:
  SequentialFileReader(FileSystem& files, std::deque<std::string> paths)
      : files_(files), paths_(std::move(paths)) {}

  /// Reads the next chunk into the page cache. Returns kDone when all files have been read.
  Step read_chunk() {
    if (file_ == nullptr && !open_next()) return Step::kDone;
    const auto read = file_->read(offset_, bytes_.data(), bytes_.size());
    if (read.is_ok() && *read == bytes_.size()) {
      offset_ += *read;
    } else {
      file_.reset();
    }
    return Step::kRetryLater;
  }

 private:
  bool open_next() {
    for (; file_ == nullptr && !paths_.empty(); paths_.pop_front()) {
      auto opened = files_.open(paths_.front(), OpenMode::kRead);
      if (opened.is_ok()) file_ = std::move(*opened);
    }
    offset_ = 0;
    return file_ != nullptr;
  }

  FileSystem& files_;
  std::deque<std::string> paths_;  // files that have not been opened yet
  std::unique_ptr<File> file_;
  std::uint64_t offset_ = 0;
  std::vector<char> bytes_ = std::vector<char>(kWalPrefetchChunkBytes);
};

}  // namespace

WalPrefetch::WalPrefetch(FileSystem& files, const std::string& directory,
                         BackgroundExecutor* executor) {
  auto names = files.list(directory);
  if (!names.is_ok()) return;
  std::sort(names->begin(), names->end());
  std::deque<std::string> paths;
  for (const std::string& name : *names) {
    if (!parse_wal_file_name(name)) continue;
    paths.push_back(fmt::format("{}/{}", directory, name));
    static_cast<void>(files.open(paths.back(), OpenMode::kReadFresh));
  }
  if (executor == nullptr) return;
  auto reader = std::make_shared<SequentialFileReader>(files, std::move(paths));
  executor->post_idle({[reader, cancelled = cancelled_] {
                         return cancelled->load() ? Step::kDone : reader->read_chunk();
                       },
                       {}});
}

}  // namespace segue::storage
