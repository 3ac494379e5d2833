#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "storage/api/disk_data_center.h"

namespace segue::storage {

/// Determines whether missing segment files have caused message loss. A message from a missing file
/// is not lost if the WAL still contains it, or shows that it was settled. Not thread-safe.
class MissingMessages {
 public:
  struct Loss {
    QueueId queue;
    std::uint64_t messages = 0;  // at least this many messages are lost
    std::uint64_t files = 0;
    std::string path;  // the first lost file

    bool operator==(const Loss&) const = default;
  };

  void add(const MissingSegment& segment);
  bool empty() const { return queues_.empty(); }
  /// Marks the messages [first, last] as not lost. Call it for each replayed WAL record that
  /// enqueues or settles messages.
  void found_in_log(QueueId queue, Sequence first, Sequence last);
  /// Ignores a queue that was deleted or is not durable.
  void forget(QueueId queue) { queues_.erase(queue); }
  /// Returns one entry for each queue that lost messages.
  std::vector<Loss> losses() const;

 private:
  using Range = std::pair<std::uint64_t, std::uint64_t>;  // first and last sequence, inclusive
  struct Queue {
    std::vector<MissingSegment> segments;
    std::vector<Range> found;
    /// The size of `found` after its ranges were last merged. To keep merging cheap, the next merge
    /// waits until the size has doubled.
    std::size_t joined = 0;
  };
  /// Sorts `ranges` and merges overlapping or adjacent ones.
  static void join(std::vector<Range>& ranges);

  std::map<QueueId, Queue> queues_;
};

}  // namespace segue::storage
