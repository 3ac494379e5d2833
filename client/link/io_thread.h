#pragma once

#include <sys/types.h>

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <thread>
#include <utility>

#include "common/net/mailbox.h"
#include "common/net/zmq_socket.h"

namespace segue::client {

/// An event loop that runs connections, together with the ZeroMQ context of their sockets. A
/// process has at most one per CPU, and each ends with its last user. Thread-safe.
class IoThread {
 public:
  /// Does the work of one connection. Returns when to run again at the latest, or nullopt to end.
  using Task = std::function<std::optional<TimePoint>()>;

  /// Returns a new thread if there are fewer than CPUs, and otherwise the one with the fewest
  /// users.
  static std::shared_ptr<IoThread> acquire();
  /// Returns true on any I/O thread, where a call must not wait for any connection.
  static bool is_current();
  /// Requires that all tasks have ended.
  ~IoThread();

  ZmqContext& context() { return context_; }
  /// Runs `task` now, and again whenever `fd` is readable. `fd` identifies the task until it ends.
  void add(int fd, Task task);
  /// Blocks until the task of `fd` has ended, which its next run must do. Must not be called from
  /// that task.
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

  const pid_t process_;
  SystemClock clock_;
  ZmqContext context_;
  Mailbox mailbox_;

  // Used only by `thread_`.
  Poller poller_;
  std::map<int, Entry> tasks_;
  std::set<std::pair<TimePoint, int>> timers_;
  bool stopping_ = false;

  std::thread thread_;
};

}  // namespace segue::client
