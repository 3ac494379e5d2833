#pragma once

#include <functional>

#include "common/base/clock.h"
#include "common/net/zmq_socket.h"
#include "common/process/logging.h"
#include "common/process/memory_trim.h"
#include "node/catalog/node_catalog.h"
#include "node/dead_letter/dead_letter_links.h"
#include "node/host/memory_data_center.h"
#include "node/peer/link_server.h"
#include "storage/api/disk_data_center.h"

namespace segue::node {

/// The node's loop: brings frames, commits and timers to whom they concern, lets everybody end the
/// turn in the right order, and sleeps when there is nothing to do. The one thread that all of the
/// node's state belongs to.
class Reactor {
 public:
  struct Parts {
    storage::DiskDataCenter& disk;
    MemoryDataCenter& queues;
    NodeCatalog& catalog;
    DeadLetterLinks& dead_letters;
    LinkServer& links;
    Poller& poller;  // has the sockets, the wakeup and the signals
    Wakeup& wakeup;
    ShutdownSignals& signals;
    const Clock& clock;
    Logger& log;
  };

  /// What the parts refer to outlives the reactor.
  Reactor(Parts parts, Duration shutdown_timeout);

  /// Runs until SIGTERM or SIGINT; then stops reading from peers, makes checkpoints, and returns
  /// within the shutdown timeout. A second signal returns at once (the log has everything).
  void run();

 private:
  /// One round without sleeping. True: there is more to do at once.
  bool turn();
  bool take_commits();
  void tick();
  /// To all peers that want it. Returns the bytes of memory that messages take.
  std::uint64_t tell_state();
  void sleep();
  void on_signal();
  bool is_finished() const;

  Parts parts_;
  Duration shutdown_timeout_;
  MemoryTrim memory_;
  TimePoint now_;
  TimePoint started_;
  TimePoint next_tick_{};
  bool told_blocked_ = false;
  bool draining_ = false;
  bool checkpointed_ = false;
  bool hurry_ = false;
  TimePoint deadline_ = TimePoint::max();
};

}  // namespace segue::node
