#include "storage/io/posix_file_system.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <pthread.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <climits>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <mutex>
#include <set>
#include <sstream>
#include <system_error>
#include <thread>

#include "common/base/check.h"
#include "storage/io/posix_file.h"

namespace segue::storage {

namespace {

/// New files are readable only by their owner and group.
constexpr mode_t kFilePermissions = 0640;

/// Closing a large deleted file is slow, because the kernel frees its blocks then. Files of at
/// least this size are therefore closed on a background thread.
constexpr std::int64_t kSlowToRelease = 64 << 10;

/// Holds an flock, which lasts until every copy of its descriptor is closed. A child of fork()
/// closes its copies at once, so that it does not keep the file locked after the parent's death.
class PosixLock final : public FileLock {
 public:
  explicit PosixLock(std::shared_ptr<FileDescriptor> descriptor) : descriptor_(descriptor) {
    const std::lock_guard guard(held().mutex);
    held().descriptors.insert(std::move(descriptor));
  }
  ~PosixLock() override {
    const std::shared_ptr<FileDescriptor> descriptor = descriptor_.lock();
    if (descriptor == nullptr) return;
    // Closing is not enough, because a child that has not run yet still has its copy.
    ::flock(descriptor->get(), LOCK_UN);
    const std::lock_guard guard(held().mutex);
    held().descriptors.erase(descriptor);
  }

 private:
  struct Held {
    std::mutex mutex;  // guards `descriptors`, also during fork()
    std::set<std::shared_ptr<FileDescriptor>> descriptors;
  };

  /// Returns all locks of this process. Never destroyed, because a static object may hold a lock.
  static Held& held() {
    static Held* const all = [] {
      const auto in_child = [] {
        held().descriptors.clear();
        held().mutex.unlock();
      };
      SEGUE_CHECK(::pthread_atfork([] { held().mutex.lock(); }, [] { held().mutex.unlock(); },
                                   in_child) == 0);
      return new Held;
    }();
    return *all;
  }

  std::weak_ptr<FileDescriptor> descriptor_;  // expires in a child
};

int flags_of(OpenMode mode) {
  switch (mode) {
    case OpenMode::kRead:
    case OpenMode::kReadFresh:
      return O_RDONLY;
    case OpenMode::kReadDirect:
      return O_RDONLY | O_DIRECT;
    case OpenMode::kReadWrite:
      return O_RDWR | O_CREAT;
    case OpenMode::kReadWriteDirect:
      return O_RDWR | O_CREAT | O_DIRECT;
  }
  return O_RDONLY;
}

/// Repeats `attempt`, which returns an errno or 0, if it is interrupted or lacks a descriptor. A
/// flood of connections can take every descriptor for a moment.
template <typename Attempt>
void retry_briefly(const Attempt& attempt) {
  constexpr std::chrono::milliseconds kBackoff{10};
  constexpr int kMaxRetries = 25;
  for (int retries = 0;;) {
    const int error_number = attempt();
    if (error_number == EINTR) continue;
    if (!is_out_of_descriptors(error_number) || ++retries > kMaxRetries) return;
    std::this_thread::sleep_for(kBackoff);
  }
}

int open_retrying(const std::string& path, int flags) {
  int descriptor = -1;
  retry_briefly([&] {
    descriptor = ::open(path.c_str(), flags | O_CLOEXEC, kFilePermissions);
    return descriptor < 0 ? errno : 0;
  });
  return descriptor;
}

/// Returns "a directory" or "a pipe" for an error message, or "" for a regular file or a device.
std::string irregular_file_type(int descriptor) {
  struct stat info{};
  if (::fstat(descriptor, &info) != 0) return {};
  return S_ISDIR(info.st_mode) ? "a directory" : S_ISFIFO(info.st_mode) ? "a pipe" : "";
}

Status wrong_file_type(const std::string& path, const std::string& type) {
  return Status(Code::kIoError,
                fmt::format("{}: open: is {}, not a regular file; move it elsewhere", path, type))
      .in_file(path);
}

/// Describes the process that holds the file's flock, for an error message.
std::string lock_holder(int descriptor) {
  constexpr const char* kUnknownHolder = "another process";
  struct stat info{};
  std::ifstream locks("/proc/locks");
  if (::fstat(descriptor, &info) != 0) return kUnknownHolder;
  // A line of /proc/locks looks like "3: FLOCK  ADVISORY  WRITE 25750 fe:00:10993745 0 EOF". Here
  // 25750 is the process id and 10993745 is the file's inode.
  std::string number, kind, advisory, access, process, file;
  for (std::string line; std::getline(locks, line);) {
    std::istringstream words(line);
    words >> number >> kind >> advisory >> access >> process >> file;
    if (kind != "FLOCK" || !file.ends_with(":" + std::to_string(info.st_ino))) continue;
    std::ifstream command("/proc/" + process + "/comm");
    std::string name;
    if (process != "0" && std::getline(command, name)) {
      return fmt::format("process {}, {}", process, name);
    }
  }
  return kUnknownHolder;
}

}  // namespace

Result<std::unique_ptr<File>> PosixFileSystem::open(const std::string& path, OpenMode mode) {
  const bool direct = mode == OpenMode::kReadDirect || mode == OpenMode::kReadWriteDirect;
  // O_NOFOLLOW keeps writes inside the data directory. O_NONBLOCK avoids blocking on a pipe.
  const int descriptor = open_retrying(path, flags_of(mode) | O_NOFOLLOW | O_NONBLOCK);
  if (descriptor < 0) {
    // EINVAL means that O_DIRECT is unsupported. open() may still have created an empty file, which
    // the caller reuses when it retries without O_DIRECT.
    if (direct && errno == EINVAL) {
      return Status(Code::kNotImplemented, path + ": open: O_DIRECT is not supported here");
    }
    if (errno == ELOOP) return wrong_file_type(path, "a symbolic link");
    if (errno == EISDIR) return wrong_file_type(path, "a directory");
    if (errno == ENXIO) return wrong_file_type(path, "a pipe or a socket");
    return system_error(path, "open", errno);
  }
  FileDescriptor opened(descriptor);
  if (const std::string type = irregular_file_type(descriptor); !type.empty()) {
    return wrong_file_type(path, type);
  }
  // Evict the file from the page cache, so that reads come from the disk. Errors are ignored,
  // because an in-memory file system has nothing to evict.
  if (mode == OpenMode::kReadFresh) {
    static_cast<void>(::posix_fadvise(descriptor, 0, 0, POSIX_FADV_DONTNEED));
    static_cast<void>(::posix_fadvise(descriptor, 0, 0, POSIX_FADV_SEQUENTIAL));
  }
  return std::unique_ptr<File>(std::make_unique<PosixFile>(path, std::move(opened), direct));
}

Status PosixFileSystem::rename(const std::string& from, const std::string& to) {
  if (::rename(from.c_str(), to.c_str()) == 0) return Status::ok();
  return system_error(from, "rename to " + to, errno);
}

Status PosixFileSystem::link(const std::string& from, const std::string& to) {
  if (::link(from.c_str(), to.c_str()) == 0) return Status::ok();
  if (errno == EPERM || errno == EOPNOTSUPP || errno == ENOSYS) {
    return Status(Code::kNotImplemented,
                  fmt::format("{}: link to {}: the file system has no hard links", from, to));
  }
  return system_error(from, "link to " + to, errno);
}

Status PosixFileSystem::remove(const std::string& path) {
  // Keeping the file open makes unlink fast, because the blocks are freed only on close.
  FileDescriptor kept(::open(path.c_str(), O_CLOEXEC | O_WRONLY | O_NOFOLLOW | O_NONBLOCK));
  if (::unlink(path.c_str()) != 0) {
    return errno == ENOENT ? Status::ok() : system_error(path, "remove", errno);
  }
  struct stat info{};
  if (kept.get() >= 0 && ::fstat(kept.get(), &info) == 0 &&
      info.st_blocks >= kSlowToRelease / S_BLKSIZE) {
    releaser_.release(std::move(kept));
  }
  return Status::ok();
}

Status PosixFileSystem::remove_directory(const std::string& path) {
  if (::rmdir(path.c_str()) == 0 || errno == ENOENT) return Status::ok();
  return system_error(path, "remove directory", errno);
}

Status PosixFileSystem::make_directories(const std::string& path) {
  std::error_code error;
  std::filesystem::create_directories(path, error);
  if (!error) return Status::ok();
  return system_error(path, "create directory", error.value());
}

Status PosixFileSystem::sync_directory(const std::string& path) {
  const FileDescriptor descriptor(open_retrying(path, O_RDONLY | O_DIRECTORY));
  if (descriptor.get() < 0) return sync_unopened(path, errno);
  if (::fsync(descriptor.get()) == 0) return Status::ok();
  return system_error(path, "sync the directory", errno);
}

Status PosixFileSystem::sync_all(const std::string& path) {
  const FileDescriptor descriptor(open_retrying(path, O_RDONLY));
  if (descriptor.get() < 0) return sync_unopened(path, errno);
  if (::syncfs(descriptor.get()) == 0) return Status::ok();
  return system_error(path, "sync the file system", errno);
}

Status PosixFileSystem::sync_unopened(const std::string& path, int error_number) {
  std::unique_lock guard(mutex_);
  const std::shared_ptr<FileDescriptor> held = lock_file_.lock();
  guard.unlock();
  struct stat target{};
  struct stat locked{};
  if (!is_out_of_descriptors(error_number) || held == nullptr ||
      ::stat(path.c_str(), &target) != 0 || ::fstat(held->get(), &locked) != 0 ||
      target.st_dev != locked.st_dev) {
    return system_error(path, "open the directory to sync it", error_number);
  }
  if (::syncfs(held->get()) == 0) return Status::ok();
  return system_error(path, "sync the file system", errno);
}

Result<std::vector<std::string>> PosixFileSystem::list(const std::string& path) {
  std::error_code error;
  std::vector<std::string> names;
  std::filesystem::directory_iterator at;
  retry_briefly([&] {
    at = std::filesystem::directory_iterator(path, error);
    return error.value();
  });
  const std::filesystem::directory_iterator end;
  while (!error && at != end) {
    names.push_back(at->path().filename().string());
    at.increment(error);
  }
  if (error) return system_error(path, "list", error.value());
  std::sort(names.begin(), names.end());
  return names;
}

bool PosixFileSystem::exists(const std::string& path) {
  return ::access(path.c_str(), F_OK) == 0;
}

Result<std::uint64_t> PosixFileSystem::free_bytes(const std::string& path) {
  struct statvfs info{};
  int result = 0;
  do {
    result = ::statvfs(path.c_str(), &info);
  } while (result != 0 && errno == EINTR);
  if (result != 0) return system_error(path, "get free space", errno);
  return std::uint64_t{info.f_bavail} * info.f_frsize;
}

Result<std::unique_ptr<FileLock>> PosixFileSystem::lock(const std::string& path) {
  FileDescriptor descriptor(open_retrying(path, O_RDWR | O_CREAT));
  if (descriptor.get() < 0) return system_error(path, "open the lock file", errno);
  int result = 0;
  do {
    result = ::flock(descriptor.get(), LOCK_EX | LOCK_NB);
  } while (result != 0 && errno == EINTR);
  if (result == 0) {
    auto held = std::make_shared<FileDescriptor>(std::move(descriptor));
    const std::lock_guard guard(mutex_);
    lock_file_ = held;
    return std::unique_ptr<FileLock>(std::make_unique<PosixLock>(std::move(held)));
  }
  if (errno == EWOULDBLOCK) {
    return Status(Code::kResourceLocked,
                  fmt::format("{}: lock: {} holds it", path, lock_holder(descriptor.get())));
  }
  return system_error(path, "lock", errno);
}

std::string resolved_path(const std::string& path) {
  std::error_code error;
  const std::filesystem::path resolved = std::filesystem::weakly_canonical(path, error);
  return error ? path : resolved.string();
}

Status make_empty_file(const std::string& path) {
  return PosixFileSystem().open(path, OpenMode::kReadWrite).status();
}

}  // namespace segue::storage
