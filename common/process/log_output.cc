#include "common/process/log_output.h"

#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <climits>
#include <utility>

namespace segue {
namespace {

/// Returns true once a write of up to PIPE_BUF bytes would succeed or fail without blocking.
bool wait_until_writable(int fd, std::chrono::milliseconds timeout) {
  pollfd entry{fd, POLLOUT, 0};
  return ::poll(&entry, 1, static_cast<int>(timeout.count())) > 0;
}

}  // namespace

LogOutput::LogOutput(int fd, DescribeLoss describe_loss)
    : fd_(fd), describe_loss_(std::move(describe_loss)) {}

LogOutput::~LogOutput() {
  if (drained_.valid()) drained_.wait_for(std::chrono::seconds(1));
  const std::lock_guard lock(mutex_);
  backlog_.clear();
}

void LogOutput::write(std::string_view line) {
  const std::lock_guard lock(mutex_);
  if (backlog_.size() >= kMaxBacklogBytes) {
    ++lost_lines_;
  } else {
    backlog_ += line;
  }
  write_backlog();
  if (backlog_.empty() || draining_) return;
  drained_ = std::async(std::launch::async, [this] { drain(); });
  draining_ = true;
}

void LogOutput::write_backlog() {
  while (!backlog_.empty() && wait_until_writable(fd_, std::chrono::milliseconds(0))) {
    const ssize_t written =
        ::write(fd_, backlog_.data(), std::min<std::size_t>(backlog_.size(), PIPE_BUF));
    if (written <= 0) {
      // Retrying would not help with a full disk or a closed pipe.
      if (errno != EINTR && errno != EAGAIN) backlog_.clear();
      return;
    }
    backlog_.erase(0, static_cast<std::size_t>(written));
    if (lost_lines_ > 0) backlog_ += describe_loss_(std::exchange(lost_lines_, 0));
  }
}

void LogOutput::drain() {
  while (true) {
    wait_until_writable(fd_, std::chrono::milliseconds(100));
    const std::lock_guard lock(mutex_);
    write_backlog();
    draining_ = !backlog_.empty();
    if (!draining_) return;
  }
}

}  // namespace segue
