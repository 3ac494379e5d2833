#pragma once

#include <chrono>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/certificates/certificate_expiry.h"

namespace segue::node {

/// The range of the timeout for one request to etcd. etcd itself gives up after 7 s by default.
inline constexpr Duration kMinStoreTimeout = std::chrono::milliseconds(500);
inline constexpr Duration kMaxStoreTimeout = std::chrono::seconds(8);

/// A compare-and-swap: replaces a shard's record with `value` if it still equals `expected`.
struct RecordSwap {
  ShardId shard;
  std::string expected;  // empty if the record must not exist
  std::string value;
};

/// The serialized records of all shards that have one.
using StoredRecords = std::map<ShardId, std::string>;

/// The problems of a store that do not keep it from working yet.
struct StoreHealth {
  Validity certificate;  // this node's
  /// The URLs of the members that have failed every check for a minute.
  std::vector<std::string> unhealthy_members;
};

/// A linearizable store with one opaque record per shard: etcd, or a fake in tests. Reactor thread
/// only. No call blocks.
class RecordStore {
 public:
  virtual ~RecordStore() = default;

  /// Starts a request that applies each of `swaps` independently, and then reads all records.
  /// `swaps` may be empty. `timeout` applies to each network round trip. Requires that
  /// take_result() has returned the previous result.
  virtual void exchange(std::vector<RecordSwap> swaps, Duration timeout) = 0;
  /// Returns the result, or nullopt while the request is running. The store wakes the event loop
  /// when the result is ready. The returned records show which swaps succeeded. After an error, any
  /// of the swaps may still take effect at any later time.
  virtual std::optional<Result<StoredRecords>> take_result() = 0;
  virtual StoreHealth health() const { return {}; }
};

}  // namespace segue::node
