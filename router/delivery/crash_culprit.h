#pragma once

#include <cstdint>

#include "common/base/clock.h"
#include "common/base/ids.h"
#include "segue/v1/peer.pb.h"

namespace segue::router {

struct SessionConsumers;

/// The delivery that has probably crashed a client. See docs/design/crashing-jobs.md.
struct CrashCulprit {
  ConsumerId subscription;
  std::uint64_t number = 0;  // the node's number of the delivery, or 0 if none can be blamed
  bool was_alone = false;
  TimePoint valid_until{};

  /// Returns the finding for the node of one subscription.
  v1::Crash for_node_of(ConsumerId id) const;
};

/// Returns the session's only unsettled delivery, or else its only suspect. Repeats its answer for
/// a moment, because a protocol may end a crashed client's consumers one by one. The last of them
/// would otherwise seem to have been alone. Blames none if the session `holds_gets`.
CrashCulprit find_culprit(SessionConsumers& session, bool holds_gets, TimePoint now);

}  // namespace segue::router
