#include "tests/simulation/balancing.h"

#include <fmt/format.h>

#include <algorithm>
#include <vector>

#include "common/catalog/replica_sets.h"
#include "common/rules/member_rules.h"

namespace segue::simulation {

Balancing::Balancing(World& world, Cluster& cluster) : world_(world), cluster_(cluster) {
  change_speeds();
  watch();
}

void Balancing::change_speeds() {
  world_.after(1500ms + world_.up_to(1s), [this] { change_speeds(); });
  // A node keeps its last shard, so only one with several can be relieved.
  std::vector<SimulatedNode*> relievable;
  for (SimulatedNode& member : cluster_.nodes()) {
    member.set_frame_cost(20us + world_.up_to(100us));
    if (!member.is_up()) continue;
    const auto& placements = member.process().catalog().state().placements();
    if (std::ranges::count(placements, member.id(), home_node) > 1) relievable.push_back(&member);
  }
  SimulatedNode& slow =
      relievable.empty() ? world_.pick(cluster_.nodes()) : *world_.pick(relievable);
  slow.set_frame_cost(20ms + world_.up_to(80ms));
  world_.trace(slow.id(), "looks slow");
}

void Balancing::watch() {
  world_.after(5ms, [this] { watch(); });
  for (SimulatedNode& member : cluster_.nodes()) {
    if (!member.is_up()) continue;
    check(member.process().catalog().state());
    count(member.process().catalog().state());
  }
}

void Balancing::check(const CatalogState& catalog) {
  const auto& placements = catalog.placements();
  const auto automatic = std::ranges::find_if(placements, has_automatic_move);
  if (automatic == placements.end()) return;
  const auto fail = [&](const char* problem) {
    world_.fail(fmt::format("wrong automatic move: shard {} {}", automatic->shard(), problem));
  };
  if (std::ranges::count_if(placements, has_automatic_move) > 1) fail("is not the only one");
  if (automatic->pinned()) fail("is pinned");
  // A move whose target has taken over is left to finish, even if a fault then deposes the target.
  if (automatic->node() == automatic->move().target()) return;
  if (is_replicated(*automatic) && world_.happened("fault")) return;
  if (std::ranges::count_if(placements, &v1::ShardPlacement::has_move) > 1)
    fail("moves beside an operator's move");
  for (const auto& [id, member] : catalog.members()) {
    if (member.state() == v1::NodeMember::STATE_DRAINING && !remaining_duty(catalog, id).empty())
      fail("moves during a drain");
  }
}

void Balancing::count(const CatalogState& catalog) {
  for (const v1::ShardPlacement& record : catalog.placements()) {
    const MoveId move(record.shard(), record.move_queued_ms());
    if (!has_automatic_move(record) || !seen_.insert(move).second) continue;
    running_[move] = {record.move().target(), catalog.index().value};
    world_.record("automatic_move_queued");
  }
  std::erase_if(running_, [&](const auto& entry) {
    const auto& [id, move] = entry;
    if (catalog.index().value <= move.catalog_index || id.first >= catalog.shard_count())
      return false;
    const v1::ShardPlacement& record = catalog.placements()[id.first];
    if (has_automatic_move(record) && record.move_queued_ms() == id.second) return false;
    const bool has_arrived = home_node(record) == move.target;
    finished_ += has_arrived ? 1 : 0;
    world_.record(has_arrived ? "automatic_move_finished" : "automatic_move_stopped");
    return true;
  });
}

}  // namespace segue::simulation
