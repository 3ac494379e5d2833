#pragma once

#include <functional>
#include <vector>

#include "tests/simulation/cluster.h"

namespace segue::simulation {

/// Injects random faults. Each run uses a random subset of their kinds, because some faults hide
/// the effects of others. Every fault ends by itself within kMaxDuration.
class Faults {
 public:
  static constexpr Duration kMaxDuration = 3s;

  Faults(World& world, Network& network, Cluster& cluster)
      : world_(world), network_(network), cluster_(cluster) {}

  void start();
  void stop();

 private:
  struct Kind {
    const char* name;
    std::function<void(SimulatedNode&, Duration)> inject;
  };

  std::vector<Kind> all_kinds();
  void schedule();
  void inject();
  Host& any_server();
  void isolate(const Host& host, Duration duration);

  World& world_;
  Network& network_;
  Cluster& cluster_;
  std::vector<Kind> kinds_;
  Duration max_interval_{};
};

}  // namespace segue::simulation
