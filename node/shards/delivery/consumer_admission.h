#pragma once

#include <cstdint>

#include "common/base/clock.h"
#include "common/base/status.h"
#include "node/base/memory_budget.h"
#include "node/queues/queue_table.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Returns why an exclusive consumer or a lack of memory forbids the subscription. `consumers` is
/// the number of the node's consumers.
Status check_new_consumer(const Queue& queue, const v1::Subscribe& terms, std::uint64_t consumers,
                          const QueueTable& queues, const MemoryBudget& memory, TimePoint now);

/// Returns true if `terms` name a reader whose position the stream has not stored yet.
bool is_new_reader(const Queue& queue, const v1::Subscribe& terms);

}  // namespace segue::node
