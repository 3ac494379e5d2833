#pragma once

#include <chrono>
#include <deque>
#include <map>
#include <set>
#include <string>
#include <utility>

#include "common/base/clock.h"
#include "common/base/ids.h"

namespace segue::node {

/// Measures, on the catalog leader, how long declares wait for each router and node.
///
/// A declare waits until its change has committed, and then until every follower has applied it
/// (docs/decisions/0015). This class samples both stages, so its cost does not depend on the number
/// of declares. A process is charged for the time between two samples if one change has waited for
/// it throughout. Does no I/O. Reactor thread only.
class DeclareWaits {
 public:
  /// recent() covers this period.
  static constexpr Duration kPeriod = std::chrono::minutes(1);

  /// The time between samples while the catalog is changing. It is short enough to notice a CPU
  /// quota, which stops a process for less than 100 ms at a time.
  static constexpr Duration kBusyInterval = std::chrono::milliseconds(20);

  /// The state of the catalog's changes at one moment. It is empty unless this node leads.
  struct Progress {
    CatalogIndex proposed = {};
    CatalogIndex committed = {};
    /// The change that the oldest delayed reply waits for, and the followers that lack it.
    CatalogIndex awaited = {};
    std::set<std::string> lagging_followers = {};
    /// The nodes that the next commit waits for. Empty without replication.
    std::set<std::string> slowest_replicas = {};
  };

  /// `self` is this node's id.
  explicit DeclareWaits(std::string self) : self_(std::move(self)) {}

  /// Returns when sample() must be called next.
  TimePoint next_sample() const { return next_sample_; }
  /// Charges the time since the previous sample. While the catalog is not changing, the next sample
  /// is due at `next_tick`, so that it needs no wake-up of its own.
  void sample(const Progress& progress, TimePoint now, TimePoint next_tick);
  /// Returns how long declares have waited for each process during the last kPeriod, by id. Omits
  /// the processes that they have not waited for.
  std::map<std::string, Duration> recent() const;

 private:
  struct Wait {
    TimePoint ended;
    Duration length;
  };

  void forget_old_waits(TimePoint now);

  const std::string self_;
  std::map<std::string, std::deque<Wait>> waits_;  // by process id, oldest first
  TimePoint next_sample_{};
  TimePoint busy_until_{};
  // The remaining members describe the previous sample.
  TimePoint sampled_at_{};
  CatalogIndex proposed_;
  CatalogIndex committed_;
  Duration uncharged_pause_{};
};

}  // namespace segue::node
