#pragma once

#include <string>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/ids.h"

namespace segue::storage {

/// One command in a shard's log, written to the WAL as one record.
struct LogRecord {
  ShardId shard;
  Epoch epoch{1};
  LogIndex index;                   // position in the shard's log; increases by one per record
  std::string command;              // the serialized command; the storage layer never parses it
  std::vector<SharedBytes> bodies;  // message bodies, written directly after the command
  /// If true, the record commits only after an fsync. If false, it commits as soon as it is
  /// written.
  bool sync = true;
  /// If true, the record may use the WAL's reserved space. That space lets consumers keep
  /// acknowledging messages when the disk is full.
  bool uses_reserve = false;
};

/// A record read back during recovery. `command` and `bodies` are separate allocations, so keeping
/// one does not pin the other.
struct ReplayedRecord {
  ShardId shard;
  Epoch epoch;
  LogIndex index;
  SharedBytes command;
  SharedBytes bodies;
};

/// The commit index of a shard's log.
struct Committed {
  ShardId shard;
  LogIndex up_to;
};

/// The time that the WAL's thread has spent on writing and syncing since the WAL was opened.
struct LogTimings {
  std::uint64_t writes = 0;  // finished group commits and probes
  std::uint64_t bytes = 0;
  Duration total{0};
  Duration unfinished{0};  // the age of the write in progress, which `total` leaves out
};

}  // namespace segue::storage
