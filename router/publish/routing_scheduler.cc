#include "router/publish/routing_scheduler.h"

#include <utility>

namespace segue::router {

namespace {

// The least work that a task is charged, which covers requests and settles.
constexpr std::uint64_t kTaskWork = 200;
// Tasks that may run without a budget. Settles thus follow their publishes at once, before a client
// that has seen the confirms can close its session.
constexpr int kMaxOverdrawnTasks = 256;

}  // namespace

void RoutingScheduler::defer(Session& session, std::uint64_t bytes, Task task) {
  std::list<Waiting>& tasks = tasks_[session.id()];
  if (tasks.empty()) add_turn(session);
  tasks.push_back({std::move(task), bytes});
  session.ledger()->waiting_bytes += bytes;
}

void RoutingScheduler::add_turn(Session& session) {
  const auto [vhost, added] = vhosts_.try_emplace(session.identity().vhost);
  vhost->second.push_back(&session);
  if (added) turns_.push_back(vhost);
}

void RoutingScheduler::forget(const Session& session) {
  if (tasks_.erase(session.id()) == 0) return;
  for (auto& [name, sessions] : vhosts_) std::erase(sessions, &session);
  std::erase(blocked_, &session);
}

void RoutingScheduler::run() {
  budget_.refill();
  for (; !blocked_.empty(); blocked_.pop_front()) add_turn(*blocked_.front());
  while (!turns_.empty() && !budget_.exhausted()) {
    std::list<Session*>& sessions = turns_.front()->second;
    while (!sessions.empty() && !budget_.exhausted()) {
      if (serve(*sessions.front()) == Step::kRetryLater)
        (budget_.exhausted() ? sessions : blocked_).push_back(sessions.front());
      sessions.pop_front();
    }
    if (sessions.empty()) {
      vhosts_.erase(turns_.front());
    } else {
      turns_.push_back(turns_.front());
    }
    turns_.pop_front();
  }
}

Step RoutingScheduler::serve(Session& session) {
  std::list<Waiting>& tasks = tasks_.at(session.id());
  int overdrawn = 0;
  for (; !tasks.empty() && !session.ended(); tasks.pop_front()) {
    if (budget_.exhausted() && ++overdrawn > kMaxOverdrawnTasks) return Step::kRetryLater;
    if (tasks.front().task() == Step::kRetryLater) return Step::kRetryLater;
    budget_.spend(kTaskWork);
    session.ledger()->waiting_bytes -= tasks.front().bytes;
  }
  tasks_.erase(session.id());
  return Step::kDone;
}

}  // namespace segue::router
