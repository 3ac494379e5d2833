#include "node/cluster/replication/catalog_mirror.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "common/catalog/replica_sets.h"

namespace segue::node {
namespace {

v1::ShardPlacement& change_placement(const v1::ShardPlacement& current,
                                     std::vector<v1::CatalogChange>& changes) {
  v1::ShardPlacement& changed = *changes.emplace_back().mutable_shard_assigned();
  changed = current;
  changed.set_version(current.version() + 1);
  return changed;
}

bool is_ready(const ReplicationContext& context, const std::string& node) {
  if (node == context.self()) return true;
  const ReplicaLink* link = context.link(node);
  if (link == nullptr || !link->state().replicates()) return false;
  // Wait until the node has created the files of newly added shards. Otherwise, the conversion
  // would treat those shards as lost.
  const std::uint32_t known = link->state().known_shards();
  return known == 0 || known >= context.catalog.state().shard_count();
}

/// Returns true if replication is configured, but the catalog still lists single copies.
bool awaits_conversion(const ReplicationContext& context) {
  return context.config.factor > 1 && !is_replicated(context.placement(kCatalogShard));
}

std::optional<std::string> find_unready_member(const ReplicationContext& context) {
  for (const auto& [id, endpoint] : context.catalog.members()) {
    if (!is_ready(context, id)) return id;
  }
  return std::nullopt;
}

// Returns true if every node is ready and no shard is moving. A node without the replication
// settings could not act as a follower. A move that began before the conversion could not finish.
bool can_convert(const ReplicationContext& context, const CatalogState& catalog) {
  // Shards are being added. The nodes cannot create their files until that change commits.
  if (catalog.shard_count() != context.catalog.state().shard_count()) return false;
  return awaits_conversion(context) && !find_unready_member(context) &&
         std::ranges::none_of(catalog.placements(), [](const v1::ShardPlacement& placement) {
           return placement.has_move() || !placement.previous_node().empty();
         });
}

/// Returns the placement mode with which replication starts, or nullopt if it cannot start yet.
std::optional<v1::ShardPlacement::Mode> mode_to_start(const ReplicationContext& context,
                                                      const CatalogState& catalog) {
  const v1::ShardPlacement& catalog_shard = catalog.placement(kCatalogShard);
  if (catalog_shard.mode() == v1::ShardPlacement::MODE_NEW) {
    if (is_ready(context, catalog_shard.node())) return v1::ShardPlacement::MODE_REPLICATED;
  } else if (can_convert(context, catalog)) {
    return v1::ShardPlacement::MODE_CONVERTED;
  }
  return std::nullopt;
}

void start_replication(const ReplicationContext& context, CatalogLeader& leader) {
  const CatalogState& catalog = leader.proposed_state();
  const auto mode = mode_to_start(context, catalog);
  if (!mode) return;
  std::vector<v1::CatalogChange> changes;
  for (const v1::ShardPlacement& placement : catalog.placements()) {
    v1::ShardPlacement& changed = change_placement(placement, changes);
    changed.set_mode(*mode);
    changed.set_home(placement.node());
  }
  leader.hand_over(std::string(catalog.placement(kCatalogShard).node()), std::move(changes));
  if (!leader.has_resigned()) return;
  context.node.log.info("replication_started", {{"factor", context.config.factor}});
}

void copy_records(const ReplicationContext& context, CatalogLeader& leader) {
  std::vector<v1::CatalogChange> changes;
  for (const v1::ShardPlacement& placement : leader.proposed_state().placements()) {
    const v1::ReplicaSet* record = context.records.find(placed_shard(placement));
    if (record == nullptr || record->version() < placement.replica_set().version()) continue;
    const auto replicas = static_cast<std::uint32_t>(record->replicas_size());
    // A shard with substitutes has more replicas than its factor. Its move therefore also ends once
    // the source node has no replica.
    const bool has_left = replicas <= record->factor() || !find_replica(*record, placement.home());
    const bool moved = record->leader() == placement.move().target() && has_left;
    if (!moved && record->version() == placement.replica_set().version()) continue;
    v1::ShardPlacement& changed = change_placement(placement, changes);
    changed.set_node(record->leader());
    changed.set_epoch(record->epoch());
    *changed.mutable_replica_set() = *record;
    if (!moved) continue;
    changed.set_home(record->leader());
    finish_move(changed);
  }
  leader.record(std::move(changes));
}

}  // namespace

std::string conversion_problem(const ReplicationContext& context) {
  if (!awaits_conversion(context) || context.catalog.position().is_empty()) return {};
  if (const std::optional<std::string> id = find_unready_member(context)) {
    return fmt::format(
        "replication has not started: node {} must run with the replication settings, and reach "
        "etcd",
        *id);
  }
  return "replication has not started yet; it waits for shard moves to end";
}

void update_catalog(ReplicationContext& context, bool ready) {
  CatalogLeadership* leadership = context.catalog.leadership();
  if (leadership == nullptr || !context.catalog.is_current() ||
      leadership->defers_feed(context.now()) || context.catalog.state().members().empty()) {
    return;
  }
  if (is_replicated(context.placement(kCatalogShard))) {
    copy_records(context, leadership->leader());
  } else if (ready && !leadership->has_pending_work()) {
    start_replication(context, leadership->leader());
  }
}

}  // namespace segue::node
