#pragma once

#include <string>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/ids.h"
#include "common/base/status.h"

namespace segue::node {

/// A command to append to a shard's log.
struct Proposal {
  std::string command;              // a serialized v1::ShardCommand or v1::CatalogEntry
  std::vector<SharedBytes> bodies;  // message bodies, if the command is an enqueue
  bool sync = true;                 // true: commit after fsync; false: commit once written
  /// If true, the command may use the WAL's reserved space. The reserve lets acks be logged even
  /// when the disk is full.
  bool uses_reserve = false;
};

/// The log of one shard. The leader proposes commands. Committed commands are applied in order on
/// every replica, and only then confirmed. Reactor thread only.
class CommandLog {
 public:
  virtual ~CommandLog() = default;
  /// Appends a command and returns its index. The proposer's on_committed() is called later.
  /// On failure (NO_SPACE, STALE_EPOCH) nothing is logged.
  virtual Result<LogIndex> propose(Proposal proposal) = 0;
  virtual Epoch epoch() const = 0;
  virtual LogIndex last_index() const = 0;
};

}  // namespace segue::node
