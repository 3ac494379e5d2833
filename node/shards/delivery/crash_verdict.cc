#include "node/shards/delivery/crash_verdict.h"

#include <algorithm>
#include <optional>

namespace segue::node {

namespace {

/// From this many crashes beyond the limit on, a crash also accuses the oldest delivery. Otherwise
/// a job that is never alone could crash its worker for ever.
constexpr std::uint32_t kMaxUnexplainedCrashes = 5;
/// Messages that have reached the delivery limit, but are not blamed for the crash, are requeued
/// with different delays up to this one. It doubles with each further crash.
constexpr std::int64_t kFirstSpreadMs = 4000;
/// The maximum number of different delays for one crash, because each is tracked in memory.
constexpr std::uint64_t kMaxGroups = 32;

/// Returns by how much the message's delivery count exceeds the limit, or nullopt if it is below.
std::optional<std::uint32_t> beyond_limit(const Lane& lane, Sequence sequence) {
  const auto& limit = lane.queue_settings().delivery_limit;
  const std::uint32_t count = lane.failed_deliveries(sequence);
  if (!limit || count < *limit) return std::nullopt;
  return count - *limit;
}

}  // namespace

CrashVerdict::CrashVerdict(QueueTable& queues, const Unacked& held, const v1::Crash& crash)
    : held_(held.count()),
      oldest_(held.by_number().begin()->second.queue, held.by_number().begin()->second.first) {
  for (const auto& [number, run] : held.by_number()) {
    if (Lane* const lane = queues.find(run.queue))
      lane->messages.redeliveries().on_suspected(run.sequences());
  }
  for (const Unacked::Numbered& found : held.find({crash.culprit(), crash.culprit()}))
    culprit_ = {found.queue, found.first};
  if (crash.was_alone()) alone_ = culprit_;
  for (const auto& [id, sequence] : {culprit_, oldest_}) {
    Lane* const lane = queues.find(id);
    if (lane == nullptr || !accuses(*lane, sequence)) continue;
    // One accusation is not enough, because another job may have crashed for the first time.
    if (!crash.was_alone() && !lane->messages.redeliveries().is_accused(sequence)) continue;
    guilty_ = {id, sequence};
    // This message explains the earlier crashes too.
    lane->messages.redeliveries().acquit({0, UINT64_MAX - 1});
    break;
  }
}

bool CrashVerdict::accuses(const Lane& lane, Sequence sequence) const {
  const Message message(lane.messages.id(), sequence);
  const std::optional<std::uint32_t> crashes = beyond_limit(lane, sequence);
  if (!crashes) return false;
  return message == culprit_ || (message == oldest_ && *crashes >= kMaxUnexplainedCrashes);
}

void CrashVerdict::requeue(ShardSettler& settler, Lane& lane, NumberRange sequences) {
  // A crash without neighbours is the message's own failure. A guilty message is judged by all.
  const bool is_own = sequences.count() == 1 && guilty_ == Message() &&
                      alone_ == Message(lane.messages.id(), Sequence{sequences.first});
  const RequeueCause cause = is_own ? RequeueCause::kAbandoned : RequeueCause::kSharedCrash;
  // Give no extra attempts if the queue has no delivery limit, or if a limit of 0 forbids them.
  if (lane.queue_settings().delivery_limit.value_or(0) == 0)
    return settler.requeue(lane, sequences, 0, cause);
  lane.messages.redeliveries().acquit(sequences);
  for (const auto& [id, sequence] : {culprit_, oldest_}) {
    const bool is_here = id == lane.messages.id() && sequences.first <= sequence.value &&
                         sequence.value <= sequences.last;
    if (is_here && guilty_ == Message() && accuses(lane, sequence))
      lane.messages.redeliveries().on_accused(sequence);
  }

  std::int64_t wait_ms = spare_for_ms(lane, Sequence{sequences.first});
  for (std::uint64_t end = sequences.first + 1; sequences.first <= sequences.last; ++end) {
    const std::int64_t next_ms = end > sequences.last ? -1 : spare_for_ms(lane, Sequence{end});
    if (next_ms == wait_ms) continue;
    settler.requeue(lane, {sequences.first, end - 1}, wait_ms,
                    wait_ms > 0 ? RequeueCause::kSpared : cause);
    sequences.first = end;
    wait_ms = next_ms;
  }
}

std::int64_t CrashVerdict::spare_for_ms(const Lane& lane, Sequence sequence) {
  const std::uint64_t position = std::min(visited_++, held_ - 1);
  const std::optional<std::uint32_t> crashes = beyond_limit(lane, sequence);
  if (!crashes || Message(lane.messages.id(), sequence) == guilty_) return 0;
  // 0 would mean that the message is not spared. The settler adds the queue's retry backoff.
  constexpr std::int64_t kShortestMs = 1;
  if (guilty_ != Message()) return kShortestMs;

  // The newest delivery returns first and the oldest last, so that each is likely to be alone next
  // time. A single delivery gets a scattered time, because it has to part from the deliveries of
  // the client's other consumers.
  const std::uint64_t groups = std::min(held_, kMaxGroups);
  const std::uint64_t group = groups - 1 - position * groups / held_;
  const std::int64_t spread_ms = kFirstSpreadMs << std::min(*crashes, kMaxUnexplainedCrashes);
  const std::uint64_t step_ms = static_cast<std::uint64_t>(spread_ms) / groups;
  constexpr std::uint64_t kGoldenRatio = 0x9e3779b97f4a7c15;
  const std::uint64_t hash = (oldest_.first.value + oldest_.second.value) * kGoldenRatio >> 32U;
  return kShortestMs + static_cast<std::int64_t>(groups == 1 ? hash % step_ms : group * step_ms);
}

}  // namespace segue::node
