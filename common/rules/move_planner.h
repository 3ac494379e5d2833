#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <vector>

#include "common/rules/placement_model.h"

namespace segue {

/// Chooses moves that lower the load of the busiest nodes, within their disk space. It evens out
/// bytes and shard counts only where that makes no node busy. The result depends only on the input.
/// Not thread-safe. See docs/design/balancing.md.
class MovePlanner {
 public:
  using NodeNumber = PlacementModel::NodeNumber;

  struct Move {
    std::uint32_t shard = 0;
    NodeNumber target = 0;
  };
  struct Options {
    /// Returns true for a shard that must stay, unless its node is drained.
    std::function<bool(const PlacementModel::Shard&)> rests = nullptr;
    /// If true, relieve() may exchange two shards. Either move alone would make a node busier.
    bool may_exchange = false;
    /// If true, each function stops as soon as its moves are worth making. This shows cheaply
    /// whether a plan exists, and how it begins.
    bool stops_early = false;
  };

  /// Assigns shards in `model`, which must outlive the planner.
  MovePlanner(PlacementModel& model, Options options);

  /// Assigns a shard of a draining node to the best node that has space. Returns false if there is
  /// none. Requires that the shard has no other destination.
  bool evacuate(std::uint32_t shard);
  /// Lowers the load of `node` towards the mean. Returns false, and changes nothing, if that would
  /// gain too little.
  bool relieve(NodeNumber node);
  /// Relieves the nodes for which `is_overloaded` is true, and those that this makes the busiest.
  void relieve_all(const std::function<bool(NodeNumber)>& is_overloaded);
  /// Takes shards off `node` if it stores far more than its disk's share of the data.
  void free_space(NodeNumber node);
  /// Gives `targets` shards of the nodes that have the most, until each has its share.
  void fill(std::vector<NodeNumber> targets);

  /// Returns the moves of the last four functions, in an order in which they can run one by one.
  const std::vector<Move>& moves() const { return moves_; }
  /// Returns false if the search for relief was cut short, to keep the event loop responsive.
  bool has_budget() const { return budget_ > 0; }
  bool is_nearly_full(NodeNumber node) const { return !stays_below_full(node, 0); }

 private:
  /// A possible move, and the loads of its nodes afterwards.
  struct Candidate {
    Move move;
    PlacementModel::Effect effect;

    double peak() const;
  };

  const PlacementModel::Node& node(NodeNumber number) const { return model_.nodes()[number]; }
  std::uint64_t bytes_of(std::uint32_t shard) const { return model_.shards()[shard].bytes; }
  bool stays_below_full(NodeNumber target, std::uint64_t added_bytes) const;
  /// Returns the most that `target` should store, by the size of its disk.
  std::uint64_t byte_limit(NodeNumber target) const;
  /// Returns true if `move` adds next to no data, or leaves its target within byte_limit().
  bool keeps_bytes_even(const Move& move) const;
  /// Returns true if the move does not give its target more than an even load.
  bool keeps_load_even(const Candidate& candidate) const;

  bool may_leave(std::uint32_t shard, NodeNumber source) const;
  bool may_arrive(const Move& move) const;
  bool has_enough_moves() const { return options_.stops_early && !moves_.empty(); }
  /// Returns the permitted moves from `source` to any of `targets`.
  std::vector<Candidate> candidates(NodeNumber source, const std::vector<NodeNumber>& targets);
  /// Returns the move from `source` that gains most for its cost, among those that leave both
  /// nodes below `limit`.
  std::optional<Candidate> best_move(NodeNumber source, double limit,
                                     const std::vector<NodeNumber>& targets);
  /// Moves a shard from `source` to a node that first passes on one of its own. Returns false if no
  /// such pair leaves all nodes below `limit`.
  bool move_through(NodeNumber source, double limit);
  /// Gives `target` one shard of a node that has at least two more. Returns false if none can move.
  bool give_one(NodeNumber target);
  void make(const Move& move);
  void undo(const Move& move);

  PlacementModel& model_;
  const Options options_;
  /// The load up to which a node needs no relief.
  const double even_load_;
  /// The part of the cluster's disk space that the shards use.
  double used_share_ = 0;
  std::vector<Move> moves_;
  /// The number of candidates that the search for relief may still examine.
  std::int64_t budget_;
};

}  // namespace segue
