#pragma once

#include <cstdint>
#include <string_view>

#include "common/base/ids.h"
#include "segue/v1/types.pb.h"

namespace segue::node {

/// Where, why and when a message was dead-lettered.
struct Death {
  std::string_view queue;
  QueueId queue_id;
  v1::DeadReason reason = v1::DEAD_REASON_REJECTED;
  std::int64_t time_ms = 0;
  std::string_view error = {};  // the last reason that a consumer has given
};

/// Records `death` in the x-death and x-last-death-* headers. On the first death since the message
/// was published, replaces the publisher's x-death and sets x-first-death-*. Messages from earlier
/// releases lack MessageHeader.republished, so their well-formed x-death entries are continued.
///
/// Clears the expiration and delay properties. Leaves the exchange and routing key unchanged.
void add_death(const Death& death, v1::MessageHeader& header);

/// Returns true if forwarding to `queue` would form a cycle: that queue has already dead-lettered
/// the message, and no client has published or rejected it since. A path through 1,000 queues also
/// counts as a cycle. Ignores x-death, which a client can forge. Call after add_death().
bool would_cycle(const v1::MessageHeader& header, QueueId queue);

}  // namespace segue::node
