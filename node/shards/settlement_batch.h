#pragma once

#include <cstdint>
#include <map>
#include <tuple>
#include <vector>

#include "common/base/ids.h"
#include "common/base/range_set.h"
#include "node/shards/log/shard_commands.h"

namespace segue::node {

/// Collects the sequence numbers of the messages settled during one loop iteration, so that one log
/// record can cover several queues. Merges adjacent ranges as they arrive.
class SettlementBatch {
 public:
  /// Records that the messages in `range` were settled. If they were requeued with a delay,
  /// `retry_at_ms` is the time at which they may be redelivered.
  void add(QueueId queue, NumberRange range, std::int64_t retry_at_ms = 0,
           RequeueKind kind = RequeueKind::kFailure);
  bool empty() const { return queues_.empty(); }
  /// Empties the batch. Returns its contents in chunks of at most `max_ranges` ranges, so that each
  /// fits in a log record.
  std::vector<std::vector<QueueRanges>> take(std::size_t max_ranges);
  /// Adds back a chunk from take() that could not be written to the log.
  void put_back(const std::vector<QueueRanges>& chunk);

 private:
  std::map<std::tuple<QueueId, std::int64_t, RequeueKind>, std::vector<NumberRange>> queues_;
};

}  // namespace segue::node
