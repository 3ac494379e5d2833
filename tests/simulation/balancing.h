#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>

#include "tests/simulation/cluster.h"

namespace segue::simulation {

/// Provokes automatic moves, by making one node after another look slow. Checks them in the
/// catalog of every node, and records the events "automatic_move_queued", "automatic_move_finished"
/// and "automatic_move_stopped".
class Balancing {
 public:
  /// The arguments must outlive this object.
  Balancing(World& world, Cluster& cluster);

  /// Returns how many automatic moves have been queued, and how many have reached their targets.
  std::size_t queued() const { return seen_.size(); }
  std::size_t finished() const { return finished_; }

 private:
  struct Move {
    std::string target;
    std::uint64_t catalog_index = 0;  // at which the move was first seen
  };
  /// A shard's number and the time at which its move was queued.
  using MoveId = std::pair<std::uint32_t, std::int64_t>;

  void change_speeds();
  void watch();
  void check(const CatalogState& catalog);
  void count(const CatalogState& catalog);

  World& world_;
  Cluster& cluster_;
  std::set<MoveId> seen_;
  std::map<MoveId, Move> running_;
  std::size_t finished_ = 0;
};

}  // namespace segue::simulation
