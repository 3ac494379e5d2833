#include "node/shards/delivery/recovered_lanes.h"

#include <set>

namespace segue::node {

void RecoveredLanes::begin(ShardId id, const v1::DeliveryState* moved) {
  Shard& shard = shards_.at(id);
  shard.recovered_generation =
      moved != nullptr ? moved->recovered_generation() : shard.state.generation();
  if (shard.recovered_generation == 0) return;
  std::set<std::uint64_t> listed;
  if (moved != nullptr) listed.insert_range(moved->recovering_lanes());
  for (Lane* lane : shard.state.lanes()) {
    const LaneMessages& messages = lane->messages;
    const bool may_be_held =
        messages.ready() > 0 && messages.cursor() <= messages.redeliveries().recovered_watermark();
    lane->awaits_holders =
        moved != nullptr ? listed.contains(messages.id().value) : may_be_held && !lane->schedule;
    if (lane->awaits_holders) lanes_[id].push_back(messages.id());
  }
}

void RecoveredLanes::move_to(ShardId id, v1::DeliveryState& state) {
  Shard& shard = shards_.at(id);
  state.set_recovered_generation(std::exchange(shard.recovered_generation, 0));
  lanes_.erase(id);
  for (Lane* lane : shard.state.lanes()) {
    if (std::exchange(lane->awaits_holders, false))
      state.add_recovering_lanes(lane->messages.id().value);
  }
}

void RecoveredLanes::end_waits(const AwaitedRouters& awaited) {
  const auto resumes = [this](QueueId id) {
    Lane* const lane = queues_.find(id);
    if (lane == nullptr) return true;
    // The reclaims of a last-value queue wait for its index.
    if (lane->awaits_index()) return false;
    lane->awaits_holders = false;
    queues_.note_ready(*lane, clock_.wall_ms);
    return true;
  };
  for (auto& [shard, lanes] : lanes_) {
    if (!awaited.awaits_all(shard)) std::erase_if(lanes, resumes);
  }
  std::erase_if(lanes_, [](const auto& entry) { return entry.second.empty(); });
}

}  // namespace segue::node
