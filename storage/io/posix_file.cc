#include "storage/io/posix_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <system_error>

namespace segue::storage {

namespace {

/// The maximum number of buffers per pwritev() call. It is below IOV_MAX (1024), and keeps the
/// iovec array small enough for the stack.
constexpr std::size_t kMaxIovecs = 512;
constexpr std::size_t kDirectAlignment = 4096;
/// An O_DIRECT read or write is retried if it transfers less than one block. This is the maximum
/// number of such retries in a row.
constexpr int kMaxPartialBlockRetries = 8;

std::string bytes_at(const char* action, std::size_t size, std::uint64_t offset) {
  return fmt::format("{} {} bytes at offset {}", action, size, offset);
}

Status unreadable(const std::string& path, std::size_t size, std::uint64_t offset) {
  return Status(Code::kCorruption,
                system_error(path, bytes_at("read", size, offset), EIO).message())
      .at_offset(offset);
}

}  // namespace

FileDescriptor::~FileDescriptor() {
  // Errors are ignored: data that had to be durable was synced earlier.
  if (number_ >= 0) ::close(number_);
}

bool is_out_of_descriptors(int error_number) {
  return error_number == EMFILE || error_number == ENFILE;
}

Status system_error(const std::string& path, const std::string& action, int error_number) {
  Code code = Code::kIoError;
  if (error_number == ENOSPC || error_number == EDQUOT) code = Code::kNoSpace;
  if (error_number == ENOENT) code = Code::kNotFound;
  const char* const hint = is_out_of_descriptors(error_number)
                               ? "; raise the file descriptor limit (ulimit -n, LimitNOFILE)"
                               : "";
  const std::string reason = std::generic_category().message(error_number) + hint;
  return Status(code, fmt::format("{}: {}: {}", path, action, reason)).in_file(path, reason);
}

Result<std::size_t> PosixFile::read(std::uint64_t offset, char* to, std::size_t size) {
  std::size_t done = 0;
  int retries = 0;
  while (done < size) {
    const ssize_t got =
        ::pread(descriptor_.get(), to + done, size - done, static_cast<off_t>(offset + done));
    if (got < 0 && errno == EINTR) continue;
    if (got < 0 && errno == EIO) return unreadable(path(), size - done, offset + done);
    if (got < 0)
      return system_error(path(), bytes_at("read", size - done, offset + done), errno)
          .at_offset(offset + done);
    if (got == 0) break;
    done += static_cast<std::size_t>(got);
    const std::size_t part = done % kDirectAlignment;
    if (!direct_ || part == 0) {
      retries = 0;
      continue;
    }
    // A direct read stopped inside a block. Unless this is the end of the file, retry from the
    // start of the block to stay aligned.
    SEGUE_ASSIGN_OR_RETURN(end, this->size());
    if (offset + done >= end) break;
    done -= part;
    retries = static_cast<std::size_t>(got) > part ? 0 : retries + 1;
    if (retries > kMaxPartialBlockRetries) return unreadable(path(), size - done, offset + done);
  }
  return done;
}

Status PosixFile::write(std::uint64_t offset, std::span<const std::string_view> chunks) {
  std::array<iovec, kMaxIovecs> vectors;
  std::size_t next = 0;  // the first chunk that is not fully written
  std::size_t skip = 0;  // bytes of that chunk already written
  int retries = 0;
  while (next < chunks.size()) {
    std::size_t count = 0;
    std::size_t wanted = 0;
    for (std::size_t i = next; i < chunks.size() && count < kMaxIovecs; ++i) {
      const std::string_view chunk = chunks[i].substr(i == next ? skip : 0);
      if (chunk.empty()) continue;
      vectors[count++] = {const_cast<char*>(chunk.data()), chunk.size()};
      wanted += chunk.size();
    }
    if (count == 0) break;  // only empty chunks are left
    const ssize_t put = ::pwritev(descriptor_.get(), vectors.data(), static_cast<int>(count),
                                  static_cast<off_t>(offset));
    if (put < 0 && errno == EINTR) continue;
    if (put < 0) return system_error(path(), bytes_at("write", wanted, offset), errno);
    if (put == 0) return system_error(path(), bytes_at("write", wanted, offset), EIO);
    std::size_t left = static_cast<std::size_t>(put);
    // O_DIRECT needs aligned offsets, so resume a short write at the last block boundary. If that
    // repeatedly makes no progress, use the unaligned offset. The kernel then fails the write,
    // which ends the loop.
    if (direct_ && left % kDirectAlignment != 0 && retries <= kMaxPartialBlockRetries) {
      left -= left % kDirectAlignment;
    }
    retries = left == 0 ? retries + 1 : 0;
    offset += left;
    while (next < chunks.size() && left >= chunks[next].size() - skip) {
      left -= chunks[next].size() - skip;
      skip = 0;
      ++next;
    }
    skip += left;
  }
  return Status::ok();
}

void PosixFile::use_page_cache(bool cached) {
  if (!direct_ || cached == cached_) return;
  if (::fcntl(descriptor_.get(), F_SETFL, cached ? 0 : O_DIRECT) == 0) cached_ = cached;
}

void PosixFile::begin_sync(std::uint64_t offset, std::uint64_t size) {
  static_cast<void>(::sync_file_range(descriptor_.get(), static_cast<off_t>(offset),
                                      static_cast<off_t>(size), SYNC_FILE_RANGE_WRITE));
}

Status PosixFile::allocate(std::uint64_t size) {
  while (::fallocate(descriptor_.get(), 0, 0, static_cast<off_t>(size)) != 0) {
    if (errno == EOPNOTSUPP || errno == ENOSYS) return File::allocate(size);
    if (errno != EINTR) return system_error(path(), fmt::format("allocate {} bytes", size), errno);
  }
  return Status::ok();
}

Status PosixFile::sync() {
  // Never retry, not even on EINTR. A failed sync may discard the unwritten data, and a retry would
  // then wrongly report success.
  if (::fdatasync(descriptor_.get()) == 0) return Status::ok();
  return system_error(path(), "sync", errno);
}

Status PosixFile::truncate(std::uint64_t size) {
  int result = 0;
  do {
    result = ::ftruncate(descriptor_.get(), static_cast<off_t>(size));
  } while (result != 0 && errno == EINTR);
  if (result == 0) return Status::ok();
  return system_error(path(), fmt::format("truncate to {} bytes", size), errno);
}

Result<std::uint64_t> PosixFile::size() {
  struct stat info{};
  if (::fstat(descriptor_.get(), &info) != 0) return system_error(path(), "get file size", errno);
  return static_cast<std::uint64_t>(info.st_size);
}

}  // namespace segue::storage
