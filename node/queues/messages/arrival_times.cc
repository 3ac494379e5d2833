#include "node/queues/messages/arrival_times.h"

#include <algorithm>
#include <iterator>

#include "segue/v1/shard_state.pb.h"

namespace segue::node {

void ArrivalTimes::add(Sequence first, std::int64_t arrived_ms) {
  constexpr std::int64_t kResolutionMs = 1000;
  constexpr std::int64_t kAgePerError = 8;
  if (!spans_.empty() && first <= spans_.back().first) return;
  if (!spans_.empty() && arrived_ms - spans_.back().earliest_ms <= kResolutionMs) {
    spans_.back().latest_ms = std::max(spans_.back().latest_ms, arrived_ms);
    return;
  }
  spans_.push_back({first, arrived_ms, arrived_ms});
  auto kept = spans_.begin();
  for (auto span = std::next(kept); span != spans_.end(); ++span) {
    if (span->latest_ms - kept->earliest_ms <= (arrived_ms - span->latest_ms) / kAgePerError) {
      kept->latest_ms = span->latest_ms;
    } else {
      *++kept = *span;
    }
  }
  spans_.erase(std::next(kept), spans_.end());
}

std::optional<std::int64_t> ArrivalTimes::find(Sequence sequence) const {
  const auto after = std::partition_point(spans_.begin(), spans_.end(),
                                          [&](const Span& span) { return span.first <= sequence; });
  if (after == spans_.begin()) return std::nullopt;
  return std::prev(after)->earliest_ms;
}

void ArrivalTimes::save(v1::QueueState& state) const {
  for (const Span& span : spans_) {
    v1::ArrivalSpan& saved = *state.add_arrivals();
    saved.set_first(span.first.value);
    saved.set_earliest_ms(span.earliest_ms);
    saved.set_latest_ms(span.latest_ms);
  }
}

void ArrivalTimes::restore(const v1::QueueState& state) {
  spans_.clear();
  for (const v1::ArrivalSpan& saved : state.arrivals())
    spans_.push_back({Sequence{saved.first()}, saved.earliest_ms(), saved.latest_ms()});
}

}  // namespace segue::node
