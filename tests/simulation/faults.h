#pragma once

#include <functional>
#include <vector>

#include "tests/simulation/cluster.h"

namespace segue::simulation {

/// Injects random faults. Each run uses a random subset of their kinds, because some faults hide
/// the effects of others. Every fault ends by itself.
class Faults {
 public:
  Faults(World& world, Network& network, Cluster& cluster)
      : world_(world), network_(network), cluster_(cluster) {}

  void start();
  void stop();
  /// Returns true once the effects of all faults have ended.
  bool have_ended() const { return world_.now() >= end_; }

 private:
  struct Kind {
    const char* name;
    std::function<void(SimulatedNode&, Duration)> inject;
  };

  std::vector<Kind> all_kinds();
  std::vector<Kind> replication_kinds();
  void restore_old_image(SimulatedNode& node);
  std::vector<Kind> slow_kinds();
  /// Returns a delay between 20 ms and about 5 s. Each order of magnitude is equally likely.
  Duration any_delay();
  /// Lengthens a fault of `duration`, so that the nodes have time to notice it.
  Duration prolong(Duration duration);
  void schedule();
  void inject();
  Host& any_server();
  void isolate(const Host& host, Duration duration);

  World& world_;
  Network& network_;
  Cluster& cluster_;
  std::vector<Kind> kinds_;
  const bool replicated_ = cluster_.layout().factor > 0;
  const Duration max_duration_ = replicated_ ? 8s : 3s;
  Duration max_interval_{};
  TimePoint end_{};
};

}  // namespace segue::simulation
