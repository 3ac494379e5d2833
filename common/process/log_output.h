#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <future>
#include <mutex>
#include <string>
#include <string_view>

namespace segue {

/// Writes log lines to a descriptor without waiting for its reader. Lines are normally written at
/// once, so a crash loses none. While a pipe or socket is full, they wait in a bounded backlog that
/// a temporary thread drains. Thread-safe.
class LogOutput {
 public:
  static constexpr std::size_t kMaxBacklogBytes = 1 << 20;

  /// Returns the line to write in place of `count` lines that did not fit in the backlog.
  using DescribeLoss = std::function<std::string(std::uint64_t count)>;

  /// Neither owns `fd` nor makes it non-blocking, because other processes may share it.
  LogOutput(int fd, DescribeLoss describe_loss);
  /// Waits up to a second for the backlog to be written.
  ~LogOutput();

  /// `line` includes its newline.
  void write(std::string_view line);

 private:
  /// Writes as much of the backlog as the descriptor accepts. Requires the lock.
  void write_backlog();
  void drain();

  const int fd_;
  const DescribeLoss describe_loss_;
  std::mutex mutex_;  // keeps the writes of callers and of the draining thread in order
  std::string backlog_;
  std::uint64_t lost_lines_ = 0;
  bool draining_ = false;
  std::future<void> drained_;  // last, because its destructor joins the thread
};

}  // namespace segue
