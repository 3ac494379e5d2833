#include "node/messages/expiry_state.h"

#include <algorithm>

namespace segue::node {

void ExpiryState::set_ttl(std::int64_t ttl_ms, std::int64_t now_ms, Sequence end) {
  if (rule_.unknown_arrival_ms == 0 || (knows_ttl_ && rule_.ttl_ms < 0 && ttl_ms >= 0)) {
    rule_.unknown_arrival_ms = std::max<std::int64_t>(now_ms, 1);
  }
  // With a TTL of 0, a new message gets one chance at immediate delivery before it expires.
  // Messages that are already queued get no such chance and expire now.
  if (ttl_ms == 0 && rule_.ttl_ms != 0) end_zero_ttl_grace(end);
  rule_.ttl_ms = ttl_ms;
  knows_ttl_ = true;
}

void ExpiryState::schedule_rescan(NumberRange range) {
  if (range.last == 0) return;
  rescan_ = rescan_.last == 0 ? range
                              : NumberRange{std::min(rescan_.first, range.first),
                                            std::max(rescan_.last, range.last)};
}

bool ExpiryState::trim_at_boundary(MessageRun& run, std::int64_t now_ms) const {
  if (!applies_to(*run.batch)) return false;
  const auto expired_at = [&](std::uint32_t at) {
    return has_expired(run.first.next(at), run.arrived_ms, run.batch->expiration(run.begin + at),
                       now_ms);
  };
  const bool expired = expired_at(0);
  if (run.batch->can_expire() || rule_.ttl_ms == 0) {
    std::uint32_t count = 1;
    while (count < run.count && expired_at(count) == expired) ++count;
    run.count = count;
  }
  return expired;
}

std::vector<MessageRun> ExpiryState::without_expired(const std::vector<MessageRun>& runs,
                                                     std::int64_t now_ms) const {
  if (delay_lane_) return runs;
  std::vector<MessageRun> kept;
  for (const MessageRun& run : runs) {
    for (std::uint32_t at = 0; at < run.count;) {
      MessageRun part = run.part(at, run.count - at);
      if (!trim_at_boundary(part, now_ms)) kept.push_back(part);
      at += part.count;
    }
  }
  return kept;
}

}  // namespace segue::node
