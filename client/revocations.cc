#include "client/revocations.h"

#include <utility>

#include "common/base/ranges_within.h"

namespace segue::client {

std::optional<RevokeReason> Revocations::reason(std::uint64_t tag) const {
  for (std::size_t i = 0; i < by_reason_.size(); ++i) {
    if (by_reason_[i].contains(tag)) return static_cast<RevokeReason>(i);
  }
  return std::nullopt;
}

void Revocations::add(NumberRange tags, RevokeReason reason, StopSources& stops) {
  RangeSet fresh;
  fresh.add(tags);
  for (const NumberRange known : ranges_within(tags_, tags)) fresh.remove(known);
  for (const auto& [first, last] : fresh.ranges())
    by_reason_[static_cast<std::size_t>(reason)].add({first, last});
  tags_.add(tags);
  for (auto at = sources_.lower_bound(tags.first); at != sources_.end() && at->first <= tags.last;
       at = sources_.erase(at)) {
    stops.push_back(std::move(at->second));
  }
}

void Revocations::remove(NumberRange tags) {
  sources_.erase(sources_.lower_bound(tags.first), sources_.upper_bound(tags.last));
  if (tags_.remove(tags) == 0) return;
  for (RangeSet& set : by_reason_) set.remove(tags);
}

void Revocations::end_session(StopSources& stops) {
  for (auto& [tag, source] : sources_) stops.push_back(std::move(source));
  *this = {};
}

}  // namespace segue::client
