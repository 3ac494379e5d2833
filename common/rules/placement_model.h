#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/catalog/catalog_state.h"
#include "common/rules/member_rules.h"
#include "common/rules/refusing_nodes.h"
#include "common/rules/shard_loads.h"
#include "segue/v1/catalog.pb.h"

namespace segue {

/// The cluster as it will be after the queued and the planned moves: which node has which shard,
/// and the load and the bytes that follow from that. It chooses no moves itself.
class PlacementModel {
 public:
  /// A position in nodes().
  using NodeNumber = std::size_t;

  struct Node {
    std::string id;
    std::string zone = {};
    /// True if the node is active and running, so that it can receive shards.
    bool receives = false;
    /// True if the node refuses publishes.
    bool is_avoided = false;
    /// See v1::NodeMember.awaits_shards.
    bool awaits_shards = false;
    /// The shards of which it will be the home.
    std::set<std::uint32_t> shards = {};
    double load = 0;
    /// The size of all copies that it will have, and the space that it has for copies.
    std::uint64_t bytes = 0;
    std::uint64_t capacity = 0;
    /// The free space now, and the part of it that the planned moves need.
    std::uint64_t available_bytes = 0;
    std::uint64_t incoming_bytes = 0;
  };
  struct Shard {
    /// The node that stores the shard now, or the home of a replicated shard.
    NodeNumber source = 0;
    /// Equal to `source` if the shard stays.
    NodeNumber destination = 0;
    std::uint64_t bytes = 0;
    /// The nodes that have a copy now, including `source`.
    std::vector<NodeNumber> copies = {};
    /// True if `copies` are all the replicas that the shard should have, and on active nodes.
    bool has_settled_replicas = false;
    bool is_pinned = false;
    /// True if the shard holds the catalog, so that its move also pauses declares.
    bool holds_catalog = false;
    bool holds_exclusive_queues = false;
    /// See v1::ShardPlacement.move_queued_ms.
    std::int64_t move_queued_ms = 0;
    bool was_moved_automatically = false;
  };
  /// What the move of a shard that is at its source would change.
  struct Effect {
    double source_load = 0;
    double target_load = 0;
    /// The node that gives up its copy. Unset for a handover to a follower.
    std::optional<NodeNumber> replaced;
  };

  /// `members` and `placements` already include what `operation` adds.
  PlacementModel(const CatalogState& state, const MemberMap& members,
                 const std::vector<v1::ShardPlacement>& placements,
                 const v1::ChangeClusterOp& operation, const RefusingNodes& refusing,
                 ShardLoads::Span span);

  /// Returns the nodes in the order of their ids.
  const std::vector<Node>& nodes() const { return nodes_; }
  const std::vector<Shard>& shards() const { return shards_; }
  const ShardLoads& loads() const { return loads_; }
  /// Requires a member, or a node that a placement names.
  NodeNumber number_of(const std::string& id) const;
  /// Returns the numbers of the nodes that can receive shards.
  const std::vector<NodeNumber>& receivers() const { return receivers_; }
  /// Returns the average load of those nodes.
  double mean_load() const;

  /// Returns the space that remains on `node` after the planned moves to it. Outgoing moves free no
  /// space, because they may run last.
  std::uint64_t room_on(NodeNumber node) const;
  /// Returns true if `node` has space for `shard`, or needs no more for it.
  bool fits(std::uint32_t shard, NodeNumber node) const;
  bool has_copy(std::uint32_t shard, NodeNumber node) const;
  /// Returns the nodes that will have copies of `shard`.
  std::vector<NodeNumber> planned_copies(std::uint32_t shard) const;
  Effect effect_of(std::uint32_t shard, NodeNumber target) const;

  /// Sets the destination of `shard`, without checking for space.
  void assign(std::uint32_t shard, NodeNumber node);
  void set_pinned(std::uint32_t shard, bool is_pinned) { shards_[shard].is_pinned = is_pinned; }

 private:
  void add_shard(const v1::ShardPlacement& record, const MemberMap& members);
  void add_space(const v1::ChangeClusterOp& operation);
  /// Returns the node whose copy of `shard` a move to `target` replaces, if it makes a new one.
  std::optional<NodeNumber> replaced_by(std::uint32_t shard, NodeNumber target) const;
  /// Adds the shard's load and bytes to its planned nodes, or subtracts them.
  void account(std::uint32_t shard, bool adds);

  std::vector<std::string> ids_;  // sorted
  ShardLoads loads_;
  std::vector<Node> nodes_;
  std::vector<NodeNumber> receivers_;
  std::vector<Shard> shards_;
};

}  // namespace segue
