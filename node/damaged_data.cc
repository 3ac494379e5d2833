#include "node/damaged_data.h"

#include <fmt/core.h>

#include <thread>

#include "common/catalog/replica_sets.h"
#include "node/etcd/etcd_client.h"
#include "storage/directory/damaged_directory.h"
#include "storage/directory/data_directory.h"

namespace segue::node {
namespace {

// In units of replication.failure_timeout, which makes 30 s by default.
constexpr int kReplacementTimeouts = 20;

/// Succeeds if the other nodes have every committed entry, and will not count on `node` for any.
Status check_replaced(const StoredRecords& records, std::uint32_t shards, const std::string& node) {
  for (std::uint32_t shard = 0; shard < shards; ++shard) {
    const auto stored = records.find(ShardId(static_cast<std::uint16_t>(shard)));
    v1::ReplicaSet record;
    if (stored == records.end() || !record.ParseFromString(stored->second) ||
        count_in_sync(record) == 0) {
      return Status(Code::kNotFound, fmt::format("etcd has no record of shard {}", shard));
    }
    if (is_in_sync(record, node)) {
      return Status(Code::kPreconditionFailed,
                    fmt::format("this node is still in the in-sync set of shard {}", shard));
    }
  }
  return {};
}

Status wait_until_replaced(const ClusterConfig& config, const std::string& node,
                           const Clock& clock) {
  EtcdClient etcd(config.replication.etcd, config.cluster);
  const Duration timeout = config.replication.failure_timeout;
  const TimePoint deadline = clock.now() + kReplacementTimeouts * timeout;
  for (;;) {
    const Result<StoredRecords> records = etcd.exchange({});
    Status replaced = records ? check_replaced(*records, config.shards, node) : records.status();
    if (replaced || (records && records->empty()) || clock.now() >= deadline) return replaced;
    std::this_thread::sleep_for(timeout / 10);
  }
}

}  // namespace

bool discard_damaged_data(const ClusterConfig& config, const NodeConfig& node,
                          const std::string& reason, storage::FileSystem& files, const Clock& clock,
                          Logger& log) {
  if (!config.replication.enabled()) return false;
  log.warn("data_damaged", {{"reason", reason},
                            {"effect", "waiting until no shard depends on this node's copies"}});
  log.flush();
  Status status = wait_until_replaced(config, node.id, clock);
  if (status) status = storage::set_data_aside(files, node.data_dir);
  if (!status) {
    log.warn("data_not_set_aside", {{"reason", status}});
    return false;
  }
  log.error("data_set_aside",
            {{"path", node.data_dir + "/" + storage::kDamagedDirectoryName},
             {"effect", "the node starts empty, and rebuilds its replicas from the other nodes"},
             {"advice", "check the disk, and delete this directory once all shards are in sync"}});
  return true;
}

}  // namespace segue::node
