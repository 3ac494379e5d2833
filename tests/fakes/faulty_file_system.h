#pragma once

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <vector>

#include "common/base/check.h"
#include "common/base/random.h"
#include "storage/io/file_system.h"
#include "tests/fakes/memory_disk.h"

namespace segue::storage {

/// An in-memory file system that injects faults and loses unsynced data in a crash. File content is
/// durable only after sync(), and a directory entry only after sync_directory() of its parent.
/// Thread-safe. crash() and kill_process() invalidate all open handles.
class FaultyFileSystem final : public FileSystem {
 public:
  /// Kinds of calls; combine with | for fail_path().
  enum Call : unsigned {
    kOpen = 1,
    kRead = 2,
    kWrite = 4,
    kSync = 8,
    kTruncate = 16,
    kRename = 32,
    kRemove = 64,
    kMakeDirectory = 128,
    kSyncDirectory = 256,
    kList = 512,
    kLock = 1024,
    kAny = ~0u,
  };

  // FileSystem
  Result<std::unique_ptr<File>> open(const std::string& path, OpenMode mode) override;
  Status rename(const std::string& from, const std::string& to) override;
  Status link(const std::string& from, const std::string& to) override;
  Status remove(const std::string& path) override;
  Status remove_directory(const std::string& path) override;
  Status make_directories(const std::string& path) override;
  Status sync_directory(const std::string& path) override;
  Status sync_all(const std::string& path) override;
  Result<std::vector<std::string>> list(const std::string& path) override;
  bool exists(const std::string& path) override;
  Result<std::uint64_t> free_bytes(const std::string& path) override;
  Result<std::unique_ptr<FileLock>> lock(const std::string& path) override;

  // ---- crashes

  /// Cuts the power at the nth call from now, counted from 1. That call and all later ones fail
  /// until crash(). The interrupted call may still take effect, fully or partly.
  void halt_at(std::uint64_t nth);
  /// Like halt_at(), but cuts the power earlier at a write that a crash can tear, because it has
  /// data after its first sector.
  void tear_write_within(std::uint64_t calls);
  bool halted() const;
  /// Simulates a power loss and reboot. A random subset of the unsynced 512-byte sectors and
  /// directory changes survives. Clears handles, locks and injected faults.
  void crash(Random& random);
  /// Returns a copy of the disk, including unsynced state, so that a test can crash it repeatedly.
  MemoryDisk disk() const;
  void put_back(const MemoryDisk& disk);
  /// Simulates SIGKILL: clears handles and locks, and keeps all written data without syncing it.
  void kill_process();

  // ---- single faults

  /// Makes the nth call from now fail with `code` and have no effect.
  void fail_call(std::uint64_t nth, Code code);
  /// Fails the next `times` calls of the given kinds on paths that contain `part`.
  void fail_path(std::string part, unsigned calls, Code code, std::uint64_t times = ~0ull);
  void clear_faults();
  /// Marks the 4096-byte block at `offset` as bad for `times` accesses. Reads fail with CORRUPTION
  /// and partial writes with IO_ERROR. Overwriting the entire block repairs it. The fault survives
  /// renames and crashes.
  void mark_bad_block(const std::string& path, std::uint64_t offset, std::uint64_t times = ~0ull);
  /// Limits the total size of all files. A write over the limit stores as much as fits and returns
  /// NO_SPACE.
  void set_capacity(std::uint64_t bytes);
  /// Makes open() return NOT_IMPLEMENTED for the direct I/O modes.
  void refuse_direct_io(bool refuse);

  // ---- inspection and corruption

  std::uint64_t calls() const;
  /// Returns the number of calls of this kind so far, including failed ones.
  std::uint64_t calls(Call kind) const;
  std::uint64_t used_bytes() const;
  /// Returns the paths of all files, sorted.
  std::vector<std::string> paths() const;
  std::string content(const std::string& path) const;
  /// Creates or replaces a file and its parent directories, durably.
  void set_content(const std::string& path, std::string content);
  void flip_bit(const std::string& path, std::uint64_t bit);
  /// Returns a hash of all current paths and file contents.
  std::uint64_t fingerprint() const {
    std::lock_guard lock(mutex_);
    return disk_.fingerprint();
  }
  /// Returns all current files and directories, as if everything had been synced.
  MemoryDisk::Image image() const;
  /// Replaces the disk's contents with `image`. Clears handles and locks but keeps injected faults.
  void restore(const MemoryDisk::Image& image);

 private:
  class OpenFile;
  class Lock;
  struct PathFault {
    std::string part;
    unsigned calls;
    Code code;
    std::uint64_t times;
  };

  /// Called at the start of a file operation. Counts it and returns its injected fault, if any.
  /// Sets `interrupted` if the power fails during the operation. In that case, the caller must
  /// still apply the operation, leave it unsynced and return an error.
  Status enter(Call kind, const std::string& path, bool* interrupted = nullptr);
  Status write_chunks(MemoryDisk::Inode& inode, const std::string& path, std::uint64_t offset,
                      std::span<const std::string_view> chunks);
  static Status error(Code code, const std::string& path, const std::string& action) {
    return Status(code, path + ": " + action).in_file(path, action);
  }
  Status power_off(const std::string& path) const {
    return error(Code::kIoError, path, "the power is off (simulated)");
  }

  mutable std::mutex mutex_;  // tests use the file system from several threads
  MemoryDisk disk_;
  /// Incremented on each simulated crash or disk restore, which invalidates all open file handles.
  std::uint64_t incarnation_ = 1;
  std::set<std::string> locked_;
  std::uint64_t calls_ = 0;
  std::map<Call, std::uint64_t> calls_by_kind_;
  std::uint64_t halt_at_ = 0;
  bool tears_write_ = false;
  bool halted_ = false;
  std::map<std::uint64_t, Code> call_faults_;
  std::vector<PathFault> path_faults_;
  std::uint64_t capacity_ = ~0ull;
  bool refuse_direct_ = false;
};

}  // namespace segue::storage

#include "tests/fakes/faulty_file_system_calls.h"
