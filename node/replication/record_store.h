#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/status.h"

namespace segue::node {

/// Replaces a shard's record if it still has the value `expected`.
struct RecordSwap {
  ShardId shard;
  std::string expected;  // empty if the record must not exist
  std::string value;
};

/// The serialized records of all shards that have one.
using StoredRecords = std::map<ShardId, std::string>;

/// A linearizable store with one opaque record per shard: etcd, or a fake in tests. Reactor thread
/// only. No call blocks.
class RecordStore {
 public:
  virtual ~RecordStore() = default;

  /// Starts to apply each of `swaps` independently, and then to read all records. `swaps` may be
  /// empty. Requires that the result of the previous exchange has been taken.
  virtual void exchange(std::vector<RecordSwap> swaps) = 0;
  /// Returns the result once the exchange has ended, which wakes the event loop. The records show
  /// which swaps succeeded. After an error, any of the swaps may still take effect at any later
  /// time.
  virtual std::optional<Result<StoredRecords>> take_result() = 0;
};

}  // namespace segue::node
