#include "common/rules/move_planner.h"

#include <algorithm>
#include <ranges>
#include <set>
#include <tuple>
#include <utility>

namespace segue {
namespace {

// A node needs no relief up to this multiple of the mean load.
constexpr double kEvenLoad = 1.05;
// The moves for one node must together lower its load by this share.
constexpr double kMinRelief = 0.05;
// A shard counts as idle if it causes less than this share of a node's load.
constexpr double kNegligibleLoad = 0.01;
// A copy must gain this many times as much as a handover, and more for each kCopyCostBytes.
constexpr double kCopyCost = 4;
constexpr double kCopyCostBytes = 256 << 20;
constexpr double kCatalogCost = 8;
// The planner runs on an event loop, so the search for relief is limited.
constexpr std::int64_t kMaxCandidates = 1'000'000;
constexpr std::size_t kMaxDetours = 16;

// Only a drain or a manual move may fill a disk beyond this share.
constexpr double kFullShare = 0.7;
// Backlogs come and go, so a node may exceed its share of the data by a quarter plus this amount.
constexpr double kToleratedExcessBytes = 64 << 20;
constexpr std::uint64_t kNegligibleBytes = 1 << 20;

}  // namespace

MovePlanner::MovePlanner(PlacementModel& model, Options options)
    : model_(model),
      options_(std::move(options)),
      even_load_(kEvenLoad * model.mean_load()),
      budget_(kMaxCandidates) {
  double bytes = 0;
  double capacity = 0;
  for (const PlacementModel::Node& one : model_.nodes()) {
    bytes += static_cast<double>(one.bytes);
    if (one.receives) capacity += static_cast<double>(one.capacity);
  }
  if (capacity > 0) used_share_ = bytes / capacity;
}

double MovePlanner::Candidate::peak() const {
  return std::max(effect.source_load, effect.target_load);
}

void MovePlanner::make(const Move& move) {
  model_.assign(move.shard, move.target);
  moves_.push_back(move);
}

void MovePlanner::undo(const Move& move) {
  model_.assign(move.shard, model_.shards()[move.shard].source);
}

// ---- Limits

bool MovePlanner::stays_below_full(NodeNumber target, std::uint64_t added_bytes) const {
  return static_cast<double>(node(target).bytes + added_bytes) <=
         kFullShare * static_cast<double>(node(target).capacity);
}

std::uint64_t MovePlanner::byte_limit(NodeNumber target) const {
  const auto capacity = static_cast<double>(node(target).capacity);
  const double limit =
      1.25 * used_share_ * capacity + std::min(kToleratedExcessBytes, capacity / 10);
  return static_cast<std::uint64_t>(std::min(limit, kFullShare * capacity));
}

bool MovePlanner::keeps_bytes_even(const Move& move) const {
  return model_.has_copy(move.shard, move.target) || bytes_of(move.shard) < kNegligibleBytes ||
         node(move.target).bytes + bytes_of(move.shard) <= byte_limit(move.target);
}

bool MovePlanner::keeps_load_even(const Candidate& candidate) const {
  const double unchanged = (1 + kNegligibleLoad) * node(candidate.move.target).load;
  return !model_.loads().has_work() ||
         candidate.effect.target_load <= std::max(even_load_, unchanged);
}

bool MovePlanner::may_leave(std::uint32_t number, NodeNumber source) const {
  const PlacementModel::Shard& shard = model_.shards()[number];
  // A node without shards would count as newly added, and be filled again.
  return node(source).shards.size() > 1 && shard.source == source && !shard.is_pinned &&
         !(options_.rests && options_.rests(shard));
}

bool MovePlanner::may_arrive(const Move& move) const {
  if (node(move.target).is_avoided) return false;
  return model_.has_copy(move.shard, move.target) ||
         (model_.fits(move.shard, move.target) &&
          stays_below_full(move.target, bytes_of(move.shard)));
}

std::vector<MovePlanner::Candidate> MovePlanner::candidates(
    NodeNumber source, const std::vector<NodeNumber>& targets) {
  std::vector<Candidate> found;
  for (const std::uint32_t shard : node(source).shards) {
    if (!may_leave(shard, source)) continue;
    budget_ -= std::ssize(targets);
    for (const NodeNumber target : targets) {
      if (target != source && may_arrive({shard, target}))
        found.push_back({{shard, target}, model_.effect_of(shard, target)});
    }
  }
  return found;
}

// ---- Drains

bool MovePlanner::evacuate(std::uint32_t shard) {
  const ShardLoads& loads = model_.loads();
  const bool goes_by_load =
      loads.is_busy() &&
      loads.as_leader(shard, model_.shards()[shard].source) > kNegligibleLoad * even_load_;
  const auto rank = [&](NodeNumber target) {
    const std::uint64_t added = model_.has_copy(shard, target) ? 0 : bytes_of(shard);
    return std::tuple(node(target).is_avoided, !stays_below_full(target, added),
                      goes_by_load ? model_.effect_of(shard, target).target_load : 0,
                      !keeps_bytes_even({shard, target}), node(target).shards.size(),
                      node(target).bytes);
  };
  std::vector<NodeNumber> targets = model_.receivers();
  std::erase_if(targets, [&](NodeNumber target) { return !model_.fits(shard, target); });
  if (targets.empty()) return false;
  model_.assign(shard, std::ranges::min(targets, {}, rank));
  return true;
}

// ---- Load

std::optional<MovePlanner::Candidate> MovePlanner::best_move(
    NodeNumber source, double limit, const std::vector<NodeNumber>& targets) {
  // No move can take a follower's copy away. So a node that would stay busy even as a mere follower
  // must give up its copies while it still leads them.
  double as_follower = node(source).load;
  for (const std::uint32_t shard : node(source).shards) {
    as_follower += model_.loads().as_follower(shard, source, /*has_copy=*/true) -
                   model_.loads().as_leader(shard, source);
  }
  const double keeping_cost = as_follower > even_load_ ? kCopyCost * kCopyCost : 1;
  const auto worth = [&](const Candidate& candidate) {
    const PlacementModel::Shard& shard = model_.shards()[candidate.move.shard];
    double cost = shard.holds_catalog ? kCatalogCost : 1;
    if (candidate.effect.replaced)
      cost *= kCopyCost + static_cast<double>(shard.bytes) / kCopyCostBytes;
    if (candidate.effect.replaced != source) cost *= keeping_cost;
    // Among equal gains, prefer the target that stays idlest.
    return std::pair((node(source).load - candidate.peak()) / cost, -candidate.effect.target_load);
  };
  std::vector<Candidate> found = candidates(source, targets);
  std::erase_if(found, [&](const Candidate& candidate) { return candidate.peak() >= limit; });
  if (found.empty()) return std::nullopt;
  return std::ranges::max(found, {}, worth);
}

bool MovePlanner::move_through(NodeNumber source, double limit) {
  std::vector<Candidate> firsts = candidates(source, model_.receivers());
  std::erase_if(firsts, [&](const Candidate& first) { return first.effect.source_load >= limit; });
  std::ranges::stable_sort(firsts, {}, &Candidate::peak);
  std::vector<NodeNumber> targets = model_.receivers();
  if (!options_.may_exchange) std::erase(targets, source);
  for (const Candidate& first : firsts | std::views::take(kMaxDetours)) {
    model_.assign(first.move.shard, first.move.target);
    if (const auto second = best_move(first.move.target, limit, targets)) {
      make(second->move);
      moves_.push_back(first.move);
      return true;
    }
    undo(first.move);
  }
  return false;
}

bool MovePlanner::relieve(NodeNumber source) {
  const double before = node(source).load;
  const std::size_t earlier_moves = moves_.size();
  const auto is_worthwhile = [&] {
    double peak = node(source).load;
    for (const Move& move : moves_ | std::views::drop(earlier_moves))
      peak = std::max(peak, node(move.target).load);
    return moves_.size() > earlier_moves && peak <= (1 - kMinRelief) * before;
  };
  while (node(source).load > even_load_ && has_budget()) {
    if (options_.stops_early && is_worthwhile()) return true;
    // A node with many shards can only be relieved in small steps.
    const double step =
        std::min(kNegligibleLoad, 0.5 / static_cast<double>(node(source).shards.size() + 1));
    const double limit = (1 - step) * node(source).load;
    if (const auto best = best_move(source, limit, model_.receivers())) {
      make(best->move);
    } else if (!move_through(source, limit)) {
      break;
    }
  }
  if (is_worthwhile()) return true;
  for (const Move& move : moves_ | std::views::drop(earlier_moves)) undo(move);
  moves_.resize(earlier_moves);
  return false;
}

void MovePlanner::relieve_all(const std::function<bool(NodeNumber)>& is_overloaded) {
  std::set<NodeNumber> open =
      model_.receivers() | std::views::filter(is_overloaded) | std::ranges::to<std::set>();
  while (!open.empty()) {
    const NodeNumber busiest =
        std::ranges::max(open, {}, [this](NodeNumber one) { return node(one).load; });
    open.erase(busiest);
    const std::size_t earlier_moves = moves_.size();
    if (!relieve(busiest)) continue;
    for (const Move& move : moves_ | std::views::drop(earlier_moves)) open.insert(move.target);
    // The next nodes may make room for more of its shards.
    open.insert(busiest);
  }
}

// ---- Bytes and counts

void MovePlanner::free_space(NodeNumber source) {
  while (node(source).bytes > byte_limit(source) && has_budget() && !has_enough_moves()) {
    const std::uint64_t excess = node(source).bytes - byte_limit(source);
    // Small shards beside a huge one are not worth moving.
    const std::uint64_t least_bytes =
        std::max(kNegligibleBytes, node(source).bytes / (4 * node(source).shards.size() + 1));
    std::vector<Candidate> found = candidates(source, model_.receivers());
    std::erase_if(found, [&](const Candidate& one) {
      return one.effect.replaced != source || bytes_of(one.move.shard) < least_bytes ||
             !keeps_bytes_even(one.move) || (!keeps_load_even(one) && !is_nearly_full(source));
    });
    if (found.empty()) return;
    // Take the smallest shard that is large enough, or else the largest.
    const auto rank = [&](const Candidate& one) {
      const std::uint64_t bytes = bytes_of(one.move.shard);
      const PlacementModel::Node& target = node(one.move.target);
      return std::tuple(excess - std::min(excess, bytes), bytes,
                        static_cast<double>(target.bytes) / static_cast<double>(target.capacity));
    };
    make(std::ranges::min(found, {}, rank).move);
  }
}

bool MovePlanner::give_one(NodeNumber target) {
  std::vector<NodeNumber> sources = model_.receivers();
  std::ranges::stable_sort(sources, std::greater(), [this](NodeNumber source) {
    return std::pair(node(source).shards.size(), node(source).bytes);
  });
  // Leave the exclusive queues spread over the nodes, and copy as little as possible.
  const auto rank = [&](std::uint32_t shard) {
    return std::tuple(model_.shards()[shard].holds_exclusive_queues,
                      !model_.has_copy(shard, target), bytes_of(shard));
  };
  for (const NodeNumber source : sources) {
    if (node(source).shards.size() < node(target).shards.size() + 2) break;
    std::optional<Move> best;
    for (const std::uint32_t shard : node(source).shards) {
      const Move move{shard, target};
      if ((!best || rank(shard) < rank(best->shard)) && may_leave(shard, source) &&
          may_arrive(move) && keeps_bytes_even(move) &&
          keeps_load_even({move, model_.effect_of(shard, target)})) {
        best = move;
      }
    }
    if (!best) continue;
    make(*best);
    return true;
  }
  return false;
}

void MovePlanner::fill(std::vector<NodeNumber> targets) {
  while (!targets.empty() && !has_enough_moves()) {
    const NodeNumber emptiest = std::ranges::min(targets, {}, [this](NodeNumber target) {
      return std::pair(node(target).shards.size(), node(target).bytes);
    });
    const bool has_share =
        node(emptiest).shards.size() * model_.receivers().size() >= model_.shards().size();
    if (has_share || !give_one(emptiest)) std::erase(targets, emptiest);
  }
}

}  // namespace segue
