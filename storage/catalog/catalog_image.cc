#include "storage/catalog/catalog_image.h"

#include <fmt/format.h>
#include <bit>

#include <map>
#include <string_view>
#include <utility>

#include "storage/io/bad_blocks.h"

namespace segue::storage {

namespace {

// Layout of SQLite's database and WAL files (www.sqlite.org/fileformat2.html). Numbers are
// big-endian.
constexpr std::size_t kFileHeader = 100;
constexpr std::size_t kWriteVersionAt = 18;  // 2 means WAL mode, 1 rollback-journal mode
constexpr std::size_t kReadVersionAt = 19;
constexpr std::size_t kLogHeader = 32;
constexpr std::size_t kFrameHeader = 24;
constexpr std::uint32_t kLogMagic = 0x377f0682;  // the lowest bit selects big-endian checksums

std::uint32_t big_endian(std::string_view bytes, std::size_t at) {
  std::uint32_t number = 0;
  for (std::size_t i = 0; i < 4; ++i) {
    number = number << 8 | static_cast<unsigned char>(bytes[at + i]);
  }
  return number;
}

/// Computes the cumulative checksum that SQLite stores in its WAL header and in each WAL frame.
class LogChecksum {
 public:
  explicit LogChecksum(bool big) : big_(big) {}

  void add(std::string_view bytes) {
    for (std::size_t at = 0; at + 8 <= bytes.size(); at += 8) {
      first_ += number(bytes, at) + second_;
      second_ += number(bytes, at + 4) + first_;
    }
  }
  /// Returns true if the 8 bytes at `at` equal the current checksum.
  bool matches(std::string_view bytes, std::size_t at) const {
    return big_endian(bytes, at) == first_ && big_endian(bytes, at + 4) == second_;
  }

 private:
  std::uint32_t number(std::string_view bytes, std::size_t at) const {
    const std::uint32_t value = big_endian(bytes, at);
    return big_ ? value : std::byteswap(value);
  }

  const bool big_;
  std::uint32_t first_ = 0;
  std::uint32_t second_ = 0;
};

/// Opens a file whose reads fail on an unreadable disk block, as SQLite's would.
Result<std::unique_ptr<File>> open_catalog_file(FileSystem& files, const std::string& path) {
  SEGUE_ASSIGN_OR_RETURN(opened, files.open(path, OpenMode::kRead));
  return read_around_bad_blocks(std::move(opened), refuse_bad_blocks);
}

/// Reads exactly `size` bytes into `bytes`.
Status read_part(File& file, std::size_t offset, std::size_t size, std::string& bytes) {
  bytes.resize(size);
  SEGUE_ASSIGN_OR_RETURN(read, file.read(offset, bytes.data(), size));
  if (read == size) return {};
  return Status(Code::kIoError, file.path() + ": was truncated while it was being read")
      .in_file(file.path());
}

Status damaged(const std::string& path, std::size_t offset, const std::string& what) {
  return Status(Code::kCorruption, fmt::format("{}: {} at offset {}; the catalog is damaged: "
                                               "replace it with a copy from another node",
                                               path, what, offset))
      .at_offset(offset)
      .in_file(path);
}

/// Applies the committed frames of a SQLite WAL to the database image. Reads one frame at a time,
/// because the WAL can be as large as the database.
class LogReader {
 public:
  LogReader(File& log, std::size_t size, CatalogImage& image)
      : log_(log), path_(log.path()), size_(size), image_(image) {}

  Status apply() {
    if (size_ < kLogHeader) return {};
    SEGUE_RETURN_IF_ERROR(read(0, kLogHeader, header_));
    const std::uint32_t magic = big_endian(header_, 0);
    LogChecksum checksum((magic & 1) != 0);
    checksum.add(std::string_view(header_).substr(0, 24));
    if ((magic & ~1u) != kLogMagic || !checksum.matches(header_, 24)) {
      return damaged(path_, 0, "SQLite WAL header fails its checksum");
    }
    page_ = big_endian(header_, 8);
    if (page_ < 512 || page_ > 65536) return damaged(path_, 8, "invalid SQLite page size");
    std::size_t at = kLogHeader;
    for (; at + kFrameHeader + page_ <= size_; at += kFrameHeader + page_) {
      SEGUE_RETURN_IF_ERROR(read_frame(at));
      const std::string_view frame = frame_;
      checksum.add(frame.substr(0, 8));
      checksum.add(frame.substr(kFrameHeader));
      if (!checksum.matches(frame, 16)) break;
      // The checksum omits the salt. SQLite would take this frame for a stale one, and ignore it.
      if (!is_current()) return damaged(path_, at, "corrupt salt in a frame");
      pages_[big_endian(frame, 0)] = at;
      if (const std::uint32_t pages = big_endian(frame, 4); pages > 0)
        SEGUE_RETURN_IF_ERROR(commit(pages, at));
    }
    return check_tail(at);
  }

  /// Returns false if apply() failed because of the disk, and not because of the WAL's content.
  bool is_readable() const { return is_readable_; }

 private:
  Status read(std::size_t at, std::size_t size, std::string& bytes) {
    Status status = read_part(log_, at, size, bytes);
    is_readable_ = status.is_ok();
    return status;
  }
  Status read_frame(std::size_t at) { return read(at, kFrameHeader + page_, frame_); }

  /// Returns true if the last frame that was read has the same salt as the WAL header. SQLite
  /// changes the salt whenever it reuses the file, so frames with another salt are stale.
  bool is_current() const { return frame_.compare(8, 8, header_, 16, 8) == 0; }

  /// Copies the pages of the transaction that ends at offset `end` into the database image, and
  /// resizes the image to `pages` pages.
  Status commit(std::uint32_t pages, std::size_t end) {
    if (std::size_t{pages} * page_ > image_.bytes.size() + size_)
      return damaged(path_, end, fmt::format("invalid page count {}", pages));
    image_.bytes.resize(std::size_t{pages} * page_);
    for (const auto& [number, at] : std::exchange(pages_, {})) {
      if (number == 0 || number > pages) continue;
      SEGUE_RETURN_IF_ERROR(read_frame(at));
      image_.bytes.replace(std::size_t{number - 1} * page_, page_, frame_, kFrameHeader, page_);
    }
    return {};
  }

  /// Checks the invalid frames that start at offset `end`. A crash can tear only the last
  /// transaction, because SQLite syncs each one before starting the next. Returns CORRUPTION if
  /// another transaction follows the invalid one.
  Status check_tail(std::size_t end) {
    bool committed = false;
    bool begun = false;
    for (std::size_t at = end; at + kFrameHeader + page_ <= size_; at += kFrameHeader + page_) {
      SEGUE_RETURN_IF_ERROR(read_frame(at));
      if (!is_current()) continue;
      if (committed) {
        return damaged(path_, end, "corrupt frame in a committed transaction");
      }
      begun = true;
      committed = big_endian(frame_, 4) > 0;
    }
    if (begun) image_.torn_at = end;
    return {};
  }

  File& log_;
  const std::string path_;
  const std::size_t size_;
  CatalogImage& image_;
  std::string header_;
  std::string frame_;
  bool is_readable_ = true;
  std::size_t page_ = 0;
  /// The pages changed by the transaction being read. Maps each page number to its frame's offset.
  std::map<std::uint32_t, std::size_t> pages_;
};

}  // namespace

Result<CatalogImage> read_catalog_image(FileSystem& files, const std::string& path,
                                        DamagedCatalogLog damaged) {
  const std::string log_path = path + "-wal";
  SEGUE_ASSIGN_OR_RETURN(
      log, files.exists(log_path) ? open_catalog_file(files, log_path) : std::unique_ptr<File>());
  SEGUE_ASSIGN_OR_RETURN(log_size, log != nullptr ? log->size() : std::uint64_t{0});
  SEGUE_ASSIGN_OR_RETURN(database, open_catalog_file(files, path));
  SEGUE_ASSIGN_OR_RETURN(size, database->size());
  CatalogImage image;
  image.bytes.reserve(size + log_size);  // so that the image can grow without being copied
  SEGUE_RETURN_IF_ERROR(read_part(*database, 0, size, image.bytes));
  image.bytes_read = image.bytes.size() + log_size;
  if (log_size > 0) {
    if (image.bytes.empty()) {
      return Status(Code::kCorruption,
                    fmt::format("{0}: is empty, but {1} is not. The database was truncated, and "
                                "opening it would delete its WAL. Restore {0}",
                                path, log_path));
    }
    LogReader reader(*log, log_size, image);
    const Status applied = reader.apply();
    const bool ends_there = damaged == DamagedCatalogLog::kTreatAsEnd && reader.is_readable();
    if (!applied && !ends_there) return applied;
  }
  if (image.bytes.size() >= kFileHeader) {
    for (const std::size_t at : {kWriteVersionAt, kReadVersionAt}) {
      if (image.bytes[at] == 2) image.bytes[at] = 1;
    }
  }
  return image;
}

}  // namespace segue::storage
