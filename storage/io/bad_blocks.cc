#include "storage/io/bad_blocks.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstring>
#include <span>
#include <string_view>
#include <utility>

#include "common/text/number_format.h"

namespace segue::storage {

namespace {

/// How many times to try reading a failing block. Disks already retry internally, so more attempts
/// would rarely help. Each round tries every failing block once, which spaces out the attempts.
constexpr int kBlockReadAttempts = 3;
/// If every block fails in a read of at least this many blocks, the disk is assumed to be offline.
constexpr std::size_t kOfflineDiskBlocks = 16;

std::uint64_t disk_block_of(std::uint64_t offset) {
  return offset / kDiskBlock * kDiskBlock;
}

class BlockRetryingFile final : public File {
 public:
  BlockRetryingFile(std::unique_ptr<File> file, OnBadBlocks on_bad)
      : File(file->path()), file_(std::move(file)), on_bad_(std::move(on_bad)) {}

  Result<std::size_t> read(std::uint64_t offset, char* to, std::size_t size) override {
    auto read = file_->read(offset, to, size);
    if (read.status().code() != Code::kCorruption) return read;
    return read_blocks(offset, to, size);
  }
  Status write(std::uint64_t offset, std::span<const std::string_view> chunks) override {
    return file_->write(offset, chunks);
  }
  void begin_sync(std::uint64_t offset, std::uint64_t size) override {
    file_->begin_sync(offset, size);
  }
  Status sync() override { return file_->sync(); }
  Status truncate(std::uint64_t size) override { return file_->truncate(size); }
  Result<std::uint64_t> size() override { return file_->size(); }

 private:
  Result<std::size_t> read_blocks(std::uint64_t offset, char* to, std::size_t size) {
    SEGUE_ASSIGN_OR_RETURN(length, file_->size());
    const std::uint64_t end = std::min<std::uint64_t>(offset + size, std::max(offset, length));
    BadBlocks bad;
    bad.path = path();
    for (std::uint64_t at = offset; at < end; at = disk_block_of(at) + kDiskBlock) {
      bad.offsets.push_back(at);
    }
    bad.wanted = bad.offsets.size();
    for (int tries = 0; tries < kBlockReadAttempts && !bad.offsets.empty(); ++tries) {
      Status failed;
      std::erase_if(bad.offsets, [&](std::uint64_t at) {
        if (!failed.is_ok()) return false;
        // Request the full block even past the end of the file, as direct I/O requires.
        const std::uint64_t next = std::min(disk_block_of(at) + kDiskBlock, offset + size);
        char* const destination = to + (at - offset);
        const auto read = file_->read(at, destination, static_cast<std::size_t>(next - at));
        if (read.is_ok()) return true;
        std::memset(destination, 0, static_cast<std::size_t>(next - at));
        bad.reason = read.status().message();
        if (read.status().code() != Code::kCorruption) failed = read.status();
        return false;
      });
      if (!failed.is_ok()) return failed;
    }
    if (!bad.offsets.empty()) SEGUE_RETURN_IF_ERROR(on_bad_(bad));
    return static_cast<std::size_t>(end - offset);
  }

  const std::unique_ptr<File> file_;
  const OnBadBlocks on_bad_;
};

}  // namespace

std::unique_ptr<File> read_around_bad_blocks(std::unique_ptr<File> file, OnBadBlocks on_bad) {
  return std::make_unique<BlockRetryingFile>(std::move(file), std::move(on_bad));
}

Result<std::unique_ptr<File>> BadBlocksFileSystem::open(const std::string& path, OpenMode mode) {
  auto file = base_.open(path, mode);
  if (!file.is_ok()) return file;
  return read_around_bad_blocks(std::move(*file), on_bad_);
}

Status refuse_bad_blocks(const BadBlocks& bad) {
  return Status(Code::kCorruption,
                fmt::format("{}: offset {}: the disk cannot read {} (Input/output error): it has "
                            "bad sectors or is failing",
                            bad.path, bad.offsets.front(), counted(bad.offsets.size(), "block")))
      .at_offset(bad.offsets.front())
      .in_file(bad.path);
}

OnBadBlocks tolerate_bad_blocks(Logger& log) {
  return [&log](const BadBlocks& bad) {
    if (bad.wanted >= kOfflineDiskBlocks && bad.offsets.size() == bad.wanted) {
      return Status(Code::kIoError, bad.reason);
    }
    log.error("disk_block_unreadable",
              {{"path", bad.path},
               {"offset", bad.offsets.front()},
               {"blocks", bad.offsets.size()},
               {"reason", bad.reason},
               {"effect", "data in these blocks is treated as damaged; the node keeps running"},
               {"advice", "the disk has bad sectors: replace it"}});
    return Status();
  };
}

Status write_whole_blocks(File& file, std::uint64_t offset, std::string_view bytes) {
  SEGUE_ASSIGN_OR_RETURN(size, file.size());
  const std::uint64_t end = offset + bytes.size();
  const std::uint64_t first = disk_block_of(offset);
  const std::uint64_t last = disk_block_of(end);
  const auto read = [&](std::uint64_t from, std::uint64_t to) -> Result<std::string> {
    std::string content(static_cast<std::size_t>(to - from), '\0');
    const auto got = file.read(from, content.data(), content.size());
    if (!got.is_ok()) return got.status();
    return content;
  };
  SEGUE_ASSIGN_OR_RETURN(before, read(first, offset));
  // A block beyond the old end of the file has no content to preserve.
  const bool is_new = end == last || size <= last;
  SEGUE_ASSIGN_OR_RETURN(after, read(end, is_new ? end : last + kDiskBlock));
  const std::string_view chunks[] = {before, bytes, after};
  SEGUE_RETURN_IF_ERROR(file.write(first, chunks));
  const std::uint64_t wanted = std::max(size, end);
  return end + after.size() > wanted ? file.truncate(wanted) : Status();
}

}  // namespace segue::storage
