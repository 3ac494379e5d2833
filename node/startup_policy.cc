#include "node/startup_policy.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <string_view>
#include <thread>
#include <utility>

#include "common/catalog/replica_sets.h"
#include "common/text/shell_words.h"
#include "node/catalog/first_start.h"
#include "node/cluster/etcd/etcd_client.h"
#include "storage/catalog/catalog_db.h"
#include "storage/directory/damaged_directory.h"
#include "storage/directory/data_directory.h"

namespace segue::node {
namespace {

// In units of replication.failure_timeout, which makes 30 s by default.
constexpr int kReplacementTimeouts = 20;

constexpr std::string_view kDamageAdvice =
    " lists all damage. Restore the node's data directory from a backup, or fix it with segue "
    "check --repair (add --dry-run to preview); see docs/how-to/check-and-repair.md";

constexpr std::string_view kReplicaDamageAdvice =
    "start the other nodes and etcd, and then this node again. If `segue shard list` shows another "
    "in-sync replica with intact data for every shard, you can also empty this node's data "
    "directory. Otherwise see docs/how-to/check-and-repair.md";

/// Succeeds if the other nodes have every committed entry, and will not count on `node` for any.
Status check_replaced(const StoredRecords& records, std::uint32_t shards, const std::string& node) {
  // The cluster may have gained shards that the configuration does not know of.
  if (!records.empty()) shards = std::max<std::uint32_t>(shards, records.rbegin()->first.value + 1);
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
  for (Duration limit = kMinStoreTimeout;; limit = std::min(2 * limit, kMaxStoreTimeout)) {
    const Result<StoredRecords> records = etcd.exchange({}, limit);
    Status replaced = records ? check_replaced(*records, config.shards, node) : records.status();
    if (replaced || (records && records->empty()) || clock.now() >= deadline) return replaced;
    std::this_thread::sleep_for(timeout / 10);
  }
}

class StandaloneStartup final : public StartupPolicy {
 public:
  explicit StandaloneStartup(const ClusterConfig& config) : config_(config) {}

  bool needs_definitions(const std::string& node) const override {
    return node == config_.catalog_leader;
  }
  bool has_missed_replication(const NodeConfig&, storage::FileSystem&, Logger&,
                              const Pause&) const override {
    return false;
  }
  bool discard_damaged_data(const NodeConfig&, const std::string&, storage::FileSystem&,
                            const Clock&, Logger&) const override {
    return false;
  }
  std::string damage_advice(const NodeConfig& node) const override {
    return "segue check " + shell_path(node.data_dir) + std::string(kDamageAdvice);
  }

 private:
  const ClusterConfig& config_;
};

class ReplicatedStartup final : public StartupPolicy {
 public:
  explicit ReplicatedStartup(const ClusterConfig& config) : config_(config) {}

  bool needs_definitions(const std::string& /*node*/) const override { return true; }

  bool has_missed_replication(const NodeConfig& node, storage::FileSystem& files, Logger& log,
                              const Pause& pause) const override {
    const Result<PackedEntries> stored =
        storage::CatalogDb::peek(files, node.data_dir + "/catalog.db");
    if (!stored || has_removed_marker(files, node)) return false;
    CatalogState catalog;
    catalog.reset(*stored, stored->last_index());
    if (is_replicated(catalog.placement(kCatalogShard))) return false;
    const auto is_own = [id = catalog.position().catalog_id](const auto& entry) {
      v1::ReplicaSet record;
      return id == 0 || (record.ParseFromString(entry.second) && record.history() == id);
    };
    EtcdClient etcd(config_.replication.etcd, config_.cluster);
    Duration timeout = kMinStoreTimeout;
    for (Status reported;; timeout = std::min(2 * timeout, kMaxStoreTimeout)) {
      const Result<StoredRecords> records = etcd.exchange({}, timeout);
      if (records) return std::ranges::any_of(*records, is_own);
      if (std::exchange(reported, records.status()) != records.status()) {
        log.warn("etcd_unreachable", {{"reason", reported}});
        log.flush();
      }
      pause(reported, std::chrono::milliseconds(100));
    }
  }

  bool discard_damaged_data(const NodeConfig& node, const std::string& reason,
                            storage::FileSystem& files, const Clock& clock,
                            Logger& log) const override {
    log.warn("data_damaged", {{"reason", reason},
                              {"effect", "waiting until no shard depends on this node's copies"}});
    log.flush();
    Status status = wait_until_replaced(config_, node.id, clock);
    if (status) status = storage::set_data_aside(files, node.data_dir);
    if (!status) {
      log.warn("data_not_set_aside", {{"reason", status}});
      return false;
    }
    log.error(
        "data_set_aside",
        {{"path", node.data_dir + "/" + storage::kDamagedDirectoryName},
         {"effect", "the node starts empty, and rebuilds its replicas from the other nodes"},
         {"advice", "check the disk, and delete this directory once all shards are in sync"}});
    return true;
  }

  std::string damage_advice(const NodeConfig& /*node*/) const override {
    return std::string(kReplicaDamageAdvice);
  }

 private:
  const ClusterConfig& config_;
};

}  // namespace

std::unique_ptr<StartupPolicy> StartupPolicy::create(const ClusterConfig& config) {
  if (config.replication.enabled()) return std::make_unique<ReplicatedStartup>(config);
  return std::make_unique<StandaloneStartup>(config);
}

}  // namespace segue::node
