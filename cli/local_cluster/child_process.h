#pragma once

#include <sys/types.h>

#include <optional>
#include <string>
#include <vector>

#include "common/base/status.h"

namespace segue::cli {

/// A child process in its own process group, so that Ctrl-C reaches only the parent. The child is
/// killed when this object is destroyed or when the thread that started it exits. Not thread-safe.
class ChildProcess {
 public:
  struct Options {
    std::string program;  // path of the executable
    std::vector<std::string> arguments;
    std::string log;  // file to append stdout and stderr to; if empty, both are inherited
    std::string directory = {};  // the working directory; if empty, it is inherited
    /// Files to delete first, because the program cannot start while an earlier run's copies exist.
    std::vector<std::string> stale_files = {};
    std::vector<std::string> environment = {};  // NAME=value, overriding the inherited ones
  };

  static Result<ChildProcess> start(const Options& options);
  ~ChildProcess();
  ChildProcess(ChildProcess&& other) noexcept;
  ChildProcess& operator=(ChildProcess&& other) noexcept;

  pid_t pid() const { return pid_; }
  bool running() const { return pid_ > 0 && !ended_; }
  /// Sends a signal if the process is running.
  void signal(int number);

  /// How a process ended.
  struct End {
    int exit_code = -1;  // set on a normal exit
    int signal = 0;      // set if killed by a signal
    /// Returns text such as "exit code 1" or "signal 9 (Killed)".
    std::string text() const;
  };
  /// Returns the exit status, or nullopt if the process is still running. Does not block.
  std::optional<End> poll();
  /// Like poll(), but waits up to `timeout_ms` for the process to exit.
  std::optional<End> wait(int timeout_ms);

 private:
  explicit ChildProcess(pid_t pid) : pid_(pid) {}

  pid_t pid_ = -1;
  std::optional<End> ended_;
};

/// Returns a process's user plus system CPU time, or nullopt if the process does not exist.
std::optional<double> process_cpu_seconds(pid_t pid);

}  // namespace segue::cli
