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
  /// May return kRetryLater only if the budget is exhausted.
  using Task = std::function<Step()>;

  RoutingBudget& budget() { return budget_; }
  /// Returns true if new work need not wait.
  bool may_start() const { return idle() && !budget_.exhausted(); }
  bool is_waiting(const Session& session) const { return tasks_.contains(session.id()); }
  bool idle() const { return turns_.empty(); }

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

  /// Runs the session's tasks until the budget runs out. Returns kDone if none is left.
  Step serve(Session& session);

  RoutingBudget budget_;
  std::map<SessionId, std::list<Waiting>> tasks_;
  // The waiting sessions of each virtual host, and those virtual hosts, in the order of their
  // turns.
  Vhosts vhosts_;
  std::list<Vhosts::iterator> turns_;
};

}  // namespace segue::router
