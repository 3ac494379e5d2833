#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <string_view>

#include "tests/simulation/long_job_worker.h"

namespace segue::simulation {

class Simulation;

/// A queue with strict order whose jobs outlast the faults. Checks that a job which stays with its
/// worker runs once, and that a worker which loses one is told.
///
/// Two deliveries of a key may overlap, because a worker cannot know at once that it has lost one.
/// The checks therefore judge an overlap by what the broker says afterwards.
class LongJobs {
 public:
  static constexpr std::uint32_t kKeys = 6;

  struct Settings {
    std::uint32_t partitions = 1;
    bool single_active = false;
    int claiming_workers = 2;
    int plain_workers = 0;
    /// 0 selects a scripted run, whose jobs last until finish() and whose acks are all confirmed.
    Duration longest_job{};

    static Settings random(World& world);
  };

  /// Declares the queue on `shard`, starts the workers and publishes two jobs for each key.
  /// `simulation` must outlive this object.
  LongJobs(Simulation& simulation, ShardId shard, const Settings& settings);

  /// Publishes more jobs, and may resize the queue, at random times within `period`.
  void vary_within(Duration period);
  /// Checks that every lost delivery is revoked, and shortens the remaining jobs. Call when the
  /// faults have ended and the cluster has settled.
  void finish();
  /// Checks that each message left in order, and by its own ack. Call when the queue is empty.
  void check_complete();

  bool is_idle() const {
    return !std::ranges::contains(runs_, JobRun::State::kRunning, &JobRun::state);
  }
  const std::deque<JobRun>& runs() const { return runs_; }
  std::deque<LongJobWorker>& workers() { return workers_; }

  // ---- For the workers

  const QueuePlan& queue() const { return queue_; }
  bool is_scripted() const { return settings_.longest_job == 0ns; }
  /// Records a delivery. The result stays valid as long as this object.
  JobRun& start(const LongJobWorker& worker, Ledger::MessageId message);
  bool may_end(const JobRun& run) const;
  /// Returns a run that cannot be valid if `run` is, and that is running or proven. Otherwise null.
  const JobRun* find_rival(const JobRun& run) const;
  /// Records that the broker has confirmed the ack of a delivery that it has not revoked.
  void on_proven(JobRun& run);

 private:
  void declare(std::uint32_t partitions);
  bool exclude_each_other(const JobRun& earlier, const JobRun& later) const;
  /// Returns true if a resend after a resize may have stored the message twice.
  bool may_have_copies(Ledger::MessageId message) const;
  void fail(std::string_view problem, const JobRun& one, const JobRun& other);

  Simulation& simulation_;
  World& world_;
  Ledger& ledger_;
  const Settings settings_;
  const QueuePlan queue_;
  /// If true, a job with a rival continues, so that only a revocation can end the overlap.
  const bool rivals_persist_ = world_.one_in(2);
  bool is_resized_ = false;
  bool is_finishing_ = false;
  std::deque<JobRun> runs_;  // in the order of their starts
  std::deque<LongJobWorker> workers_;
};

}  // namespace segue::simulation
