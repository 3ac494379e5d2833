#include "client/jobs/revocations.h"

#include <utility>

#include "common/base/ranges_within.h"

namespace segue::client {

std::optional<RevokeReason> Revocations::reason(std::uint64_t id) const {
  for (std::size_t i = 0; i < by_reason_.size(); ++i) {
    if (by_reason_[i].contains(id)) return static_cast<RevokeReason>(i);
  }
  return std::nullopt;
}

void Revocations::add(NumberRange ids, RevokeReason reason, StopSources& stops) {
  RangeSet fresh;
  fresh.add(ids);
  for (const NumberRange known : ranges_within(ids_, ids)) fresh.remove(known);
  for (const auto& [first, last] : fresh.ranges())
    by_reason_[static_cast<std::size_t>(reason)].add({first, last});
  ids_.add(ids);
  for (auto at = sources_.lower_bound(ids.first); at != sources_.end() && at->first <= ids.last;
       at = sources_.erase(at)) {
    stops.push_back(std::move(at->second));
  }
}

void Revocations::remove(NumberRange ids) {
  sources_.erase(sources_.lower_bound(ids.first), sources_.upper_bound(ids.last));
  if (ids_.remove(ids) == 0) return;
  for (RangeSet& set : by_reason_) set.remove(ids);
}

}  // namespace segue::client
