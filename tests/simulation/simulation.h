#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "tests/simulation/balancing.h"
#include "tests/simulation/consumer.h"
#include "tests/simulation/faults.h"
#include "tests/simulation/flood.h"
#include "tests/simulation/liveness.h"
#include "tests/simulation/long_jobs.h"
#include "tests/simulation/operator.h"
#include "tests/simulation/producer.h"
#include "tests/simulation/role_client.h"
#include "tests/simulation/worker_pool.h"

namespace segue::simulation {

/// A cluster and its clients in one thread. The seed determines everything that happens. Once a
/// check has failed, all calls return at once, and World::failure() describes the problem.
class Simulation {
 public:
  /// Starts the nodes and two routers, declares random queues and starts the traffic.
  explicit Simulation(std::uint64_t seed, const Layout& layout = {});

  /// Changes the cluster at random for a few seconds, and calls finish(). Most seeds inject faults
  /// meanwhile. The others check that clients notice nothing.
  void run_random();
  void run_for(Duration duration);
  /// Runs until `done` returns true. Fails, naming `goal`, if that takes a simulated minute.
  void run_until(std::string_view goal, const std::function<bool()>& done);
  /// Runs until moves and drains have ended, and all replicas are in sync and in place.
  void settle();
  /// Lets the clients send nothing of their own accord until finish().
  void stop_traffic();
  /// Checks that the cluster settles, that every queue accepts messages, and that all replicas
  /// agree. Then consumes all messages and checks the ledger.
  void finish();

  /// Declares a queue, and then lets the clients use it.
  const QueuePlan& add_queue(const QueuePlan& queue);
  /// Declares a contested queue on each shard, and lets a client on each router compete for them.
  void start_contest();
  /// Adds a queue with long jobs, which finish() checks. Call at most once.
  LongJobs& start_long_jobs(ShardId shard, const LongJobs::Settings& settings) {
    return long_jobs_.emplace(*this, shard, settings);
  }
  /// Returns an unused name of a queue on `shard`.
  std::string name_on(ShardId shard);
  /// Repeats the request until it succeeds.
  v1::Reply ask(const v1::Request& request);
  /// Queues a move, without waiting for its end.
  void move(ShardId shard, const std::string& target);
  /// Returns the concatenated bodies of the queue's messages.
  std::string browse(const std::string& queue);

  /// Returns the client that fills the disks, which starts with the first call.
  Flood& flood() { return flood_ ? *flood_ : flood_.emplace(*this); }

  /// Returns the source of uneven load, which starts with the first call. Requires a layout in
  /// which `balances` is true.
  Balancing& balancing() { return balancing_ ? *balancing_ : balancing_.emplace(world_, cluster_); }

  World& world() { return world_; }
  Cluster& cluster() { return cluster_; }
  Operator& admin() { return operator_; }
  Network& network() { return network_; }
  Ledger& ledger() { return ledger_; }
  Producer& producer() { return producers_.front(); }
  /// Returns a durable queue on `shard`.
  const QueuePlan& queue_on(ShardId shard) const { return queues_[shard.value]; }

 private:
  void add_random_queue(std::optional<QueuePlan::Kind> kind = {});
  /// Adds a queue with a WorkerPool, and resizes it at a random time within `period`.
  void start_workers(Duration period);
  /// Gives each fair queue new random settings, and pauses or resumes it.
  void change_fair_queues(bool paused);
  /// Gives the replication settings to each node at a random time.
  void convert();
  /// Stops several nodes, at once or in turn, and starts all but one again. That one stays down
  /// until the faults have ended and the liveness check is satisfied.
  void lose_a_node();
  /// Lets each replica lead in turn, and checks that all of them serve the same messages.
  void compare_replicas();

  World world_;
  Network network_{world_};
  Cluster cluster_;
  Faults faults_{world_, network_, cluster_};
  std::optional<Liveness> liveness_;  // only in random runs
  std::deque<QueuePlan> queues_;
  Ledger ledger_{world_};
  Operator operator_{world_, network_, ledger_, cluster_};
  std::deque<Producer> producers_;
  std::deque<Consumer> consumers_;
  std::optional<WorkerPool> workers_;  // only in random runs
  std::optional<LongJobs> long_jobs_;
  std::vector<ContestedQueue> contested_;
  std::deque<RoleClient> role_clients_;
  std::optional<Flood> flood_;
  std::optional<Balancing> balancing_;
  int names_ = 0;
};

}  // namespace segue::simulation
