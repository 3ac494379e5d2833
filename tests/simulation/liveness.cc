#include "tests/simulation/liveness.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/catalog/replica_sets.h"
#include "node/cluster/replication/replicator.h"

namespace segue::simulation {

namespace {

bool can_use_etcd(SimulatedNode& member) {
  const auto statistics = member.process().replicator().statistics();
  return statistics && statistics->etcd_reachable;
}

std::uint64_t catalog_index_of(SimulatedNode& member) {
  return member.process().catalog().position().index.value;
}

}  // namespace

Liveness::Liveness(World& world, Cluster& cluster, const Faults& faults)
    : world_(world), cluster_(cluster), faults_(faults) {
  check();
}

bool Liveness::is_waiting() const {
  return std::ranges::any_of(waiting_since_, [](const auto& since) { return since.has_value(); });
}

void Liveness::check() {
  world_.after(200ms, [this] { check(); });
  for (SimulatedNode& member : cluster_.nodes()) {
    if (member.is_up()) observe(member);
  }
  for (std::uint16_t number = 0; number < cluster_.shard_count(); ++number) {
    const ShardId shard(number);
    std::optional<TimePoint>& since = waiting_since_[number];
    if (cluster_.owner(shard) != nullptr || !must_be_served(shard)) {
      since.reset();
    } else if (!since) {
      since = world_.now();
    } else if (world_.now() - *since > kBound) {
      for (SimulatedNode& member : cluster_.nodes()) member.trace_state();
      world_.fail(fmt::format("no progress: shard {} has enough replicas, but is down", number));
    }
  }
}

/// Notes the copies that have applied a new entry of the current leader as members. They remain
/// complete until their process ends.
void Liveness::observe(SimulatedNode& member) {
  Run& run = runs_[member.id()];
  if (run.number != member.starts()) run = {member.starts()};
  newest_catalog_ = std::max(newest_catalog_, catalog_index_of(member));
  for (std::uint16_t number = 0; number < cluster_.shard_count(); ++number) {
    const ShardId shard(number);
    const v1::ReplicaSet& record = cluster_.etcd().record(shard);
    const node::ReplicaLog* log = member.log(shard);
    if (log == nullptr) continue;
    newest_catalog_ = std::max(newest_catalog_, log->state().catalog_index);
    const std::uint64_t old_end =
        run.first_seen_end.try_emplace(shard, log->last().index).first->second;
    if (is_in_sync(record, member.id()) && !member.has_lost_data() && log->applied() > old_end &&
        log->position(log->applied()).epoch == record.epoch() && can_use_etcd(member)) {
      run.complete_copies.emplace(shard, member.copy_id(shard));
    }
  }
}

bool Liveness::must_be_served(ShardId shard) {
  const v1::ReplicaSet& record = cluster_.etcd().record(shard);
  if (record.version() == 0 || !faults_.have_ended()) return false;
  // Damage can stay hidden, and `segue cluster recover` needs the nodes that are down.
  if (world_.happened("file_damaged") || world_.happened("records_lost")) return false;
  const v1::ReplicaSet::Shutdown& shutdown = record.shutdown();
  std::uint32_t healthy = 0;
  std::uint32_t members = 0;
  bool proven = false;
  SimulatedNode* last_member = nullptr;
  for (const v1::ReplicaSet::Replica& replica : record.replicas()) {
    SimulatedNode& holder = cluster_.node(replica.node());
    if (!holder.is_up()) continue;
    // A shard cannot do without the catalog changes that its log refers to.
    if (shard != kCatalogShard && cluster_.owner(kCatalogShard) == nullptr &&
        catalog_index_of(holder) < newest_catalog_) {
      return false;
    }
    ++healthy;
    const node::ReplicaLog* log = holder.log(shard);
    if (!replica.in_sync() || log == nullptr || holder.copy_id(shard) != replica.copy()) continue;
    ++members;
    last_member = &holder;
    proven |= runs_[holder.id()].complete_copies.contains({shard, replica.copy()}) ||
              (shutdown.epoch() == record.epoch() &&
               log->last() >= node::LogPosition{shutdown.last_epoch(), shutdown.last_index()});
  }
  // Members also prove a copy complete by comparing their logs.
  proven |= members >= std::min(std::max(record.min_in_sync(), 2u), count_in_sync(record));
  return proven && healthy + count_spare_nodes(record, *last_member) >= record.min_in_sync();
}

std::uint32_t Liveness::count_spare_nodes(const v1::ReplicaSet& record, SimulatedNode& member) {
  std::uint32_t spare = 0;
  for (const auto& [id, listed] : member.process().catalog().state().members()) {
    SimulatedNode& other = cluster_.node(id);
    spare += listed.state() == v1::NodeMember::STATE_ACTIVE &&
             find_replica(record, id) == nullptr && other.is_up() && can_use_etcd(other) &&
             catalog_index_of(other) >= newest_catalog_;
  }
  return spare;
}

}  // namespace segue::simulation
