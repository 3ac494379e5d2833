#include "router/delivery/held_deliveries.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "common/base/ranges_within.h"

namespace segue::router {

namespace {

/// An acknowledgement is remembered for at least this long, which is far more than a node usually
/// needs to commit it. A very busy subscription remembers at least this many runs instead.
constexpr Duration kTrimInterval = std::chrono::milliseconds(500);
constexpr std::size_t kRunsPerTrim = 4096;
/// Without deliveries, the node may have failed unnoticed, so the records must outlast the time in
/// which a silent link ends.
constexpr Duration kIdleTrimInterval = std::chrono::seconds(5);

}  // namespace

void HeldDeliveries::add(const v1::NodeDelivery& delivery, const RangeSet& settled, TimePoint now) {
  const std::uint64_t count = delivery.count();
  if (delivery.lane() != 0) {
    if (delivery.generation() != generation_) move_to(delivery.generation(), settled);
    if ((now >= trimmed_at_ + kTrimInterval && !delivery.commits_stall()) ||
        untrimmed_ + forgotten_.ranges().size() >=
            std::clamp(runs_.size() / 2, kRunsPerTrim, kMaxRuns / 4))
      trim(settled, now);
    const bool has_keys = static_cast<std::uint64_t>(delivery.keys_size()) == count;
    Run run{delivery.first_number(), 0, delivery.lane(), delivery.first_sequence(), 0};
    int jump = 0;
    for (std::uint64_t at = 0; at < count; at += run.count) {
      run.first_number += run.count;
      run.first_sequence += run.count;
      if (jump + 3 <= delivery.jumps_size() && delivery.jumps(jump) <= at) {
        run.lane = delivery.jumps(jump + 1);
        run.first_sequence = delivery.jumps(jump + 2);
        jump += 3;
      }
      const std::uint64_t end = jump + 3 <= delivery.jumps_size() ? delivery.jumps(jump) : count;
      run.count = has_keys ? 1 : std::clamp(end, at + 1, count) - at;
      run.key = has_keys ? delivery.keys(static_cast<int>(at)) : 0;
      append(run);
    }
  }
  last_number_ = delivery.first_number() + count - 1;
}

void HeldDeliveries::append(const Run& run) {
  if (!runs_.empty()) {
    Run& last = runs_.back();
    if (last.first_number + last.count == run.first_number && last.lane == run.lane &&
        last.first_sequence + last.count == run.first_sequence && last.key == run.key &&
        last.count + run.count <= UINT32_MAX) {
      last.count += run.count;
      return;
    }
  }
  ++untrimmed_;
  if (runs_.size() < kMaxRuns) runs_.push_back(run);
}

void HeldDeliveries::remove(RangeSet numbers) {
  for (const auto& [first, last] : forgotten_.ranges()) numbers.add({first, last});
  forgotten_.remove_below(last_number_ + 1);
  if (numbers.empty()) return;
  const NumberRange oldest = numbers.front();
  std::vector<Run> kept;
  for (const Run& run : runs_) {
    // These two shortcuts cover nearly all runs of a consumer that settles in order.
    if (oldest.first <= run.first_number && run.numbers().last <= oldest.last) continue;
    if (run.first_number > numbers.highest()) {
      kept.push_back(run);
      continue;
    }
    for (const NumberRange& part : ranges_outside(numbers, run.numbers()))
      kept.push_back(run.part(part));
  }
  runs_ = std::move(kept);
  if (cancelled_.empty()) return;
  for (const auto& [first, last] : numbers.ranges()) cancelled_.remove({first, last});
}

void HeldDeliveries::trim(const RangeSet& settled, TimePoint now) {
  remove(std::exchange(old_settled_, settled));
  trimmed_at_ = now;
  untrimmed_ = 0;
}

bool HeldDeliveries::trim_idle(const RangeSet& settled, TimePoint now) {
  if (now < trimmed_at_ + kIdleTrimInterval) return false;
  trim(settled, now);
  return true;
}

void HeldDeliveries::move_to(std::uint64_t generation, const RangeSet& settled) {
  // The new leader may reuse the position of a message that was acknowledged before it was logged.
  if (std::exchange(generation_, generation) != generation) remove(settled);
}

RangeSet HeldDeliveries::numbers() const {
  RangeSet numbers;
  for (const Run& run : runs_) numbers.add(run.numbers());
  for (const auto& [first, last] : forgotten_.ranges()) numbers.remove({first, last});
  return numbers;
}

v1::Reclaim HeldDeliveries::report(const RangeSet& settled) const {
  v1::Reclaim reclaim;
  reclaim.set_generation(generation_);
  for (const Run& run : runs_) {
    for (NumberRange rest : ranges_outside(forgotten_, run.numbers())) {
      while (rest.first <= rest.last) {
        // Returns true if the rest starts in `set`, and shortens `part` to the set's next boundary.
        NumberRange part = rest;
        const auto starts_in = [&part](const RangeSet& set) {
          NumberRange found;
          if (!set.find_from(part.first, &found)) return false;
          part.last = std::min(part.last, found.first <= part.first ? found.last : found.first - 1);
          return found.first <= part.first;
        };
        v1::HeldRun& held = *reclaim.add_runs();
        if (starts_in(settled)) {
          held.set_state(v1::HeldRun::STATE_ACKED);
        } else if (starts_in(cancelled_)) {
          held.set_state(v1::HeldRun::STATE_CANCELLED);
        }
        held.set_first_number(part.first);
        held.set_count(static_cast<std::uint32_t>(part.count()));
        held.set_lane(run.lane);
        held.set_first_sequence(run.part(part).first_sequence);
        held.set_key(run.key);
        rest.first = part.last + 1;
        if (std::cmp_greater_equal(reclaim.runs_size(), 2 * kMaxRuns)) return reclaim;
      }
    }
  }
  return reclaim;
}

void HeldDeliveries::restore(const v1::Reclaimed& answer, TimePoint now) {
  const RangeSet reported = numbers();
  *this = {};
  generation_ = answer.generation();
  trimmed_at_ = now;
  for (const v1::HeldRun& held : answer.runs()) {
    const Run run{held.first_number(), held.count(), held.lane(), held.first_sequence(),
                  held.key()};
    if (run.count == 0 || run.first_number <= last_number_) continue;
    for (const NumberRange& part : ranges_within(reported, run.numbers())) {
      runs_.push_back(run.part(part));
      last_number_ = part.last;
    }
  }
}

}  // namespace segue::router
