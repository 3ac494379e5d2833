#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "tests/simulation/simulation.h"

namespace segue::simulation {

/// A replicated cluster under its usual traffic, to which a test applies chosen faults. The helpers
/// refer to kShard unless they are given another shard.
class Scenario : public Simulation {
 public:
  static constexpr ShardId kShard{1};
  static inline const Layout kThreeNodes{.nodes = 3, .factor = 3, .memory_limit = 64 << 20};
  static inline const Layout kFiveNodes{.nodes = 5, .factor = 3, .memory_limit = 64 << 20};
  /// The duration of a fault that lasts until heal().
  static constexpr Duration kUntilHealed = 10min;

  /// Runs `script` on a settled cluster, and then heal() and finish(). Repeats that for `seeds`
  /// seeds, or for 50 in a soak, and reports any failure to GoogleTest.
  static void play(const Layout& layout, const std::function<void(Scenario&)>& script,
                   std::uint64_t seeds = 1);
  /// Like play(), but repeats one seed with `step` = 0, `stride` and so on, until `script` returns
  /// false. A soak takes every step.
  static void sweep(const Layout& layout, std::uint64_t stride,
                    const std::function<bool(Scenario&, std::uint64_t step)>& script);

  Etcd& etcd() { return cluster().etcd(); }
  const v1::ReplicaSet& record(ShardId shard = kShard) { return etcd().record(shard); }
  /// These return nodes according to the shard's record. An outsider has no replica.
  SimulatedNode& leader(ShardId shard = kShard) { return cluster().node(record(shard).leader()); }
  SimulatedNode& follower(std::size_t number);
  SimulatedNode& outsider();
  bool is_served(ShardId shard = kShard) { return cluster().owner(shard) != nullptr; }
  bool is_member(const SimulatedNode& node);
  v1::ClusterStatusOk status();

  Ledger::MessageId publish(ShardId shard = kShard) { return producer().publish(queue_on(shard)); }
  /// Runs until `done` returns true, and returns false if that takes longer than `limit`.
  bool within(Duration limit, const std::function<bool()>& done);
  /// Publishes a message, and returns true if it is confirmed within `limit`.
  bool confirms_within(Duration limit, ShardId shard = kShard);
  /// Returns true if, within 3 s, another node than `failed` leads and confirms a new message.
  bool fails_over_from(const SimulatedNode& failed);

  /// These faults last until heal(). stop() cuts the power.
  void stop(SimulatedNode& node);
  void cut_off_from_nodes(const SimulatedNode& node, Duration duration = kUntilHealed);
  void cut_off_from_routers(const SimulatedNode& node, Duration duration = kUntilHealed);
  void slow_down_links(const SimulatedNode& node, Duration delay);
  /// Restarts all nodes, and ends all partitions, delays and faults of etcd.
  void heal();

 private:
  Scenario(std::uint64_t seed, const Layout& layout);
  static void play_seed(std::uint64_t seed, const Layout& layout,
                        const std::function<void(Scenario&)>& script);
};

}  // namespace segue::simulation
