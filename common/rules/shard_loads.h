#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "segue/v1/catalog.pb.h"

namespace segue {

/// Estimates from the nodes' reports how much load each shard would cause on each node. See
/// "Estimating load" in docs/design/balancing.md.
class ShardLoads {
 public:
  /// Selects the reports' recent or steady values.
  enum class Span : std::uint8_t { kRecent, kSteady };

  /// The other functions identify a node by its position in `nodes`.
  ShardLoads(const v1::ChangeClusterOp& operation, const std::vector<std::string>& nodes,
             std::size_t shard_count, Span span);

  /// Returns false if the cluster does too little work to plan by it.
  bool has_work() const { return has_work_; }
  /// Returns true if some node is busy enough for its measured load to be trusted.
  bool is_busy() const { return is_busy_; }
  /// Returns true if every shard has been measured on a leader, for as long as the span needs.
  bool is_complete() const;

  /// Returns the load that the node has reported for its present shards.
  double measured(std::size_t node) const { return nodes_[node].measured; }
  /// Returns what measured() will be once the node's estimated load has gone from `now` to
  /// `planned`.
  double predicted(std::size_t node, double now, double planned) const;
  /// Returns the average of measured() over the nodes that have reported.
  double measured_mean() const { return measured_mean_; }
  /// Returns the load of the node without any shard.
  double idle(std::size_t node) const;
  double as_leader(std::size_t shard, std::size_t node) const;
  /// `has_copy` states whether the node stores the shard already.
  double as_follower(std::size_t shard, std::size_t node, bool has_copy) const;

 private:
  struct Node {
    double measured = 0;
    double work = 0;
    double wakeups = 0;
    /// The load that a unit of work causes, for planning. It can differ from measured / work.
    double cost = 0;
    /// The part of a core that the event loop can use.
    double cores = 1;

    /// Returns the load that remains without the wake-ups, if each takes `seconds` of a core.
    double net_load(double seconds) const;
  };
  struct Shard {
    /// The node that has measured `leader_work`.
    std::size_t leader = 0;
    double leader_work = 0;
    double follower_work = 0;
    bool is_measured = false;
  };

  void read(std::size_t number, const v1::NodeLoad& report, Span span);
  /// Estimates the CPU time of one wake-up, in seconds.
  double wakeup_seconds() const;
  /// Takes the wake-ups out of the costs. A node spends its spare time on smaller batches, so one
  /// with half of the work can be nearly as busy as a saturated one.
  void discount_wakeups();
  /// Returns the load that a unit of the shard's work would cause on a node that takes it over.
  double cost_after_move(const Shard& shard, const Node& target) const;

  std::vector<Node> nodes_;
  std::vector<Shard> shards_;
  double measured_mean_ = 0;
  bool has_work_ = false;
  bool is_busy_ = false;
};

}  // namespace segue
