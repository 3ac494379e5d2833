#pragma once

#include <functional>
#include <future>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <thread>
#include <utility>

#include "common/process/fork_guard.h"
#include "common/zmq/mailbox.h"
#include "common/zmq/zmq_socket.h"

namespace segue::client {

/// An event loop that runs connections, together with the ZeroMQ context of their sockets. A
/// process has at most one per CPU, and each ends with its last user. Thread-safe.
class IoThread {
 public:
  /// Does the work of one connection. Returns when to run again at the latest, or nullopt to end.
  using Task = std::function<std::optional<TimePoint>()>;

  /// Starts a thread if the process has fewer I/O threads than CPUs. Otherwise returns the thread
  /// that has the fewest connections.
  static std::shared_ptr<IoThread> acquire();
  /// Returns true if the caller runs on an I/O thread. Blocking calls must then fail, because the
  /// connection that they would wait for may need the same thread.
  static bool is_current();
  /// Requires that all tasks have ended.
  ~IoThread();

  ZmqContext& context() { return context_; }
  /// Returns the poller in which a task nests its own, with its `fd` as the alias.
  Poller& poller() { return poller_; }
  /// Runs `task` now, and again whenever the Wakeup `fd` is signalled or the task's poller is
  /// ready. The Wakeup need not be cleared. `fd` identifies the task until it ends.
  void add(int fd, Task task);
  /// Runs the task of `fd` one last time, and waits for it. Requires that this run returns nullopt.
  /// Must not be called from that task.
  void finish(int fd);

 private:
  struct Entry {
    Task task;
    TimePoint due{};
    bool running = false;
  };

  IoThread();
  void run();
  void run_task(int fd);
  void post_last_run(int fd, std::shared_ptr<std::promise<void>> ended);

  const ForkGuard fork_;
  SystemClock clock_;
  ZmqContext context_;
  Mailbox mailbox_;

  // Only the I/O thread accesses these members, so they need no lock.
  Poller poller_;
  std::map<int, Entry> tasks_;
  std::set<std::pair<TimePoint, int>> timers_;
  bool stopping_ = false;

  std::thread thread_;
};

}  // namespace segue::client
