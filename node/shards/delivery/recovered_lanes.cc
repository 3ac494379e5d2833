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
  for (const std::string& stored : shard.state.take_claims()) {
    v1::StoredClaim claim;
    if (claim.ParseFromString(stored) && claim.until_ms() > clock_.wall_ms &&
        claim.terms().reclaim().generation() == shard.recovered_generation)
      claims_.emplace(id, std::move(claim));
  }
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
  claims_.erase(id);
  for (Lane* lane : shard.state.lanes()) lane->awaits_holders = false;
}

std::vector<v1::StoredClaim> RecoveredLanes::take_claims() {
  std::vector<v1::StoredClaim> ready;
  for (auto at = claims_.begin(); at != claims_.end();) {
    const Queue* const queue = queues_.find_queue(QueueId{at->second.terms().queue_id()});
    if (queue != nullptr && queue->defined && !queue->awaits_index()) {
      ready.push_back(std::move(at->second));
    } else if (at->second.until_ms() > clock_.wall_ms) {
      ++at;
      continue;
    }
    at = claims_.erase(at);
  }
  return ready;
}

void RecoveredLanes::end_waits(const AwaitedRouters& awaited) {
  const auto resumes = [&](QueueId id) {
    Lane* const lane = queues_.find(id);
    if (lane == nullptr) return true;
    if (awaited.awaits_all(lane->messages.shard()) && may_be_held(*lane)) return false;
    // Reclaims and stored claims wait for the queue's definition, and for a last-value index.
    if (!lane->defined || lane->awaits_index()) return false;
    lane->awaits_holders = false;
    queues_.note_ready(*lane, clock_.wall_ms);
    return true;
  };
  for (auto& [shard, lanes] : lanes_) std::erase_if(lanes, resumes);
  std::erase_if(lanes_, [](const auto& entry) { return entry.second.empty(); });
}

}  // namespace segue::node
