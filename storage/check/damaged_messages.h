#pragma once

#include <cstdint>
#include <limits>
#include <map>
#include <optional>

#include "common/base/ids.h"
#include "common/base/range_set.h"
#include "storage/check/log_content.h"

namespace segue::storage {

/// Collects the corrupt messages found in segment files and counts the lost ones. Not thread-safe.
class DamagedMessages {
 public:
  /// Records that the node has already moved a corrupt message to its quarantine file, so the check
  /// must not count that message as newly lost.
  void mark_quarantined(QueueId queue, Sequence sequence) { add(quarantined_, queue, sequence); }
  bool is_quarantined(QueueId queue, Sequence sequence) const {
    const auto found = quarantined_.find(queue);
    return found != quarantined_.end() && found->second.contains(sequence.value);
  }

  /// Records a corrupt message that the segment's index does not mark as settled. `sequence` is
  /// empty if the message's sequence number is unreadable too.
  void found(QueueId queue, std::optional<Sequence> sequence) {
    if (!sequence || !add(damaged_, queue, *sequence)) ++unidentified_;
  }
  bool empty() const { return damaged_.empty() && unidentified_ == 0; }

  /// Returns the number of corrupt messages, excluding those settled in `log` and those of deleted
  /// queues. `is_gone(queue)` returns true if the catalog no longer has the queue.
  template <typename IsGone>
  std::uint64_t lost(const LogContent& log, IsGone is_gone) const {
    std::uint64_t count = unidentified_;
    for (const auto& [queue, sequences] : damaged_) {
      const LogContent::Queue* const in_log = log.find(queue);
      if ((in_log != nullptr && in_log->deleted) || is_gone(queue)) continue;
      RangeSet unsettled = sequences;
      if (in_log != nullptr) {
        for (const auto& [first, last] : in_log->settled.ranges()) unsettled.remove({first, last});
      }
      count += unsettled.count();
    }
    return count;
  }

 private:
  using Queues = std::map<QueueId, RangeSet>;

  /// Adds `sequence` to the queue's set. Returns false for the maximum uint64, which RangeSet
  /// cannot store.
  static bool add(Queues& queues, QueueId queue, Sequence sequence) {
    if (sequence.value == std::numeric_limits<std::uint64_t>::max()) return false;
    queues[queue].add({sequence.value, sequence.value});
    return true;
  }

  Queues quarantined_;
  Queues damaged_;
  std::uint64_t unidentified_ = 0;
};

}  // namespace segue::storage
