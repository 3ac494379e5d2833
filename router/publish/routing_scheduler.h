#pragma once

#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <string>

#include "common/base/step.h"
#include "common/routing/routing_budget.h"
#include "router/session/session.h"

namespace segue::router {

/// Shares the routing budget of each loop iteration. While the budget lasts, a batch is routed on
/// arrival. After that, work waits here. Virtual hosts take turns, and so do the sessions within
/// each, so a tenant gains nothing by opening more connections. Not thread-safe.
class RoutingScheduler {
 public:
  /// A task that returns kRetryLater with budget left waits for an event, such as a confirm. It
  /// runs again in the next loop iteration, but does not keep the loop from sleeping.
  using Task = std::function<Step()>;

  explicit RoutingScheduler(RoutingBudget& budget) : budget_(budget) {}

  RoutingBudget& budget() { return budget_; }
  /// Returns true if the session's new work need not wait.
  bool may_start(const Session& session) const {
    return idle() && !budget_.exhausted() && !is_waiting(session);
  }
  bool is_waiting(const Session& session) const { return tasks_.contains(session.id()); }
  /// Returns true if no task waits for the budget.
  bool idle() const { return turns_.empty(); }
  bool empty() const { return tasks_.empty(); }

  /// Queues `task` after the session's other tasks. Its `bytes` count as the session's memory.
  void defer(Session& session, std::uint64_t bytes, Task task);
  /// Drops the session's tasks. Call it before the session is destroyed, but not from a task.
  void forget(const Session& session);
  /// Refills the budget and spends it on waiting tasks. Call it once per loop iteration.
  void run();

 private:
  struct Waiting {
    Task task;
    std::uint64_t bytes;
  };
  using Vhosts = std::map<std::string, std::list<Session*>>;

  void add_turn(Session& session);
  /// Runs the session's tasks until the budget runs out. Returns kDone if none is left.
  Step serve(Session& session);

  RoutingBudget& budget_;
  std::map<SessionId, std::list<Waiting>> tasks_;
  // The waiting sessions of each virtual host, and those virtual hosts, in the order of their
  // turns.
  Vhosts vhosts_;
  std::list<Vhosts::iterator> turns_;
  std::list<Session*> blocked_;  // their first tasks wait for an event
};

}  // namespace segue::router
