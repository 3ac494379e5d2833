#pragma once

#include <cstddef>
#include <cstdint>

namespace segue::demo {

/// Assigns records to producers round-robin. Each producer publishes its records in file order,
/// once per pass, with sequence numbers starting at 1. Immutable.
class PublishPlan {
 public:
  /// Plans enough full passes to reach `min_messages`, and at least one. Uses at most one producer
  /// per record. Requires `records` and `producers` >= 1.
  PublishPlan(std::size_t records, std::size_t producers, std::uint64_t min_messages);

  struct Item {
    std::uint64_t pass = 0;  // from 1
    std::size_t record = 0;  // from 0
    bool operator==(const Item&) const = default;
  };

  std::size_t records() const { return records_; }
  std::size_t producers() const { return producers_; }
  std::uint64_t passes() const { return passes_; }
  std::uint64_t total() const { return passes_ * records_; }
  /// Returns the number of messages that `producer` (0-based) publishes.
  std::uint64_t count(std::size_t producer) const { return passes_ * share(producer); }
  /// Returns the pass and record of message `seq`. Requires 1 <= seq <= count(producer).
  Item item(std::size_t producer, std::uint64_t seq) const;

 private:
  // Returns the number of records assigned to `producer`.
  std::uint64_t share(std::size_t producer) const;

  std::size_t records_;
  std::size_t producers_;
  std::uint64_t passes_;
};

}  // namespace segue::demo
