#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <unordered_map>
#include <utility>

#include "common/base/clock.h"
#include "node/queues/queue_table.h"
#include "node/shards/retention/absence_clock.h"
#include "node/shards/retention/auto_delete.h"
#include "node/shards/retention/router_clocks.h"

namespace segue::node {

/// Implements x-expires: deletes a queue that has had no consumer, get or declare for that long.
/// The timer restarts when the node does. Queues without the argument cost nothing. Reactor thread
/// only.
class UnusedQueues {
 public:
  /// The references must outlive this object.
  UnusedQueues(QueueTable& queues, AutoDelete& auto_delete, const AbsenceClock& clock,
               const RouterClocks& router_clocks)
      : queues_(queues), auto_delete_(auto_delete), clock_(clock), router_clocks_(router_clocks) {}

  /// Restarts the queue's x-expires timer. Call when the queue is used or its settings change.
  void touch(const Queue& queue);
  /// Restarts the timer of a queue that only one client uses, such as an MQTT session, when its
  /// consumer at the router `peer` has ended. Other routers then cannot stop the timer.
  void touch(const Queue& queue, PeerId peer) { restart(queue, router_clocks_.router_of(peer)); }
  /// Handles a bounded number of due timers. Call once per loop iteration.
  void end_iteration();
  /// Returns the time until the next timer, or Duration::max() if none is running.
  Duration next_in() const;
  /// Returns the time until the queue is deleted, or nullopt if it is in use or never expires.
  std::optional<Duration> time_left(const Queue& queue) const;

 private:
  /// Runs on the clock of `router`, or on the AbsenceClock if that is empty.
  struct Timer {
    std::string router;
    TimePoint until;
  };
  using Order = std::set<std::pair<TimePoint, QueueId>>;

  void restart(const Queue& queue, std::string router);
  void forget(QueueId queue);
  TimePoint now(const std::string& router) const;
  /// Returns the time until the first timer in `order`, or Duration::max() if its clock is stopped.
  Duration next_in(const std::string& router, const Order& order) const;

  QueueTable& queues_;
  AutoDelete& auto_delete_;
  const AbsenceClock& clock_;
  const RouterClocks& router_clocks_;
  std::unordered_map<QueueId, Timer> timers_;
  std::map<std::string, Order> orders_;  // by Timer::router; none is empty
};

}  // namespace segue::node
