#include "tests/simulation/cluster.h"

#include <fmt/core.h>

namespace segue::simulation {

namespace {

/// Returns limits so small that a few seconds of traffic recycle WAL files, write checkpoints and
/// compact segments.
ClusterConfig small_config(World& world) {
  ClusterConfig config;
  config.cluster = "simulation";
  config.shards = Cluster::kShards;
  config.catalog_leader = "n1";
  config.storage.wal_file_bytes = 128 << 10;
  config.storage.wal_reserve_bytes = 128 << 10;
  config.storage.segment_bytes = std::uint64_t{8 << 10} << world.below(3);
  config.storage.checkpoint_wal_bytes = std::uint64_t{256 << 10} << world.below(4);
  config.storage.checkpoint_interval = world.one_in(2) ? 1s : 60s;
  config.storage.free_disk_limit = 16 << 10;
  config.gc.min_messages = 2;
  config.gc.min_bytes = 1 << 10;
  config.timeouts.link_heartbeat = 500ms;
  config.timeouts.reconnect_max = 400ms;
  config.timeouts.request = 3s;
  config.timeouts.shutdown = 2s;
  for (const char* id : {"r1", "r2"}) config.routers.push_back({id, Host::endpoint_of(id), ""});
  return config;
}

}  // namespace

Cluster::Cluster(World& world, Network& network, std::size_t nodes)
    : world_(world), network_(network), config_(small_config(world)) {
  while (nodes_.size() < nodes) configure_node();
  for (SimulatedNode& founder : nodes_) founder.start();
  for (const RouterConfig& entry : config_.routers)
    routers_.emplace_back(world, network, config_, entry.id);
}

SimulatedNode& Cluster::configure_node() {
  const std::size_t index = nodes_.size();
  const std::string id = fmt::format("n{}", index + 1);
  // The smaller limit makes queues spill, and shrinks the window of a transfer to one frame.
  const std::uint64_t memory_limit = world_.one_in(3) ? 256 << 10 : 64 << 20;
  config_.nodes.push_back({id, Host::endpoint_of(id), "", "/" + id, memory_limit});
  return nodes_.emplace_back(world_, network_, config_, id, [this, index] {
    ++steps_;
    check_owners(nodes_[index]);
  });
}

SimulatedNode& Cluster::start_node() {
  SimulatedNode& added = configure_node();
  added.start();
  return added;
}

void Cluster::check_owners(const SimulatedNode& changed) {
  for (std::uint16_t shard = 0; shard < kShards; ++shard) {
    if (!changed.serves(ShardId(shard))) continue;
    for (const SimulatedNode& other : nodes_) {
      if (&other == &changed || !other.serves(ShardId(shard))) continue;
      world_.fail(
          fmt::format("two owners: {} and {} serve shard {}", changed.id(), other.id(), shard));
    }
  }
}

SimulatedNode* Cluster::owner(ShardId shard) {
  for (SimulatedNode& candidate : nodes_) {
    if (candidate.serves(shard)) return &candidate;
  }
  return nullptr;
}

bool Cluster::is_settled() {
  for (std::uint16_t shard = 0; shard < kShards; ++shard) {
    const SimulatedNode* serving = owner(ShardId(shard));
    if (serving == nullptr) return false;
    for (const SimulatedNode& other : nodes_) {
      if (&other != serving && other.stores(ShardId(shard))) return false;
    }
  }
  return true;
}

}  // namespace segue::simulation
