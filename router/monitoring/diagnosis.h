#pragma once

#include "segue/v1/client.pb.h"

namespace segue::router {

/// Names the most likely cause of a queue's backlog. `holder` is the consumer that has held
/// messages for the longest time, and has no session if the user may not see it.
v1::Diagnosis diagnose(const v1::QueueDescription& queue, const v1::ConsumerDescription& holder);

/// Sums each key's messages over the partitions, and keeps the five largest in `busiest_keys`.
void rank_keys(v1::QueueDescription& queue);

}  // namespace segue::router
