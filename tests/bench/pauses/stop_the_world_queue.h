#pragma once

#include <cstdint>
#include <memory>
#include <mutex>
#include <string>

#include "common/base/status.h"

namespace segue::bench {

/// A baseline queue with one data file and one lock. Garbage collection holds the lock while it
/// copies the live messages to a new file. Thread-safe.
class StopTheWorldQueue {
 public:
  /// Creates the data file in `directory`, fills it with `messages` messages and syncs it.
  static Result<std::unique_ptr<StopTheWorldQueue>> create(const std::string& directory,
                                                           std::uint64_t messages,
                                                           std::size_t body_bytes);
  /// Removes the file.
  ~StopTheWorldQueue();
  StopTheWorldQueue(const StopTheWorldQueue&) = delete;
  StopTheWorldQueue& operator=(const StopTheWorldQueue&) = delete;

  /// Adds messages, and syncs them together.
  Status publish(std::uint64_t messages);
  /// Rewrites the file without the acknowledged messages, which are numbered from 1. Returns how
  /// long the lock was held, in microseconds.
  Result<double> collect(bool (*acknowledged)(std::uint64_t number));

 private:
  StopTheWorldQueue(const std::string& directory, std::size_t record_bytes);
  Status add(std::uint64_t messages);
  /// Copies the unacknowledged messages to the file descriptor `to`. Returns how many it copied.
  Result<std::uint64_t> copy_valid(int to, bool (*acknowledged)(std::uint64_t number)) const;

  const std::string path_;
  const std::size_t record_bytes_;
  std::mutex mutex_;  // deliberately held across I/O: the benchmark measures that pause
  int file_ = -1;     // file descriptor; its offset stays at the end of the file for appends
  std::uint64_t messages_ = 0;
};

}  // namespace segue::bench
