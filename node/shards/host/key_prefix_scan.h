#pragma once

#include <optional>
#include <vector>

#include "common/base/loop_time.h"
#include "node/queues/prefix_counter.h"
#include "node/queues/queue_table.h"
#include "segue/v1/shared.pb.h"

namespace segue::node {

/// Finds out which keys have filled the memory for last-value queues, for the alarm `keys_full`.
/// While that lasts, it scans the largest full queue again and again, in bounded steps. Reactor
/// thread only.
class KeyPrefixScan {
 public:
  /// The references must outlive this object.
  KeyPrefixScan(QueueTable& queues, const MemoryShares& shares, const LoopTime& clock)
      : queues_(queues), shares_(shares), clock_(clock) {}

  void on_tick();
  /// Returns the result of the latest scan, or nothing if no queue is full.
  const std::vector<v1::KeyPrefix>& largest() const { return largest_; }

 private:
  void start();
  void finish(const Queue& queue);

  QueueTable& queues_;
  const MemoryShares& shares_;
  const LoopTime& clock_;
  TimePoint next_start_{};
  QueueId scanned_{};
  std::optional<PrefixCounter> counter_;  // set during a scan
  std::vector<v1::KeyPrefix> largest_;
};

}  // namespace segue::node
