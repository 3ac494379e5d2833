#include "node/catalog/declare_waits.h"

#include <utility>

namespace segue::node {

namespace {

// Sampling stays frequent for this long after a change, so that it covers the next declare too.
constexpr Duration kBusySamplingPeriod = std::chrono::seconds(1);

}  // namespace

void DeclareWaits::sample(const Progress& progress, TimePoint now, TimePoint next_tick) {
  const Duration elapsed = now - std::exchange(sampled_at_, now);
  const Duration lateness = now - std::exchange(next_sample_, next_tick);
  const CatalogIndex was_proposed = std::exchange(proposed_, progress.proposed);
  const CatalogIndex was_committed = std::exchange(committed_, progress.committed);
  // The requests that arrived during a pause may be read only after the sample that ends the pause.
  Duration pause = std::exchange(uncharged_pause_, Duration::zero());
  forget_old_waits(now);
  if (was_proposed.value == 0 || progress.proposed.value == 0) return;

  const bool is_late = lateness >= kBusyInterval;
  const bool has_changes = progress.proposed > was_committed || progress.awaited.value > 0;
  if (has_changes) busy_until_ = now + kBusySamplingPeriod;
  if (now < busy_until_) next_sample_ = now + kBusyInterval;
  if (!has_changes) {
    if (is_late) uncharged_pause_ = lateness;
    return;
  }

  // A late sample means that this node was paused or busy. The other processes are not to blame for
  // that time, because their answers may be unread.
  if (is_late) pause += lateness;
  if (pause > Duration::zero()) waits_[self_].push_back({now, pause});
  if (is_late) return;

  std::set<std::string> awaited;
  if (progress.committed < was_proposed) {
    awaited = progress.slowest_replicas;
    if (awaited.empty()) awaited.insert(self_);
  }
  if (progress.awaited <= was_committed) {
    awaited.insert(progress.lagging_followers.begin(), progress.lagging_followers.end());
  }
  for (const std::string& id : awaited) waits_[id].push_back({now, elapsed});
}

void DeclareWaits::forget_old_waits(TimePoint now) {
  for (auto& [id, waits] : waits_) {
    while (!waits.empty() && now - waits.front().ended >= kPeriod) waits.pop_front();
  }
  std::erase_if(waits_, [](const auto& process) { return process.second.empty(); });
}

std::map<std::string, Duration> DeclareWaits::recent() const {
  std::map<std::string, Duration> totals;
  for (const auto& [id, waits] : waits_) {
    for (const Wait& wait : waits) totals[id] += wait.length;
  }
  return totals;
}

}  // namespace segue::node
