#pragma once

#include <string>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/ids.h"

namespace segue::storage {

/// One command in a shard's log, written to the WAL as one record.
struct LogRecord {
  ShardId shard;
  Epoch epoch{1};
  LogIndex index;                   // one more than the shard's previous record
  std::string command;              // opaque to the storage layer
  std::vector<SharedBytes> bodies;  // written after the command, back to back
  bool sync = true;                 // if false, the record commits once written, before the sync
  bool uses_reserve = false;        // may use the WAL space kept for acks on a full disk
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

}  // namespace segue::storage
