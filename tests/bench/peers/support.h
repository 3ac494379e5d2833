#pragma once

#include <poll.h>

#include <chrono>
#include <condition_variable>
#include <cstdio>
#include <cstdlib>
#include <mutex>
#include <string>
#include <vector>

#include "broker.h"

namespace segue::bench::peers {

/// Prints an error and ends the process, from any thread. A run with an error has no valid result.
[[noreturn]] inline void fail(const std::string& message) {
  std::fprintf(stderr, "error: %s\n", message.c_str());
  std::_Exit(1);
}

/// Waits up to `timeout` for `events` on a socket. Returns false if none occurred.
inline bool wait_for_socket(int socket, short events, std::chrono::microseconds timeout) {
  pollfd request{socket, events, 0};
  const timespec limit{timeout.count() / 1'000'000, timeout.count() % 1'000'000 * 1000};
  return ::ppoll(&request, 1, &limit, nullptr) > 0;
}

/// Passes confirms from a client library's thread to the publishing thread.
class ConfirmInbox {
 public:
  /// Adds the messages from `first` to `last`, inclusive.
  void add(MessageNumber first, MessageNumber last) {
    {
      const std::lock_guard lock(mutex_);
      for (auto number = first; number <= last; ++number) numbers_.push_back(number);
    }
    added_.notify_one();
  }

  /// Implements `Sender::poll()`.
  void take(std::chrono::microseconds timeout, std::vector<MessageNumber>& confirmed) {
    std::unique_lock lock(mutex_);
    if (timeout.count() > 0) added_.wait_for(lock, timeout, [&] { return !numbers_.empty(); });
    confirmed.insert(confirmed.end(), numbers_.begin(), numbers_.end());
    numbers_.clear();
  }

 private:
  std::mutex mutex_;
  std::condition_variable added_;
  std::vector<MessageNumber> numbers_;
};

}  // namespace segue::bench::peers
