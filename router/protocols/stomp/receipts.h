#pragma once

#include <cstdint>
#include <list>
#include <string>

#include "common/base/range_set.h"
#include "router/protocols/stomp/frames.h"

namespace segue::router::stomp {

/// Writes RECEIPT and ERROR frames in order, each once all earlier publishes are confirmed. A
/// rejected publish is never confirmed, so no later frame gets its receipt. Not thread-safe.
class Receipts {
 public:
  explicit Receipts(FrameWriter& output) : output_(output) {}

  /// Returns the number of the next publish.
  std::uint64_t add_publish();
  void on_confirmed(NumberRange publishes);
  /// Adds the receipt `id`. Does nothing if it is null.
  void add(const std::string* id);
  /// Adds an error that leaves the connection open.
  void add_error(Status error);

  /// Returns true if the connection must stop reading frames.
  bool backed_up() const { return bytes_ >= kMaxBytes; }
  std::uint64_t memory_bytes() const { return bytes_; }
  void clear();

 private:
  static constexpr std::uint64_t kMaxBytes = 4 << 20;

  struct Answer {
    std::uint64_t after_publish;
    std::string id;
    Status error;  // replaces the receipt

    std::uint64_t bytes() const { return 2 * sizeof *this + id.size() + error.message().size(); }
  };

  void push(Answer answer);
  void write_ready();

  FrameWriter& output_;
  std::uint64_t last_publish_ = 0;
  RangeSet unconfirmed_;
  std::list<Answer> waiting_;
  std::uint64_t bytes_ = 0;
};

}  // namespace segue::router::stomp
