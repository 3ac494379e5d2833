#include "common/rules/move_planner.h"

#include <algorithm>
#include <optional>

namespace segue {
namespace {

// Backlogs come and go, so a node counts as overloaded only if it exceeds the average by a quarter
// plus this many bytes.
constexpr std::uint64_t kToleratedExcessBytes = 64ull << 20;
// An exchange may copy at most this many bytes for each byte of imbalance that it removes.
constexpr std::uint64_t kMaxExchangeCost = 4;

}  // namespace

MovePlanner::MovePlanner(std::vector<Shard> shards,
                         const std::map<std::string, std::uint64_t>& available_bytes,
                         const std::vector<ShardId>& exclusive_queue_shards)
    : shards_(std::move(shards)) {
  for (const ShardId shard : exclusive_queue_shards) exclusive_queue_shards_.insert(shard.value);
  for (const auto& [node, bytes] : available_bytes) loads_[node].available_bytes = bytes;
  for (std::uint32_t shard = 0; shard < shards_.size(); ++shard) add_load(shard);
}

void MovePlanner::avoid(const std::string& node) {
  if (const auto found = loads_.find(node); found != loads_.end()) found->second.is_avoided = true;
}

void MovePlanner::add_load(std::uint32_t shard) {
  const Shard& planned = shards_[shard];
  const auto found = loads_.find(planned.destination);
  if (found == loads_.end()) return;
  found->second.shards.emplace(planned.bytes, shard);
  found->second.bytes += planned.bytes;
  if (!planned.is_stored_on(planned.destination)) found->second.incoming_bytes += planned.bytes;
}

void MovePlanner::remove_load(std::uint32_t shard) {
  const Shard& planned = shards_[shard];
  const auto found = loads_.find(planned.destination);
  if (found == loads_.end()) return;
  found->second.shards.erase({planned.bytes, shard});
  found->second.bytes -= planned.bytes;
  if (!planned.is_stored_on(planned.destination)) found->second.incoming_bytes -= planned.bytes;
}

std::uint64_t MovePlanner::room_on(const std::string& node) const {
  const auto found = loads_.find(node);
  if (found == loads_.end()) return 0;
  const Load& load = found->second;
  return load.available_bytes - std::min(load.available_bytes, load.incoming_bytes);
}

bool MovePlanner::fits(std::uint32_t shard, const std::string& node) const {
  const Shard& planned = shards_[shard];
  return planned.is_stored_on(node) || node == planned.destination || planned.bytes < room_on(node);
}

void MovePlanner::assign(std::uint32_t shard, const std::string& node) {
  remove_load(shard);
  shards_[shard].destination = node;
  add_load(shard);
}

const MovePlanner::Entry* MovePlanner::emptiest_for(std::uint32_t shard) const {
  const Entry* best = nullptr;
  for (const Entry& node : loads_) {
    const bool emptier =
        best == nullptr || node.second.rank_as_target() < best->second.rank_as_target();
    if (emptier && fits(shard, node.first)) best = &node;
  }
  return best;
}

bool MovePlanner::assign_anywhere(std::uint32_t shard) {
  const Entry* target = emptiest_for(shard);
  if (target != nullptr) assign(shard, target->first);
  return target != nullptr;
}

void MovePlanner::balance() {
  if (loads_.empty()) return;
  balance_counts();
  balance_bytes();
}

std::vector<std::uint32_t> MovePlanner::movable_shards(const Load& load) const {
  std::vector<std::uint32_t> ordinary;
  std::vector<std::uint32_t> with_exclusive_queues;
  for (const auto& [bytes, shard] : load.shards) {
    (exclusive_queue_shards_.contains(shard) ? with_exclusive_queues : ordinary).push_back(shard);
  }
  return ordinary.empty() ? with_exclusive_queues : ordinary;
}

void MovePlanner::balance_counts() {
  const auto rank = [](const Entry& node) { return node.second.rank(); };
  while (true) {
    const Load& fullest = std::ranges::max_element(loads_, {}, rank)->second;
    if (fullest.shards.empty()) return;
    const std::vector<std::uint32_t> movable = movable_shards(fullest);
    const std::uint32_t smallest = movable.front();
    // The shard always fits on its current destination, so there is a result.
    const Entry& target = *emptiest_for(smallest);
    if (target.second.shards.size() + 1 >= fullest.shards.size()) return;
    // Prefer a shard of which the target has a replica. That move copies nothing, and leaves the
    // numbers of replicas as even as they are.
    const auto replicated = std::ranges::find_if(movable, [&](std::uint32_t shard) {
      return shards_[shard].replicas.contains(target.first);
    });
    assign(replicated != movable.end() ? *replicated : smallest, target.first);
  }
}

void MovePlanner::balance_bytes() {
  const auto bytes = [](const Entry& node) { return node.second.bytes; };
  const auto as_target = [](const Entry& node) {
    return std::pair(node.second.is_avoided, node.second.bytes);
  };
  std::uint64_t average = 0;
  for (const Entry& node : loads_) average += bytes(node) / loads_.size();
  const std::uint64_t limit = average + average / 4 + kToleratedExcessBytes;
  for (std::size_t round = 0; round < shards_.size(); ++round) {
    bool improved = false;
    for (const Entry& node : loads_) {
      // An exchange also moves a shard to the heavy node, so an avoided node cannot take part.
      if (bytes(node) <= limit || node.second.is_avoided) continue;
      const Entry& lightest = *std::ranges::min_element(loads_, {}, as_target);
      improved |= exchange(node, lightest, bytes(node) - limit);
    }
    if (!improved) return;
  }
}

bool MovePlanner::exchange(const Entry& heavy, const Entry& light, std::uint64_t excess) {
  if (light.second.shards.empty()) return false;
  const std::uint32_t small = movable_shards(light.second).front();
  const std::uint64_t small_bytes = shards_[small].bytes;
  if (!fits(small, heavy.first)) return false;
  const std::uint64_t gap = heavy.second.bytes - light.second.bytes;
  std::optional<std::uint32_t> best;
  // An exchange that gains less than this does not justify pausing two shards.
  std::uint64_t best_gain = kToleratedExcessBytes / 64;
  for (const auto& [bytes, shard] : heavy.second.shards) {
    if (bytes <= small_bytes) continue;
    const std::uint64_t shifted = bytes - small_bytes;
    if (shifted >= gap) break;
    // The amount by which the larger of the two loads falls.
    const std::uint64_t gain = std::min(shifted, gap - shifted);
    if (gain <= best_gain || gain * kMaxExchangeCost < bytes + small_bytes) continue;
    if (!fits(shard, light.first)) continue;
    best = shard;
    best_gain = gain;
    if (gain >= excess) break;
  }
  if (!best) return false;
  assign(*best, light.first);
  assign(small, heavy.first);
  return true;
}

}  // namespace segue
