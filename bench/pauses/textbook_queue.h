#pragma once

#include <cstdint>
#include <memory>
#include <mutex>
#include <string>

#include "common/base/status.h"

namespace segue::bench {

/// A queue as the textbook has it: one data file, and a lock. Its garbage is collected by copying
/// what is valid into a new file, which then takes the old one's place. Any thread.
class TextbookQueue {
 public:
  /// Makes the file in the directory, with so many messages, and syncs it.
  static Result<std::unique_ptr<TextbookQueue>> create(const std::string& directory,
                                                       std::uint64_t messages,
                                                       std::size_t body_bytes);
  /// Removes the file.
  ~TextbookQueue();
  TextbookQueue(const TextbookQueue&) = delete;
  TextbookQueue& operator=(const TextbookQueue&) = delete;

  /// Adds messages, and syncs them together.
  Status publish(std::uint64_t messages);
  /// Leaves out the messages that are acknowledged; the first one is number 1. Returns for how long
  /// the lock was held, in microseconds.
  Result<double> collect(bool (*acknowledged)(std::uint64_t number));

 private:
  TextbookQueue(const std::string& directory, std::size_t record_bytes);
  Status add(std::uint64_t messages);
  /// Returns how many it copied.
  Result<std::uint64_t> copy_valid(int to, bool (*acknowledged)(std::uint64_t number)) const;

  const std::string path_;
  const std::size_t record_bytes_;
  std::mutex mutex_;  // what this baseline is about: held over everything
  int file_ = -1;     // its offset is at its end
  std::uint64_t messages_ = 0;
};

}  // namespace segue::bench
