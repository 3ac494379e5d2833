#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <string_view>

#include "tests/simulation/consumer.h"
#include "tests/simulation/faults.h"
#include "tests/simulation/operator.h"
#include "tests/simulation/producer.h"

namespace segue::simulation {

/// A cluster and its clients in one thread. The seed determines everything that happens. Once a
/// check has failed, all calls return at once, and World::failure() describes the problem.
class Simulation {
 public:
  /// Starts three nodes and two routers, declares random queues and starts the traffic.
  explicit Simulation(std::uint64_t seed);

  /// Changes the cluster at random for a few seconds, and calls finish(). Most seeds inject faults
  /// meanwhile. The others check that clients notice nothing.
  void run_random();
  void run_for(Duration duration);
  /// Runs until `done` returns true. Fails, naming `goal`, if that takes a simulated minute.
  void run_until(std::string_view goal, const std::function<bool()>& done);
  /// Checks that moves end and that every queue accepts messages. Then consumes all messages and
  /// checks the ledger.
  void finish();

  World& world() { return world_; }
  Cluster& cluster() { return cluster_; }
  Operator& admin() { return operator_; }

 private:
  /// Declares a random queue, and then lets the clients use it.
  void add_queue();

  World world_;
  Network network_{world_};
  Cluster cluster_{world_, network_, 3};
  Faults faults_{world_, network_, cluster_};
  std::deque<QueuePlan> queues_;
  Ledger ledger_{world_};
  Operator operator_{world_, network_, ledger_, cluster_};
  std::deque<Producer> producers_;
  std::deque<Consumer> consumers_;
};

}  // namespace segue::simulation
