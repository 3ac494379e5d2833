#include "node/shards/delivery/recovered_lanes.h"

#include <utility>

namespace segue::node {

namespace {

/// Returns true if a client may hold one of the lane's ready messages, or a cancelled job that must
/// still block its group.
bool may_be_held(const Lane& lane) {
  const LaneMessages& messages = lane.messages;
  const Sequence watermark = messages.redeliveries().recovered_watermark();
  if (lane.schedule || watermark == Sequence{0}) return false;
  return !lane.defined || lane.groups || messages.ready() > messages.undelivered() ||
         (messages.ready() > 0 && messages.cursor() <= watermark);
}

}  // namespace

void RecoveredLanes::begin(ShardId id, const v1::DeliveryState* moved) {
  Shard& shard = shards_.at(id);
  shard.recovered_generation =
      moved != nullptr ? moved->recovered_generation() : shard.state.generation();
  if (shard.recovered_generation == 0) return;
  for (Lane* lane : shard.state.lanes()) {
    lane->awaits_holders = may_be_held(*lane);
    if (lane->awaits_holders) lanes_[id].push_back(lane->messages.id());
  }
}

void RecoveredLanes::move_to(ShardId id, v1::DeliveryState& state) {
  Shard& shard = shards_.at(id);
  state.set_recovered_generation(std::exchange(shard.recovered_generation, 0));
  lanes_.erase(id);
  for (Lane* lane : shard.state.lanes()) lane->awaits_holders = false;
}

void RecoveredLanes::end_waits(const AwaitedRouters& awaited) {
  const auto resumes = [&](QueueId id) {
    Lane* const lane = queues_.find(id);
    if (lane == nullptr) return true;
    if (awaited.awaits_all(lane->messages.shard()) && may_be_held(*lane)) return false;
    // The reclaims of a last-value queue wait for its index.
    if (lane->awaits_index()) return false;
    lane->awaits_holders = false;
    queues_.note_ready(*lane, clock_.wall_ms);
    return true;
  };
  for (auto& [shard, lanes] : lanes_) std::erase_if(lanes, resumes);
  std::erase_if(lanes_, [](const auto& entry) { return entry.second.empty(); });
}

}  // namespace segue::node
