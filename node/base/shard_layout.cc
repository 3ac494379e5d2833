#include "node/base/shard_layout.h"

#include <algorithm>
#include <optional>
#include <tuple>
#include <type_traits>
#include <utility>

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "common/base/checksum.h"

namespace segue::node {
namespace {

/// The ids of the nodes that hold each shard, by shard number.
using NodesByShard = std::vector<std::vector<std::string>>;

std::uint64_t home_weight(std::string node_id, std::uint32_t shard) {
  append_le(node_id, shard);
  return xxh3_64(node_id);
}

/// Repeatedly takes the node with the lowest `rank` among the zones with the fewest nodes so far.
template <typename Rank>
std::vector<std::string> choose_across_zones(const NodeZones& zones, std::uint32_t count,
                                             Rank rank) {
  struct Candidate {
    std::uint32_t chosen_in_zone;
    std::invoke_result_t<Rank, std::string> rank;
    const NodeZones::value_type* node;
  };
  std::vector<Candidate> candidates;
  candidates.reserve(zones.size());
  for (const auto& node : zones) candidates.push_back({0, rank(node.first), &node});

  std::vector<std::string> chosen;
  while (chosen.size() < count && !candidates.empty()) {
    const auto best = std::ranges::min_element(candidates, {}, [](const Candidate& candidate) {
      return std::pair(candidate.chosen_in_zone, candidate.rank);
    });
    const auto& [id, zone] = *best->node;
    chosen.push_back(id);
    candidates.erase(best);
    if (zone.empty()) continue;
    for (Candidate& other : candidates) other.chosen_in_zone += other.node->second == zone;
  }
  return chosen;
}

/// Evens out the number of replicas per node, without spreading any shard over fewer zones.
///
/// Moves one replica at a time away from the fullest node. If no emptier node can take one of its
/// replicas, the move passes through other nodes, along the shortest chain. The result is optimal
/// when no such chain is left (Harvey, Ladner, Lovász and Tamir, "Semi-matchings for bipartite
/// graphs and load balancing", 2003).
class ReplicaBalancer {
 public:
  /// The first `fixed` nodes of each shard stay where they are.
  ReplicaBalancer(const NodeZones& zones, const NodesByShard& shards, std::size_t fixed) {
    std::map<std::string, std::size_t> zone_numbers;
    for (const auto& [id, zone] : zones) {
      const std::size_t unused = nodes_.size();
      nodes_[id] = {id, zone.empty() ? unused : zone_numbers.emplace(zone, unused).first->second};
    }
    for (std::uint16_t shard = 0; shard < shards.size(); ++shard) {
      std::vector<Node*>& replicas = replicas_.emplace_back();
      for (const std::string& id : shards[shard]) {
        Node& node = nodes_.at(id);
        ++node.replicas;
        if (replicas.size() >= fixed) node.movable.push_back(ShardId(shard));
        replicas.push_back(&node);
      }
    }
  }

  /// Returns the balanced shards.
  NodesByShard run() {
    std::vector<Node*> open;
    for (auto& [id, node] : nodes_) open.push_back(&node);
    while (!open.empty()) {
      std::ranges::sort(open, {}, [](Node* node) { return std::tie(node->replicas, node->id); });
      relieve_fullest(open);
    }
    NodesByShard shards(replicas_.size());
    for (std::size_t shard = 0; shard < replicas_.size(); ++shard) {
      for (const Node* node : replicas_[shard]) shards[shard].push_back(node->id);
    }
    return shards;
  }

 private:
  struct Node {
    std::string id;
    std::size_t zone = 0;
    std::size_t replicas = 0;
    std::vector<ShardId> movable = {};
  };
  struct Move {
    ShardId shard;
    Node* source;
  };

  /// Moves one replica away from the last of `open`, which is sorted by load. If that is
  /// impossible, removes that node and all that it can reach from `open`, because they are as even
  /// as they can be.
  void relieve_fullest(std::vector<Node*>& open) {
    Node* const fullest = open.back();
    const auto has_room = [&](const Node* node) { return node->replicas + 2 <= fullest->replicas; };
    if (!has_room(open.front())) return open.clear();

    // A breadth-first search, which records the move by which it has reached each node.
    std::map<Node*, Move> arrivals;
    std::vector<Node*> reached = {fullest};
    for (std::size_t next = 0; next < reached.size(); ++next) {
      Node* const source = reached[next];
      for (Node* target : open) {
        if (target == fullest || arrivals.contains(target)) continue;
        const std::optional<ShardId> shard = best_shard(*source, *target);
        if (!shard) continue;
        arrivals[target] = {*shard, source};
        if (has_room(target)) {
          for (Node* node = target; node != fullest; node = arrivals.at(node).source) {
            apply(arrivals.at(node), *node);
          }
          return;
        }
        reached.push_back(target);
      }
    }
    std::erase_if(open, [&](Node* node) { return node == fullest || arrivals.contains(node); });
  }

  /// Returns a shard that can move from `source` to `target`. Choosing it by rank tends to repeat
  /// the choice after a change of the members, so that fewer replicas have to be copied.
  std::optional<ShardId> best_shard(const Node& source, const Node& target) const {
    std::optional<ShardId> best;
    std::uint64_t best_rank = 0;
    for (const ShardId shard : source.movable) {
      if (!can_move(shard, source, target)) continue;
      const std::uint64_t rank = replica_rank(shard, target.id, "");
      if (best && best_rank <= rank) continue;
      best = shard;
      best_rank = rank;
    }
    return best;
  }

  bool can_move(ShardId shard, const Node& source, const Node& target) const {
    int in_source_zone = 0;
    int in_target_zone = 0;
    for (const Node* other : replicas_[shard.value]) {
      if (other == &target) return false;
      if (other == &source) continue;
      in_source_zone += other->zone == source.zone;
      in_target_zone += other->zone == target.zone;
    }
    return in_target_zone <= in_source_zone;
  }

  void apply(const Move& move, Node& target) {
    *std::ranges::find(replicas_[move.shard.value], move.source) = &target;
    --move.source->replicas;
    std::erase(move.source->movable, move.shard);
    ++target.replicas;
    target.movable.push_back(move.shard);
  }

  std::map<std::string, Node> nodes_;
  std::vector<std::vector<Node*>> replicas_;  // by shard
};

/// Returns one node for each shard, by rendezvous hashing and then balancing.
NodesByShard place_homes(std::uint32_t shard_count, const NodeZones& nodes) {
  SEGUE_CHECK(!nodes.empty());
  NodesByShard shards;
  for (std::uint32_t shard = 0; shard < shard_count; ++shard) {
    const auto weight = [&](const auto& node) { return home_weight(node.first, shard); };
    shards.push_back({std::ranges::max_element(nodes, {}, weight)->first});
  }
  return ReplicaBalancer(nodes, shards, /*fixed=*/0).run();
}

}  // namespace

std::vector<std::string> place_shards(std::uint32_t shard_count,
                                      const std::vector<std::string>& node_ids) {
  NodeZones nodes;
  for (const std::string& id : node_ids) nodes[id];
  std::vector<std::string> homes;
  for (const auto& shard : place_homes(shard_count, nodes)) homes.push_back(shard.front());
  return homes;
}

std::uint64_t replica_rank(ShardId shard, const std::string& node, const std::string& preferred) {
  return node == preferred ? 0 : xxh3_64(node, shard.value) | 1;
}

void ReplicaLayout::update(std::uint32_t shard_count, const NodeZones& members,
                           std::uint32_t factor) {
  if (shard_count == replicas_.size() && members == members_ && factor == factor_) return;
  members_ = members;
  factor_ = factor;
  replicas_ = members.empty() ? NodesByShard() : place_homes(shard_count, members);
  for (std::uint16_t shard = 0; shard < replicas_.size(); ++shard) {
    const std::string home = replicas_[shard].front();
    replicas_[shard] = choose_across_zones(members, factor, [&](const std::string& node) {
      return replica_rank(ShardId(shard), node, home);
    });
  }
  replicas_ = ReplicaBalancer(members, replicas_, /*fixed=*/1).run();
}

std::vector<std::string> ReplicaLayout::choose(ShardId shard, const NodeZones& candidates,
                                               const std::string& home, std::uint32_t count,
                                               std::span<const std::string> kept) const {
  // The layout's own home comes after its followers, so that a move takes the replica away from the
  // node that the shard leaves.
  enum class Preference { kHome, kKept, kFollower, kFormerHome, kOther };
  const auto preference = [&](const std::string& node) {
    if (node == home) return Preference::kHome;
    if (std::ranges::contains(kept, node)) return Preference::kKept;
    if (shard.value >= replicas_.size()) return Preference::kOther;
    const std::vector<std::string>& planned = replicas_[shard.value];
    if (node == planned.front()) return Preference::kFormerHome;
    return std::ranges::count(planned, node) > 0 ? Preference::kFollower : Preference::kOther;
  };
  return choose_across_zones(candidates, count, [&](const std::string& node) {
    return std::pair(preference(node), replica_rank(shard, node, home));
  });
}

}  // namespace segue::node
