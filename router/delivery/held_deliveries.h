#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "common/base/clock.h"
#include "common/base/range_set.h"
#include "segue/v1/peer.pb.h"

namespace segue::router {

/// Remembers the positions of one subscription's deliveries, so that a node can find their messages
/// after a failure. See v1::Reclaim.
///
/// An acknowledged delivery stays for about a second, because the node may fail before it has
/// logged the acknowledgement. Its message would otherwise be redelivered after a later one of its
/// group. Acknowledging therefore costs nothing here: each method takes `settled`, the
/// subscription's settled numbers. Not thread-safe.
class HeldDeliveries {
 public:
  /// Limits the runs that are remembered, and with that the work of a node. Further deliveries do
  /// not survive a failure.
  static constexpr std::size_t kMaxRuns = 65536;

  /// Ignores a delivery without a position.
  void add(const v1::NodeDelivery& delivery, const RangeSet& settled, TimePoint now);
  /// Adds the claimed deliveries, which have the numbers up to `count` and no positions yet.
  void add_claimed(std::uint64_t count) { runs_.push_back({.first_number = 1, .count = count}); }
  /// Forgets deliveries that have ended in any way except an acknowledgement.
  void forget(NumberRange numbers) {
    if (!runs_.empty() || numbers.last > last_number_) forgotten_.add(numbers);
  }
  void on_cancelled(NumberRange numbers) { cancelled_.add(numbers); }
  /// Drops what the node has reported about numbers after `delivered`, which will be used again.
  void on_link_ended(std::uint64_t delivered) {
    for (RangeSet* set : {&forgotten_, &cancelled_}) set->remove({delivered + 1, UINT64_MAX - 1});
  }
  /// Notes that the shard has moved together with the unsettled deliveries.
  void move_to(std::uint64_t generation, const RangeSet& settled);
  /// Forgets old acknowledgements if no delivery has done so for long. Returns true if it has.
  bool trim_idle(const RangeSet& settled, TimePoint now);

  v1::Reclaim report(const RangeSet& settled) const;
  /// Replaces all records with the node's answer to report().
  void restore(const v1::Reclaimed& answer, TimePoint now);
  /// Returns the numbers of the remembered deliveries.
  RangeSet numbers() const;
  /// Returns true between add_claimed() and restore().
  bool awaits_positions() const { return !runs_.empty() && runs_.front().lane == 0; }
  std::size_t bytes() const { return runs_.capacity() * sizeof(Run); }

 private:
  struct Run {
    std::uint64_t first_number = 0;
    std::uint64_t count = 0;
    std::uint64_t lane = 0;
    std::uint64_t first_sequence = 0;
    std::uint64_t key = 0;

    NumberRange numbers() const { return {first_number, first_number + count - 1}; }
    Run part(NumberRange numbers) const {
      return {numbers.first, numbers.count(), lane,
              lane == 0 ? 0 : first_sequence + (numbers.first - first_number), key};
    }
  };

  void append(const Run& run);
  /// Removes the deliveries `numbers`, and the forgotten ones.
  void remove(RangeSet numbers);
  /// Removes the deliveries that were already settled at the previous call.
  void trim(const RangeSet& settled, TimePoint now);

  std::vector<Run> runs_;  // in ascending order
  std::uint64_t last_number_ = 0;
  std::uint64_t generation_ = 0;
  RangeSet forgotten_;  // may still be in `runs_`, or may be yet to arrive
  RangeSet cancelled_;
  RangeSet old_settled_;  // at `trimmed_at_`
  TimePoint trimmed_at_{};
  std::size_t untrimmed_ = 0;  // the runs that have arrived since then
};

}  // namespace segue::router
