#include "client/settle_collector.h"

#include <algorithm>
#include <utility>

namespace segue::client {

namespace {

/// Returns true if `next` directly follows `range`, and settles its tags in the same way.
bool continues(const SettledRange& range, const SettledRange& next) {
  return range.last + 1 == next.first && range.outcome == next.outcome &&
         range.delay_ms == next.delay_ms && range.unseen == next.unseen &&
         range.was_revoked == next.was_revoked && range.reason == next.reason;
}

}  // namespace

void SettleCollector::add(const SettledRange& range) {
  tags_ += range.last - range.first + 1;
  if (!ranges_.empty() && continues(ranges_.back(), range)) {
    ranges_.back().last = range.last;
  } else {
    ranges_.push_back(range);
  }
}

std::vector<SettledRange> SettleCollector::take() {
  std::vector<SettledRange> sorted;
  sorted.swap(ranges_);
  tags_ = 0;
  // An ack timeout extension must reach the broker before the same tag is settled.
  const auto sort_key = [](const SettledRange& range) {
    return std::pair(range.outcome != v1::OUTCOME_EXTEND, range.first);
  };
  std::sort(sorted.begin(), sorted.end(), [&](const SettledRange& a, const SettledRange& b) {
    return sort_key(a) < sort_key(b);
  });
  std::size_t kept = 0;
  for (std::size_t i = 1; i < sorted.size(); ++i) {
    SettledRange& last = sorted[kept];
    if (continues(last, sorted[i])) {
      last.last = sorted[i].last;
    } else {
      sorted[++kept] = sorted[i];
    }
  }
  if (!sorted.empty()) sorted.resize(kept + 1);
  return sorted;
}

void SettleCollector::clear() {
  ranges_.clear();
  tags_ = 0;
}

}  // namespace segue::client
