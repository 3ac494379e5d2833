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
/// (docs/decisions/0015). This class samples both stages at each tick, so a declare costs it
/// nothing. A process is charged for a tick if one change has waited for it during that entire
/// tick, so waits of less than a tick go unnoticed. Does no I/O. Reactor thread only.
class DeclareWaits {
 public:
  /// recent() covers this period.
  static constexpr Duration kPeriod = std::chrono::minutes(1);

  /// The state of the catalog's changes at one tick. It is empty unless this node leads.
  struct Progress {
    CatalogIndex proposed = {};
    CatalogIndex committed = {};
    /// The change that the oldest delayed reply waits for, and the followers that lack it.
    CatalogIndex awaited = {};
    std::set<std::string> lagging_followers = {};
    /// The nodes that the next commit waits for. Empty without replication.
    std::set<std::string> slowest_replicas = {};
  };

  /// `self` is this node's id. `tick` is the interval at which on_tick() is normally called.
  DeclareWaits(std::string self, Duration tick) : self_(std::move(self)), tick_(tick) {}

  void on_tick(const Progress& progress, TimePoint now);
  /// Returns how long declares have waited for each process during the last kPeriod, by id. Omits
  /// the processes that they have not waited for.
  std::map<std::string, Duration> recent() const;

 private:
  struct Wait {
    TimePoint ended;
    Duration length;
  };

  const std::string self_;
  const Duration tick_;
  std::map<std::string, std::deque<Wait>> waits_;  // by process id, oldest first
  // The remaining members describe the previous tick.
  TimePoint ticked_at_{};
  CatalogIndex proposed_;
  CatalogIndex committed_;
  Duration uncharged_pause_{};
};

}  // namespace segue::node
