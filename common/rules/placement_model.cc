#include "common/rules/placement_model.h"

#include <algorithm>
#include <ranges>
#include <utility>

#include "common/base/check.h"
#include "common/catalog/replica_sets.h"

namespace segue {
namespace {

std::vector<std::string> node_ids(const MemberMap& members,
                                  const std::vector<v1::ShardPlacement>& placements) {
  std::set<std::string> ids;
  for (const auto& [id, member] : members) {
    if (member.state() != v1::NodeMember::STATE_REMOVED) ids.insert(id);
  }
  for (const v1::ShardPlacement& record : placements) {
    ids.insert(home_node(record));
    if (record.has_move()) ids.insert(record.move().target());
    for (const auto& replica : record.replica_set().replicas()) ids.insert(replica.node());
  }
  return {ids.begin(), ids.end()};
}

bool is_active(const MemberMap& members, const std::string& id) {
  const auto found = members.find(id);
  return found != members.end() && found->second.state() == v1::NodeMember::STATE_ACTIVE;
}

}  // namespace

PlacementModel::PlacementModel(const CatalogState& state, const MemberMap& members,
                               const std::vector<v1::ShardPlacement>& placements,
                               const v1::ChangeClusterOp& operation, const RefusingNodes& refusing,
                               ShardLoads::Span span)
    : ids_(node_ids(members, placements)), loads_(operation, ids_, placements.size(), span) {
  for (const std::string& id : ids_) {
    const auto report = operation.reports().find(id);
    const bool has_report = report != operation.reports().end();
    const bool is_added = std::ranges::contains(operation.change().add(), id, &v1::NodeMember::id);
    Node node{.id = id,
              .zone = has_report ? report->second.zone() : "",
              .receives = is_active(members, id) && (has_report || is_added),
              .is_avoided = refusing.contains(id),
              .load = loads_.idle(nodes_.size())};
    node.awaits_shards = node.receives && (members.at(id).awaits_shards() ||
                                           !std::ranges::contains(placements, id, home_node));
    if (node.receives) receivers_.push_back(nodes_.size());
    nodes_.push_back(std::move(node));
  }
  for (const v1::ShardPlacement& record : placements) add_shard(record, members);
  for (const ShardId shard : state.exclusive_queue_shards())
    shards_[shard.value].holds_exclusive_queues = true;
  add_space(operation);
  for (std::uint32_t shard = 0; shard < shards_.size(); ++shard) account(shard, /*adds=*/true);
}

void PlacementModel::add_shard(const v1::ShardPlacement& record, const MemberMap& members) {
  const NodeNumber home = number_of(home_node(record));
  Shard shard{.source = home,
              .destination = record.has_move() ? number_of(record.move().target()) : home,
              .copies = {home},
              .is_pinned = record.pinned(),
              .holds_catalog = is_replicated(record) && placed_shard(record) == kCatalogShard,
              .move_queued_ms = record.move_queued_ms(),
              .was_moved_automatically = !record.move_reason().empty()};
  // A replica beyond the factor that is not in sync is still being copied, and may be given up.
  const v1::ReplicaSet& set = record.replica_set();
  const bool has_spare = std::cmp_greater(set.replicas_size(), set.factor());
  for (const v1::ReplicaSet::Replica& replica : set.replicas()) {
    if (replica.node() != home_node(record) && (replica.in_sync() || !has_spare))
      shard.copies.push_back(number_of(replica.node()));
  }
  shard.has_settled_replicas =
      shard.copies.size() == set.factor() &&
      std::ranges::all_of(shard.copies, [&](auto node) { return is_active(members, ids_[node]); });
  shards_.push_back(std::move(shard));
}

void PlacementModel::add_space(const v1::ChangeClusterOp& operation) {
  // Both nodes may report a shard that has just moved.
  for (const auto& [id, reports] : operation.reports()) {
    for (const v1::ShardReport& report : reports.shards()) {
      if (report.shard() >= shards_.size()) continue;
      shards_[report.shard()].bytes = std::max(shards_[report.shard()].bytes, report.bytes());
    }
  }
  for (const Shard& shard : shards_) {
    for (const NodeNumber node : shard.copies) nodes_[node].capacity += shard.bytes;
  }
  std::uint64_t largest = 0;
  for (Node& node : nodes_) {
    const auto report = operation.reports().find(node.id);
    if (report == operation.reports().end()) continue;
    node.available_bytes = report->second.available_bytes();
    node.capacity += std::min(node.available_bytes, UINT64_MAX - node.capacity);
    largest = std::max(largest, node.capacity);
  }
  // A new node cannot report yet. It checks its own space when a move starts.
  for (const NodeNumber node : receivers_) {
    if (operation.reports().contains(ids_[node])) continue;
    nodes_[node].available_bytes = UINT64_MAX;
    nodes_[node].capacity = largest;
  }
}

PlacementModel::NodeNumber PlacementModel::number_of(const std::string& id) const {
  const auto found = std::ranges::lower_bound(ids_, id);
  SEGUE_CHECK(found != ids_.end() && *found == id);
  return static_cast<NodeNumber>(found - ids_.begin());
}

double PlacementModel::mean_load() const {
  double mean = 0;
  for (const NodeNumber node : receivers_)
    mean += nodes_[node].load / static_cast<double>(receivers_.size());
  return mean;
}

std::uint64_t PlacementModel::room_on(NodeNumber node) const {
  const Node& planned = nodes_[node];
  return planned.available_bytes - std::min(planned.available_bytes, planned.incoming_bytes);
}

bool PlacementModel::has_copy(std::uint32_t shard, NodeNumber node) const {
  return std::ranges::contains(shards_[shard].copies, node);
}

bool PlacementModel::fits(std::uint32_t shard, NodeNumber node) const {
  return has_copy(shard, node) || node == shards_[shard].destination ||
         shards_[shard].bytes < room_on(node);
}

std::optional<PlacementModel::NodeNumber> PlacementModel::replaced_by(std::uint32_t shard,
                                                                      NodeNumber target) const {
  if (has_copy(shard, target)) return std::nullopt;
  const Shard& moved = shards_[shard];
  const auto shares_zone = [this](NodeNumber one, NodeNumber other) {
    return one != other && !nodes_[one].zone.empty() && nodes_[one].zone == nodes_[other].zone;
  };
  const auto neighbors_of = [&](NodeNumber node) {
    return std::ranges::count_if(moved.copies, [&](auto copy) { return shares_zone(copy, node); });
  };
  // The source keeps a replica if the shard would otherwise be spread less evenly over the zones.
  if (shares_zone(moved.source, target) || neighbors_of(target) <= neighbors_of(moved.source))
    return moved.source;
  return *std::ranges::find_if(moved.copies, [&](auto copy) { return shares_zone(copy, target); });
}

std::vector<PlacementModel::NodeNumber> PlacementModel::planned_copies(std::uint32_t shard) const {
  const Shard& planned = shards_[shard];
  std::vector<NodeNumber> copies = planned.copies;
  if (const auto replaced = replaced_by(shard, planned.destination))
    std::ranges::replace(copies, *replaced, planned.destination);
  return copies;
}

PlacementModel::Effect PlacementModel::effect_of(std::uint32_t shard, NodeNumber target) const {
  const NodeNumber source = shards_[shard].source;
  Effect effect{.source_load = nodes_[source].load - loads_.as_leader(shard, source),
                .target_load = nodes_[target].load + loads_.as_leader(shard, target),
                .replaced = replaced_by(shard, target)};
  if (effect.replaced != source)
    effect.source_load += loads_.as_follower(shard, source, /*has_copy=*/true);
  if (!effect.replaced) effect.target_load -= loads_.as_follower(shard, target, /*has_copy=*/true);
  return effect;
}

void PlacementModel::assign(std::uint32_t shard, NodeNumber node) {
  account(shard, /*adds=*/false);
  shards_[shard].destination = node;
  account(shard, /*adds=*/true);
}

void PlacementModel::account(std::uint32_t shard, bool adds) {
  const Shard& planned = shards_[shard];
  const auto change = [adds](auto& sum, auto part) { sum = adds ? sum + part : sum - part; };
  for (const NodeNumber number : planned_copies(shard)) {
    Node& node = nodes_[number];
    const bool is_there = has_copy(shard, number);
    change(node.load, number == planned.destination ? loads_.as_leader(shard, number)
                                                    : loads_.as_follower(shard, number, is_there));
    change(node.bytes, planned.bytes);
    if (!is_there) change(node.incoming_bytes, planned.bytes);
  }
  if (adds) {
    nodes_[planned.destination].shards.insert(shard);
  } else {
    nodes_[planned.destination].shards.erase(shard);
  }
}

}  // namespace segue
