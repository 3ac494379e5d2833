#pragma once

#include <cstddef>
#include <map>
#include <vector>

#include "common/base/clock.h"
#include "common/base/ids.h"
#include "segue/v1/types.pb.h"

namespace segue::node {

/// Averages a node's load and the work of its shards, over seconds and over minutes. Does no I/O.
/// Not thread-safe. See docs/design/balancing.md.
class LoadMeter {
 public:
  struct ShardSample {
    ShardId shard;
    bool leads = false;
    /// The work since the previous sample. See common/base/work_units.h.
    double work = 0;
  };
  /// What the node has done since the previous sample.
  struct Sample {
    Duration length{};
    /// The share of `length` in which the node was busy.
    double load = 0;
    /// In cores, or 0 if there is no quota.
    double cpu_quota = 0;
    /// How often per second the event loop has slept.
    double wakeups = 0;
    /// All open shards. The meter forgets the others, and restarts one whose role has changed.
    std::vector<ShardSample> shards = {};
  };

  /// Sets the time that the steady values cover.
  void set_period(Duration period) { period_ = period; }
  /// Returns the longest useful time between two samples.
  Duration sample_interval() const;
  /// Requires a positive length.
  void add(const Sample& sample);

  double recent_load() const { return load_.recent(); }
  /// Returns the measurements, without the busiest queue.
  v1::NodeLoad describe() const;

 private:
  /// The history of one rate. A period is divided into slots, and each slot keeps its mean.
  class Series {
   public:
    void add(double rate, Duration length);
    void end_slot();

    bool empty() const { return recent_weight_ == 0; }
    double recent() const { return empty() ? 0 : recent_sum_ / recent_weight_; }
    std::size_t slots() const { return slots_.size(); }
    /// These return recent() until a slot has ended.
    double mean() const;
    double quantile(double fraction) const;

   private:
    double recent_sum_ = 0;
    double recent_weight_ = 0;
    double slot_sum_ = 0;
    double slot_seconds_ = 0;
    std::vector<float> slots_;  // oldest first
  };
  struct Shard {
    bool leads = false;
    Series work;
  };

  Duration period_ = std::chrono::minutes(5);
  Duration in_slot_{};
  double cpu_quota_ = 0;
  Series load_;
  Series wakeups_;
  Series work_;  // of the whole node
  std::map<ShardId, Shard> shards_;
};

}  // namespace segue::node
