#include "router/delivery/crash_culprit.h"

#include <algorithm>
#include <chrono>

#include "router/delivery/consumer_table.h"

namespace segue::router {

namespace {

CrashCulprit search_deliveries(const SessionConsumers& session) {
  std::uint64_t held = 0;
  std::uint64_t suspects = 0;
  CrashCulprit delivery;
  CrashCulprit suspect;
  for (const auto& [number, consumer] : session.by_number) {
    if (consumer.unsettled() == 0) continue;
    held += consumer.unsettled();
    for (const Subscription& one : consumer.subscriptions) {
      // Later deliveries are still in the router.
      const std::uint64_t written = one.written();
      if (const std::uint64_t oldest = one.oldest_unsettled(); oldest > 0 && oldest <= written)
        delivery = {one.id, oldest, /*was_alone=*/true};
      for (const auto& [first, last] : one.suspects.ranges()) {
        if (first > written) break;
        suspects += std::min(last, written) - first + 1;
        suspect = {one.id, first};
      }
    }
  }
  if (held == 1) return delivery;
  return suspects == 1 ? suspect : CrashCulprit();
}

}  // namespace

v1::Crash CrashCulprit::for_node_of(ConsumerId id) const {
  v1::Crash crash;
  if (id != subscription) return crash;
  crash.set_culprit(number);
  crash.set_was_alone(was_alone);
  return crash;
}

CrashCulprit find_culprit(SessionConsumers& session, bool holds_gets, TimePoint now) {
  if (now < session.culprit.valid_until) return session.culprit;
  session.culprit = holds_gets ? CrashCulprit() : search_deliveries(session);
  if (!session.culprit.was_alone) session.culprit.valid_until = now + std::chrono::seconds(1);
  return session.culprit;
}

}  // namespace segue::router
