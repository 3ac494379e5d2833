#include "storage/io/bad_blocks.h"

#include <algorithm>
#include <cstring>
#include <span>
#include <string_view>
#include <utility>

#include "common/text/number_format.h"

namespace segue::storage {

namespace {

/// So often each block is tried by itself. A disk tries long before it gives up, so that more of it
/// helps little; in rounds, so that something else was read between two tries of one block.
constexpr int kTries = 3;
/// A read of so many blocks that gets none of them has met no bad sector.
constexpr std::size_t kManyBlocks = 16;

std::uint64_t disk_block_of(std::uint64_t offset) {
  return offset / kDiskBlock * kDiskBlock;
}

class PatchedFile final : public File {
 public:
  PatchedFile(std::unique_ptr<File> file, OnBadBlocks on_bad)
      : File(file->path()), file_(std::move(file)), on_bad_(std::move(on_bad)) {}

  Result<std::size_t> read(std::uint64_t offset, char* to, std::size_t size) override {
    auto read = file_->read(offset, to, size);
    if (read.status().code() != Code::kCorruption) return read;
    return read_blocks(offset, to, size);
  }
  Status write(std::uint64_t offset, std::span<const std::string_view> pieces) override {
    return file_->write(offset, pieces);
  }
  void begin_sync(std::uint64_t offset, std::uint64_t size) override {
    file_->begin_sync(offset, size);
  }
  Status sync() override { return file_->sync(); }
  Status truncate(std::uint64_t size) override { return file_->truncate(size); }
  Result<std::uint64_t> size() override { return file_->size(); }

 private:
  Result<std::size_t> read_blocks(std::uint64_t offset, char* to, std::size_t size) {
    const auto length = file_->size();
    if (!length.is_ok()) return length.status();
    const std::uint64_t end = std::min<std::uint64_t>(offset + size, std::max(offset, *length));
    BadBlocks bad;
    bad.path = path();
    for (std::uint64_t at = offset; at < end; at = disk_block_of(at) + kDiskBlock) {
      bad.offsets.push_back(at);
    }
    bad.wanted = bad.offsets.size();
    for (int tries = 0; tries < kTries && !bad.offsets.empty(); ++tries) {
      Status failed;
      std::erase_if(bad.offsets, [&](std::uint64_t at) {
        if (!failed.is_ok()) return false;
        // All of it, also behind the file's end: a direct read is of whole blocks.
        const std::uint64_t next = std::min(disk_block_of(at) + kDiskBlock, offset + size);
        char* const place = to + (at - offset);
        const auto read = file_->read(at, place, static_cast<std::size_t>(next - at));
        if (read.is_ok()) return true;
        std::memset(place, 0, static_cast<std::size_t>(next - at));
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
  return std::make_unique<PatchedFile>(std::move(file), std::move(on_bad));
}

Result<std::unique_ptr<File>> BadBlocksFileSystem::open(const std::string& path, OpenMode mode) {
  auto file = below_.open(path, mode);
  if (!file.is_ok()) return file;
  return read_around_bad_blocks(std::move(*file), on_bad_);
}

Status refuse_bad_blocks(const BadBlocks& bad) {
  const std::size_t others = bad.offsets.size() - 1;
  return Status(Code::kCorruption,
                bad.path + ": offset " + std::to_string(bad.offsets.front()) +
                    ": the disk cannot read what stands there" +
                    (others > 0 ? ", and in " + counted(others, "block") + " behind it" : "") +
                    " (Input/output error): it has a bad sector, or fails");
}

OnBadBlocks go_on_without_bad_blocks(Logger& log) {
  return [&log](const BadBlocks& bad) {
    if (bad.wanted >= kManyBlocks && bad.offsets.size() == bad.wanted) {
      return Status(Code::kIoError, bad.reason);
    }
    log.error("disk_block_unreadable",
              {{"path", bad.path},
               {"offset", bad.offsets.front()},
               {"blocks", bad.offsets.size()},
               {"reason", bad.reason},
               {"effect", "what stands there counts as damaged, and all else goes on"},
               {"advice", "the disk has bad sectors: replace it"}});
    return Status();
  };
}

Status write_whole_blocks(File& file, std::uint64_t offset, std::string_view bytes) {
  const auto size = file.size();
  if (!size.is_ok()) return size.status();
  const std::uint64_t end = offset + bytes.size();
  const std::uint64_t first = disk_block_of(offset);
  const std::uint64_t last = disk_block_of(end);
  const auto read = [&](std::uint64_t from, std::uint64_t to) -> Result<std::string> {
    std::string there(static_cast<std::size_t>(to - from), '\0');
    const auto got = file.read(from, there.data(), there.size());
    if (!got.is_ok()) return got.status();
    return there;
  };
  auto before = read(first, offset);
  if (!before.is_ok()) return before.status();
  // A block in which nothing stood needs no reading.
  const bool is_new = end == last || *size <= last;
  auto behind = read(end, is_new ? end : last + kDiskBlock);
  if (!behind.is_ok()) return behind.status();
  const std::string_view pieces[] = {*before, bytes, *behind};
  SEGUE_RETURN_IF_ERROR(file.write(first, pieces));
  const std::uint64_t wanted = std::max(*size, end);
  return end + behind->size() > wanted ? file.truncate(wanted) : Status();
}

}  // namespace segue::storage
