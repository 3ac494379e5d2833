#pragma once

#include <cstdint>

#include "common/base/status.h"
#include "common/rules/queue_policies.h"
#include "router/session/session.h"
#include "segue/v1/client.pb.h"
#include "segue/v1/peer.pb.h"

namespace segue::router {

/// Copies the arguments of `consume` into `subscription`. Returns PRECONDITION_FAILED for an
/// argument that is unknown, invalid or not for this type of queue, and NOT_IMPLEMENTED for no_ack
/// on a stream. `now_ms` is the Unix time from which the age of a start counts back.
Status read_consumer_arguments(const v1::Consume& consume, const v1::QueueDefinition& queue,
                               const Dialect& dialect, std::int64_t now_ms,
                               v1::Subscribe& subscription);

/// Returns true if the queue's length limit or TTL is so tight that it would drop an ordinary burst
/// while a consumer's default prefetch is still growing.
bool drops_bursts(const v1::QueueDefinition& queue, const Policies& policies);

}  // namespace segue::router
