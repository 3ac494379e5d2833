#pragma once

#include <cstddef>
#include <list>
#include <span>
#include <string>
#include <string_view>

#include "common/base/bytes.h"

namespace segue::tcp {

/// Bytes that wait to be written to a socket: text, and between it references to large bodies. Not
/// thread-safe.
class OutputQueue {
 public:
  /// Stands for `text` followed by `body`. Either may be empty.
  struct Part {
    std::string text;
    SharedBytes body;
  };

  OutputQueue() = default;
  OutputQueue(std::string text) : tail_(std::move(text)), size_(tail_.size()) {}

  std::size_t size() const { return size_; }
  bool empty() const { return size_ == 0; }
  /// Returns the queue's own memory. The bodies are left to their MemoryAccount.
  std::size_t memory_bytes() const { return size_ - body_bytes_ + kPartBytes * parts_.size(); }

  void add(std::string text);
  void add(SharedBytes body);
  /// Requires that nothing has been popped from `other`.
  void add(OutputQueue other);

  /// Fills `pieces` with views of the first bytes, up to `max_bytes`. Returns the pieces that it
  /// has used. They are valid until the queue changes.
  std::span<std::string_view> peek(std::span<std::string_view> pieces, std::size_t max_bytes) const;
  /// Removes the first `bytes`. Requires that there are that many.
  void pop(std::size_t bytes);
  /// Returns the contents, and leaves the queue empty. Requires that nothing has been popped.
  std::list<Part> take_parts();

 private:
  static constexpr std::size_t kPartBytes = sizeof(Part) + 32;  // with the list's node

  std::list<Part> parts_;
  std::string tail_;  // follows the parts, so that a queue without bodies needs no list node
  std::size_t size_ = 0;
  std::size_t body_bytes_ = 0;   // included in size_
  std::size_t popped_text_ = 0;  // of the first part's text, or else of tail_
};

}  // namespace segue::tcp
