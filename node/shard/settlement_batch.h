#pragma once

#include <cstdint>
#include <map>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "common/base/range_set.h"
#include "node/log/shard_commands.h"

namespace segue::node {

/// Sequences of several queues, gathered during a turn for one command. Neighbouring ranges are
/// joined as they come.
class SettlementBatch {
 public:
  /// `rest_until_ms`: of a requeue.
  void add(QueueId queue, NumberRange range, std::int64_t rest_until_ms = 0);
  bool empty() const { return queues_.empty(); }
  /// What was gathered, in pieces of at most `max_ranges` ranges (a command must fit into a
  /// record). Empty afterwards.
  std::vector<std::vector<QueueRanges>> take(std::size_t max_ranges);
  /// Puts pieces back that could not be proposed.
  void put_back(std::vector<QueueRanges> piece);

 private:
  std::map<std::pair<QueueId, std::int64_t>, std::vector<NumberRange>> queues_;
};

}  // namespace segue::node
