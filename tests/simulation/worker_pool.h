#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "segue/v1/catalog.pb.h"
#include "tests/simulation/worker.h"

namespace segue::simulation {

class Simulation;

/// A queue with keys that is resized while workers with long jobs, a poison message and batched
/// acknowledgements consume it. Checks that each key stays in order and with one worker, and that
/// the other keys keep moving.
class WorkerPool {
 public:
  /// Asks the operator to declare the queue `name`. `simulation` must outlive the pool.
  WorkerPool(Simulation& simulation, std::string name);

  /// Starts the workers. Requires that `queue` is declared, has the kind kJobs and outlives them.
  void start(const QueuePlan& queue);
  /// Asks for a random number of partitions, without waiting for the answer.
  void resize();
  /// Runs the liveness checks, and leaves the queue empty. Call when the faults have ended, the
  /// cluster has settled and the producers have finished.
  void finish();

  // ---- For the workers

  const QueuePlan& queue() const { return *queue_; }
  /// Decides whether this attempt at a job fails. With strict order, any job may fail now and then.
  bool fails(Ledger::MessageId id) {
    return !released_ && (id == poison_ || (strict_ && world_.one_in(8)));
  }
  void on_delivered(const Worker& worker, std::uint64_t tag, Ledger::MessageId id);
  /// Fails the run if an overlap has lasted too long. Returns true if `worker` is part of one, and
  /// must therefore keep its deliveries.
  bool review_overlaps(const Worker& worker);
  void on_acknowledged(Ledger::MessageId id) { jobs_[id].acknowledged = true; }

 private:
  /// The history of one message. A partition set is identified by the id of its first partition,
  /// which grows with each resize.
  struct Job {
    std::uint64_t min_set = 0;             // the message is in this set or a later one
    std::optional<std::uint64_t> max_set;  // the newest set at its first delivery
    std::set<std::string> workers;         // those that have received it
    bool acknowledged = false;             // by any worker, which a fault may have undone
  };

  /// Two deliveries of a key that cannot both be valid. After a fault, a redelivery may arrive just
  /// before the revocation of the first delivery, so this is a failure only if it lasts.
  struct Overlap {
    std::array<std::pair<const Worker*, std::uint64_t>, 2> tags;
    TimePoint deadline;
    std::string failure;
  };

  void find_overlaps(const Worker& worker, std::uint64_t tag, Ledger::MessageId id);
  void check_group_order(const Worker& worker, Ledger::MessageId id);
  void check_strict_order(Ledger::MessageId id);
  void check_older_partitions(Ledger::MessageId id);
  /// Checks that the prompt worker receives every message that no other worker blocks.
  void check_other_keys_flow();
  /// Checks that all partitions get turns at one worker's small prefetch limit.
  void check_partitions_take_turns();
  /// Returns a message that the prompt worker could receive or still holds, if there is one.
  std::optional<Ledger::MessageId> find_deliverable();

  /// Publishes one message for each of `keys`, and runs until all are confirmed.
  void publish(std::vector<std::uint32_t> keys);
  /// Like Simulation::run_until(), but for a condition that is too costly to test at every event.
  void poll_until(const std::string& goal, const std::function<bool()>& done);
  void drain();
  /// Returns the confirmed messages that no worker has acknowledged.
  std::vector<Ledger::MessageId> unfinished();
  std::uint32_t key_of(Ledger::MessageId id) const;
  /// Returns the definition of the queue at each node that serves a shard, oldest set first.
  std::vector<const v1::QueueDefinition*> definitions();
  /// Returns true if a partition is draining, or a node lacks the last requested set.
  bool is_resizing();

  Simulation& simulation_;
  World& world_;
  Ledger& ledger_;
  const std::string name_;
  const QueuePlan* queue_ = nullptr;
  const bool groups_ = world_.one_in(2);
  const bool strict_ = groups_ && world_.one_in(2);
  const bool fair_ = world_.one_in(2);
  const bool has_poison_ = world_.one_in(2);
  std::uint32_t partitions_ = 0;  // as last requested
  std::optional<Ledger::MessageId> poison_;
  bool released_ = false;       // true once the workers acknowledge everything
  std::deque<Worker> workers_;  // the first one is prompt
  std::map<Ledger::MessageId, Job> jobs_;
  std::vector<Ledger::MessageId> deliveries_;
  std::vector<Overlap> overlaps_;
  /// Pairs of a message and a later one that overtook it. That is a failure unless the ledger
  /// exempts one of them, which it may learn only afterwards.
  std::vector<std::pair<Ledger::MessageId, Ledger::MessageId>> overtaken_;
};

}  // namespace segue::simulation
