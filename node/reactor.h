#pragma once

#include <functional>

#include "common/base/clock.h"
#include "common/net/zmq_socket.h"
#include "common/process/logging.h"
#include "common/process/memory_gauge.h"
#include "common/process/memory_trim.h"
#include "node/catalog/node_catalog.h"
#include "node/dead_letter/dead_letter_links.h"
#include "node/host/memory_data_center.h"
#include "node/peer/link_server.h"
#include "storage/api/disk_log.h"

namespace segue::node {

/// The node's event loop. Each iteration dispatches frames, commits and timers, flushes the
/// resulting work, and sleeps if none is pending. The thread that runs it owns all of the node's
/// state.
class Reactor {
 public:
  struct Parts {
    storage::DiskLog& disk;
    MemoryDataCenter& memory;
    NodeCatalog& catalog;
    DeadLetterLinks& dead_letters;
    LinkServer& links;
    Poller& poller;  // watches the sockets, `wakeup` and `signals`
    Wakeup& wakeup;
    ShutdownSignals& signals;
    const Clock& clock;
    Logger& log;
  };

  /// The objects in `parts` must outlive the reactor.
  Reactor(Parts parts, Duration shutdown_timeout);

  /// Runs the event loop until SIGTERM or SIGINT. Then stops reading from peers, writes
  /// checkpoints, and returns within the shutdown timeout. A second signal skips the checkpoints.
  /// That loses nothing, because the next start replays the WAL.
  void run();
  /// Begins a clean shutdown, as the first signal does. run() completes it.
  void stop();
  /// Runs one loop iteration. Returns true if more work is pending, so the loop must not sleep.
  bool run_iteration();

 private:
  bool take_commits();
  void tick();
  /// Updates the node state reported to peers. Returns the bytes of memory used by messages.
  std::uint64_t report_state();
  void sleep();
  void on_signal();
  bool is_finished() const;

  Parts parts_;
  Duration shutdown_timeout_;
  MemoryTrim memory_trim_;
  MemoryGauge memory_gauge_{parts_.memory.state().memory_limit(), parts_.clock};
  TimePoint now_;
  TimePoint started_;
  TimePoint next_tick_{};
  bool reported_blocked_ = false;
  bool draining_ = false;
  bool checkpointed_ = false;
  bool forced_stop_ = false;
  TimePoint deadline_ = TimePoint::max();
};

}  // namespace segue::node
