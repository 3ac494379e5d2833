#include "node/catalog/declare_waits.h"

#include <utility>

namespace segue::node {

void DeclareWaits::on_tick(const Progress& progress, TimePoint now) {
  const Duration elapsed = now - std::exchange(ticked_at_, now);
  const CatalogIndex was_proposed = std::exchange(proposed_, progress.proposed);
  const CatalogIndex was_committed = std::exchange(committed_, progress.committed);
  // The requests that arrived during a pause may be read only after the tick that ends the pause.
  Duration pause = std::exchange(uncharged_pause_, Duration::zero());
  const auto charge = [&](const std::string& id, Duration length) {
    waits_[id].push_back({now, length});
  };

  for (auto& [id, waits] : waits_) {
    while (!waits.empty() && now - waits.front().ended >= kPeriod) waits.pop_front();
  }
  std::erase_if(waits_, [](const auto& process) { return process.second.empty(); });
  if (was_proposed.value == 0 || progress.proposed.value == 0) return;

  // A late tick means that this node was paused or busy. The other processes are not to blame for
  // that time, because their answers may be unread.
  const bool is_late = elapsed >= 2 * tick_;
  const bool has_changes = progress.proposed > was_committed || progress.awaited.value > 0;
  if (has_changes) {
    if (is_late) pause += elapsed - tick_;
    if (pause > Duration::zero()) charge(self_, pause);
  } else if (is_late) {
    uncharged_pause_ = elapsed - tick_;
  }
  if (is_late) return;

  std::set<std::string> awaited;
  if (progress.committed < was_proposed) {
    awaited = progress.slowest_replicas;
    if (awaited.empty()) awaited.insert(self_);
  }
  if (progress.awaited <= was_committed) {
    awaited.insert(progress.lagging_followers.begin(), progress.lagging_followers.end());
  }
  for (const std::string& id : awaited) charge(id, elapsed);
}

std::map<std::string, Duration> DeclareWaits::recent() const {
  std::map<std::string, Duration> totals;
  for (const auto& [id, waits] : waits_) {
    for (const Wait& wait : waits) totals[id] += wait.length;
  }
  return totals;
}

}  // namespace segue::node
