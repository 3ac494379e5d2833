#pragma once

#include <cstdint>
#include <optional>

#include "common/base/clock.h"
#include "common/base/cluster_clock.h"
#include "common/process/logging.h"
#include "node/base/load_meter.h"
#include "node/base/peer/link_server.h"
#include "node/catalog/node_catalog.h"
#include "node/cluster/history/node_history.h"
#include "node/cluster/placement/placement_controller.h"
#include "node/cluster/replication/replicator.h"
#include "node/node_platform.h"
#include "node/queues/traffic_meter.h"
#include "node/shards/dead_letter/dead_letter_links.h"
#include "node/shards/host/memory_data_center.h"
#include "storage/api/disk_log.h"

namespace segue::node {

/// The body of the node's event loop. Each iteration dispatches frames, commits and timers, and
/// flushes the resulting work. Never sleeps. The thread that runs it owns all of the node's state.
class Reactor {
 public:
  struct Parts {
    storage::DiskLog& disk;
    MemoryDataCenter& memory;
    NodeCatalog& catalog;
    DeadLetterLinks& dead_letters;
    PlacementController& placement;
    Replicator& replicator;
    NodeHistory& history;
    LoadMeter& load;
    NodePlatform& platform;
    LinkServer& links;
    ClusterClock& cluster_clock;
    const Clock& clock;
    Logger& log;
  };

  /// The objects in `parts` must outlive the reactor.
  Reactor(Parts parts, Duration shutdown_timeout);

  /// Runs one loop iteration. Returns true if more work is pending, so the loop must not sleep.
  bool run_iteration();
  /// Returns how long the loop may sleep unless a frame arrives or the disk wakes it. May be
  /// negative.
  Duration idle_time() const;

  /// Returns when the last iteration began.
  TimePoint now() const { return now_; }

  /// Begins a clean shutdown: hands over replicated shards, stops reading from peers and writes
  /// checkpoints.
  void stop();
  bool is_stopping() const { return stopping_; }
  /// Ends a shutdown without waiting for its checkpoints.
  void skip_checkpoints();
  /// Returns true once a shutdown is complete or has timed out.
  bool is_finished() const;
  /// Closes the incoming links. Call after the last iteration.
  void finish();

  const DeclareWaits& declare_waits() const { return declare_waits_; }

  /// Sets the process's resident memory, for the state reported to peers.
  void set_resident_bytes(std::uint64_t bytes) { resident_bytes_ = bytes; }

 private:
  /// Applies the records that the WAL has committed. Returns true if there were any.
  bool take_commits();
  /// Turns the work of this iteration into log records and deliveries, and starts writing the
  /// records. Returns true if some have committed already.
  bool propose_and_deliver();
  /// Handles frames from routers and other nodes. Returns true if more may be waiting.
  bool read_frames();
  void tick();
  void sample_declare_waits();
  void sample_load();
  void drain();
  /// Updates the node state reported to peers.
  void report_state();

  Parts parts_;
  Duration shutdown_timeout_;
  std::uint64_t resident_bytes_ = 0;
  TrafficMeter client_publishes_;
  DeclareWaits declare_waits_;
  BacklogMonitor& backlogs_;
  TimePoint now_;
  TimePoint started_;
  TimePoint next_tick_{};
  std::optional<TimePoint> load_sampled_at_;
  bool catalog_committed_ = false;  // the effects of a catalog change take another iteration
  bool reported_blocked_ = false;
  TimePoint alarm_began_{};  // valid while `reported_blocked_`
  bool reported_leading_ = false;
  bool reported_reaching_leader_ = false;
  CatalogIndex last_reported_index_;
  /// A new link is reported at once, so that the other routers know a router before it is ready.
  std::uint64_t reported_links_ = 0;
  CatalogIndex proposed_at_tick_;  // the catalog's last proposal at the previous tick
  bool catalog_is_slow_ = false;   // see NodeState
  bool stopping_ = false;
  bool draining_ = false;
  bool checkpointed_ = false;
  bool forced_stop_ = false;
  TimePoint deadline_ = TimePoint::max();
};

}  // namespace segue::node
