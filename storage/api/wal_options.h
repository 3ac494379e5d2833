#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>

#include "common/base/clock.h"
#include "common/base/random.h"
#include "common/base/status.h"

namespace segue::storage {

class DiskBudget;
struct WalFileUse;

struct WalOptions {
  std::string directory;        // holds the .wal files; created if missing
  std::uint64_t node_hash = 0;  // marks the WAL files as this node's; see wal_node_hash()
  std::uint64_t file_bytes = 64ull << 20;  // size of a WAL file; rounded up to whole 4 KiB blocks
  std::uint64_t reserve_bytes = 64ull << 20;  // space kept for acks on a full disk
  /// If false, no reserve is kept, and the files grow and shrink with the load. See
  /// WalWriter::set_reserving().
  bool reserving = true;
  std::uint64_t small_file_bytes = 4ull << 20;  // size of a file under light load, in whole blocks
  /// The largest group commit that the calling thread writes itself when the WAL is idle. This
  /// avoids a handoff to the WAL thread. 0 disables the optimization.
  std::size_t inline_bytes = 64u << 10;
  std::uint32_t spare_files = 2;  // obsolete WAL files kept for later reuse
  /// How long records without LogRecord::sync may remain unsynced.
  std::chrono::milliseconds sync_interval{1000};
  bool direct_io = true;  // use O_DIRECT where it is supported
  /// Called on the WAL thread when poll() has results. Must not block.
  std::function<void()> wakeup;
  /// Called on the writing thread when a write or sync fails. The default prints the error and
  /// exits with code 71. If the handler returns, the writer writes nothing further.
  std::function<void(const Status&)> fatal;
  /// If set, called on the writing thread with the duration of each sync. Must not block.
  std::function<void(Duration)> synced = {};
  /// If set, learns how long clients wait for the log. Must outlive the writer.
  DiskBudget* budget = nullptr;
  /// Called on any thread after an old WAL file that was kept for reuse is deleted because of bad
  /// sectors. The status names the file and offset.
  std::function<void(const Status&)> spare_dropped;
  /// If set, called on the reactor thread for each file that is no longer needed. If it returns
  /// true, the file is held instead of recycled, until WalWriter::release_held().
  std::function<bool(const WalFileUse&)> holds = {};
  /// If set, the writer has no thread, which makes it deterministic. flush() and poll() write the
  /// waiting records whenever this returns true. They cannot wait for space, so a log that
  /// overflows its reserve on a full disk calls `fatal`.
  std::function<bool()> may_write = {};
  const Clock* clock = nullptr;  // defaults to the system clock; must outlive the writer
  /// Generates each file's checksum salt. Used by one thread at a time. Defaults to the system's
  /// generator.
  Random* random = nullptr;
};

}  // namespace segue::storage
