#include "tests/simulation/cluster.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/catalog/replica_sets.h"
#include "tests/simulation/flood.h"

namespace segue::simulation {

namespace {

/// Returns limits so small that a few seconds of traffic recycle WAL files, write checkpoints and
/// compact segments.
ClusterConfig small_config(World& world, const Layout& layout) {
  ClusterConfig config;
  config.cluster = "simulation";
  config.shards = Cluster::kShards;
  config.catalog_leader = "n1";
  config.storage.wal_file_bytes = 128 << 10;
  config.storage.wal_reserve_bytes = 128 << 10;
  config.storage.segment_bytes = std::uint64_t{8 << 10} << world.below(3);
  config.storage.checkpoint_wal_bytes = std::uint64_t{256 << 10} << world.below(4);
  if (layout.checkpoint_wal_bytes > 0)
    config.storage.checkpoint_wal_bytes = layout.checkpoint_wal_bytes;
  config.storage.checkpoint_interval = world.one_in(2) ? 1s : 60s;
  config.storage.free_disk_limit = layout.free_disk_limit;
  config.gc.min_messages = 2;
  config.gc.min_bytes = 1 << 10;
  config.timeouts.link_heartbeat = 500ms;
  config.timeouts.reconnect_max = 400ms;
  config.timeouts.request = 3s;
  config.timeouts.shutdown = 2s;
  config.timeouts.claim_grace = layout.claim_grace;
  for (const char* id : {"r1", "r2"}) config.routers.push_back({id, Host::endpoint_of(id), ""});
  if (layout.balances)
    config.moves.automatic = fmt::format("{}s", Cluster::kBalancingPeriod.count());
  if (layout.adjust_config) layout.adjust_config(config);
  return config;
}

}  // namespace

Layout Layout::random_replicated(std::uint64_t seed) {
  SeededRandom random(~seed);
  const auto one_in = [&](std::uint64_t count) { return random.below(count) == 0; };
  Layout layout{.nodes = 3 + random.below(3), .factor = one_in(6) ? 2u : 3u};
  if (one_in(layout.factor == 2 ? 2 : 8)) layout.min_in_sync = 1;
  layout.converts = one_in(4);
  layout.zones = one_in(4);
  if (one_in(2)) layout.failure_timeout = 750ms;
  if (one_in(3)) layout.replace_after = 3s;
  // With little memory, even a short absence needs the WAL. A small budget then often runs out.
  if (one_in(3)) layout.memory_limit = 256 << 10;
  if (one_in(2)) layout.held_wal_bytes = random.below(4) * (128 << 10);
  if (one_in(6)) {
    layout.floods = true;
    layout.free_disk_limit = Flood::kFreeDiskLimit;
    layout.checkpoint_wal_bytes = Flood::kCheckpointWalBytes;
  }
  if (one_in(3)) layout.claim_grace = 1s;
  layout.balances = one_in(2);
  return layout;
}

Cluster::Cluster(World& world, Network& network, const Layout& layout)
    : world_(world), network_(network), layout_(layout), config_(small_config(world, layout)) {
  if (layout.factor > 0 && !layout.converts) configure_replication();
  while (nodes_.size() < layout.nodes) configure_node();
  for (SimulatedNode& founder : nodes_) founder.start();
  for (const RouterConfig& entry : config_.routers)
    routers_.emplace_back(world, network, config_, entry.id);
}

void Cluster::configure_replication() {
  ReplicationConfig& settings = config_.replication;
  settings.factor = layout_.factor;
  settings.min_in_sync = layout_.min_in_sync;
  settings.failure_timeout = layout_.failure_timeout;
  settings.replace_after = layout_.replace_after;
  settings.held_wal_bytes = layout_.held_wal_bytes;
  settings.etcd.endpoints = {"http://etcd:1"};
}

void Cluster::stop_balancing() {
  config_.moves.automatic = "off";
  for (SimulatedNode& member : nodes_) member.reload();
  for (SimulatedRouter& router : routers_) router.reload();
}

SimulatedNode& Cluster::configure_node() {
  const std::size_t index = nodes_.size();
  const std::string id = fmt::format("n{}", index + 1);
  // The smaller limit makes queues spill, and shrinks the window of a transfer to one frame.
  std::uint64_t memory_limit = world_.one_in(layout_.factor > 0 ? 6 : 3) ? 256 << 10 : 64 << 20;
  if (layout_.memory_limit > 0) memory_limit = layout_.memory_limit;
  config_.nodes.push_back({id, Host::endpoint_of(id), "", "/" + id, memory_limit});
  if (layout_.zones) config_.nodes.back().zone = std::to_string(index % 3);
  return nodes_.emplace_back(world_, network_, etcd_, config_, id,
                             [this, index] { on_step(nodes_[index]); });
}

SimulatedNode& Cluster::start_node() {
  SimulatedNode& added = configure_node();
  added.start();
  return added;
}

void Cluster::on_step(SimulatedNode& stepped) {
  ++steps_;
  if (stepped.is_up() && stepped.process().catalog().state().shard_count() > shard_count_) {
    shard_count_ = static_cast<std::uint16_t>(stepped.process().catalog().state().shard_count());
  }
  for (std::uint16_t shard = 0; shard < shard_count_; ++shard) {
    check_owner(stepped, ShardId(shard));
    check_log(stepped, ShardId(shard));
  }
  if (stepped.has_lost_data() && has_recovered(stepped)) stepped.forget_lost_data();
  if (layout_.factor > 0 && !world_.happened("replicated") && is_redundant())
    world_.record("replicated");
}

void Cluster::check_owner(const SimulatedNode& stepped, ShardId shard) {
  ShardHistory& history = history_[shard.value];
  if (!stepped.serves(shard)) return static_cast<void>(history.serving.erase(stepped.id()));
  const bool continues = !history.serving.insert(stepped.id()).second;
  const SimulatedNode* other = std::exchange(history.last_owner, &stepped);
  if (other == nullptr || other == &stepped) return;
  // A replaced leader learns that its lease has expired only in its next iteration.
  const bool leased = etcd_.record(shard).version() > 0;
  if (continues || (!leased && other->serves(shard))) {
    world_.fail(fmt::format("two owners: {} and {} serve shard {}", stepped.id(), other->id(),
                            shard.value));
  }
}

void Cluster::check_log(const SimulatedNode& stepped, ShardId shard) {
  const v1::ReplicaSet& record = etcd_.record(shard);
  const node::ReplicaLog* log = stepped.log(shard);
  if (record.version() == 0 || log == nullptr) return;
  ShardHistory& history = history_[shard.value];
  const bool member = is_in_sync(record, stepped.id()) && !stepped.has_lost_data() &&
                      find_replica(record, stepped.id())->copy() == stepped.copy_id(shard);
  const bool leads = log->leading_epoch() == record.epoch();
  // A forked record misstates the roles, which is a known limit of restoring etcd from a snapshot.
  if ((member || leads) && log->synced() < history.committed && !etcd_.is_forked(shard)) {
    world_.fail(fmt::format("{} lacks a committed entry: {} has synced {} of {} in shard {}",
                            leads ? "leader" : "in-sync replica", stepped.id(), log->synced(),
                            history.committed, shard.value));
  }
  const node::LogPosition applied = log->position(log->applied());
  history.committed = std::max(history.committed, applied.index);
  if (history.epochs.try_emplace(applied.index, applied.epoch).first->second != applied.epoch) {
    world_.fail(fmt::format("logs diverge: {} applied another entry {} in shard {}", stepped.id(),
                            applied.index, shard.value));
  }
}

bool Cluster::has_recovered(const SimulatedNode& replica) {
  for (std::uint16_t number = 0; number < shard_count_; ++number) {
    const ShardId shard(number);
    const v1::ReplicaSet& record = etcd_.record(shard);
    // A swap that is on its way may still add a learner to the in-sync set.
    if (find_replica(record, replica.id()) == nullptr) continue;
    const node::ReplicaLog* log = replica.log(shard);
    if (log == nullptr || find_replica(record, replica.id())->copy() != replica.copy_id(shard) ||
        log->applied() < history_[number].committed || owner(shard) == nullptr)
      return false;
    // The leader may still commit the entries that the replica acknowledged before the loss.
    const v1::ReplicaReport leader = owner(shard)->report(shard);
    for (const v1::ReplicaReport::Follower& follower : leader.followers()) {
      if (follower.node() == replica.id() &&
          log->synced() < leader.last_index() - follower.lag_entries())
        return false;
    }
  }
  return true;
}

bool Cluster::is_redundant() {
  for (std::uint16_t shard = 0; shard < shard_count_; ++shard) {
    if (count_in_sync(etcd_.record(ShardId(shard))) < 2) return false;
  }
  return true;
}

bool Cluster::may_lose_a_disk() {
  // Damage can stay hidden, so there is no telling when it has been healed. A record that etcd has
  // lost may exist on only one disk.
  return layout_.min_in_sync > 1 && is_redundant() && !world_.happened("file_damaged") &&
         !etcd_.lacks_records() && std::ranges::none_of(nodes_, &SimulatedNode::has_lost_data);
}

SimulatedNode* Cluster::owner(ShardId shard) {
  const SimulatedNode* last = history_[shard.value].last_owner;
  return last != nullptr && last->serves(shard) ? &node(last->id()) : nullptr;
}

bool Cluster::is_settled() {
  for (std::uint16_t number = 0; number < shard_count_; ++number) {
    const ShardId shard(number);
    const SimulatedNode* serving = owner(shard);
    const v1::ReplicaSet& record = etcd_.record(shard);
    const bool replicated = config_.replication.enabled();
    if (serving == nullptr || (replicated && count_in_sync(record) != layout_.factor)) return false;
    for (const SimulatedNode& other : nodes_) {
      const bool member = replicated ? is_in_sync(record, other.id()) : &other == serving;
      // An unreplicated shard has no files before its first write, and an added one may get none.
      const bool is_unused = !replicated && member && number >= kShards;
      if ((other.stores(shard) != member && !is_unused) || (member && other.has_lost_data()))
        return false;
    }
  }
  return true;
}

bool Cluster::logs_are_equal() {
  for (std::uint16_t shard = 0; shard < shard_count_; ++shard) {
    std::set<std::pair<std::uint64_t, std::uint64_t>> ends;
    for (const v1::ReplicaSet::Replica& replica : etcd_.record(ShardId(shard)).replicas()) {
      const v1::ReplicaReport report = node(replica.node()).report(ShardId(shard));
      ends.emplace(report.last_epoch(), report.last_index());
    }
    if (ends.size() != 1) return false;
  }
  return true;
}

}  // namespace segue::simulation
