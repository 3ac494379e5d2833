#pragma once

#include <cstddef>
#include <cstdint>

namespace segue::demo {

/// Assigns the input file's records to producers round-robin. The file may be published several
/// times, and each repetition is called a pass. Each producer publishes its records in file order,
/// with sequence numbers starting at 1. Immutable.
class PublishPlan {
 public:
  /// Plans to publish the whole file as often as needed to reach `min_messages`, and at least once.
  /// Uses no more producers than there are records. Requires `records` and `producers` >= 1.
  PublishPlan(std::size_t records, std::size_t producers, std::uint64_t min_messages);

  struct Item {
    std::uint64_t pass = 0;  // which repetition of the input file, starting at 1
    std::size_t record = 0;  // 0-based index of the record in the input file
    bool operator==(const Item&) const = default;
  };

  std::size_t records() const { return records_; }
  std::size_t producers() const { return producers_; }
  std::uint64_t passes() const { return passes_; }
  std::uint64_t total() const { return passes_ * records_; }
  /// Returns the number of messages that `producer` (0-based) publishes.
  std::uint64_t count(std::size_t producer) const { return passes_ * share(producer); }
  /// Maps a producer's sequence number to the input record that it publishes. Requires 1 <= seq <=
  /// count(producer).
  Item item(std::size_t producer, std::uint64_t seq) const;

 private:
  // Returns the number of records assigned to `producer`.
  std::uint64_t share(std::size_t producer) const;

  std::size_t records_;
  std::size_t producers_;
  std::uint64_t passes_;
};

}  // namespace segue::demo
