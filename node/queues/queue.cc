#include "node/queues/queue.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace segue::node {

namespace {

constexpr std::uint32_t kHighDeliveriesPerNormal = 2;
/// The most messages that a fair lane delivers in one turn. The turn also ends with one consumer's
/// credit, so slow consumers get single messages.
constexpr std::uint32_t kFairTurnMessages = 16;

std::span<Lane* const> priority_lanes(const Queue& queue) {
  return std::span(queue.lanes).subspan(queue.fair_lanes().size());
}

/// Returns true if `has` holds for one of the queue's fair lanes, or else of its plain lanes.
bool any_lane(const Queue& queue, bool fair, bool (*has)(const Lane&)) {
  return (!fair && has(queue)) ||
         std::ranges::any_of(fair ? queue.fair_lanes() : priority_lanes(queue),
                             [has](const Lane* lane) { return has(*lane); });
}

/// Returns true if the lane's messages must come before the newer ones in other lanes. With groups,
/// those that are unacknowledged or in backoff count too, because their keys must wait.
bool blocks_other_lanes(const Lane& lane) {
  return lane.messages.has_deliverable() ||
         (lane.groups && lane.messages.unacked() + lane.messages.in_backoff() > 0);
}

bool is_in_use(const Lane& lane) {
  return blocks_other_lanes(lane) || lane.messages.ready() > 0 || lane.awaits_commit();
}

/// Returns true if both priorities of a quorum queue have ready messages.
bool priorities_compete(const Queue& queue) {
  return queue.settings.kind.has_quorum_priorities() && !priority_lanes(queue).empty() &&
         queue.messages.has_deliverable() && queue.lanes.back()->messages.has_deliverable();
}

/// Returns true if `lane` has requeued messages that need not wait for their priority's turn.
/// Without a delivery limit they must wait, or one message could block the other priority forever.
bool skips_turns(const Lane& lane) {
  return lane.messages.has_requeued() && !lane.queue_settings().requeues_at_back;
}

/// Returns when the next undelivered message arrived, or 0 if that is unknown.
std::int64_t next_arrival_ms(const LaneMessages& messages) {
  return messages.window().arrival_ms(messages.cursor()).value_or(0);
}

}  // namespace

Lane::Lane(QueueId id, ShardId shard, QueueTotals& totals) : messages(id, shard, totals) {
  if (is_delay_lane(id)) schedule = std::make_unique<DelaySchedule>();
}

const QueueSettings& Lane::queue_settings() const {
  if (parent != nullptr) return parent->settings;
  static const QueueSettings defaults{};
  return defaults;
}

std::uint32_t Lane::failed_deliveries(Sequence sequence) const {
  const RedeliveryTracker& counts = messages.redeliveries();
  const std::uint32_t all = counts.delivery_count(sequence);
  return queue_settings().implicit_delivery_limit ? all - counts.exempt_count(sequence) : all;
}

std::string Lane::queue_name() const {
  return parent != nullptr ? parent->name : std::string();
}

std::string Lane::display_name() const {
  return defined ? fmt::format("'{}'", queue_name())
                 : fmt::format("number {}", messages.id().value);
}

void Lane::count_files() {
  QueueTotals& totals = messages.totals();
  if (files_counted) return;
  files_counted = true;
  totals.file_bytes += kLaneFileBytes;
  totals.overhead_bytes += kLaneFileBytes;
}

bool Lane::has_waiting_readers() const {
  const QueueReaders* readers = parent != nullptr ? parent->readers.get() : nullptr;
  return readers != nullptr && (readers->ring.front() != nullptr || !readers->gets.empty());
}

std::span<Lane* const> Queue::fair_lanes() const {
  const auto is_fair = [](const Lane* lane) { return is_fair_lane(lane->messages.id()); };
  return {lanes.begin(), std::ranges::partition_point(lanes, is_fair)};
}

void Queue::choose_append_lanes() {
  if (appends_fair != settings.kind.is_fair() &&
      !any_lane(*this, settings.kind.is_fair(), is_in_use))
    appends_fair = settings.kind.is_fair();
}

Queue::Turn Queue::next_lane_turn() {
  const std::span<Lane* const> fair = fair_lanes();
  if (fair.empty() || any_lane(*this, !appends_fair, blocks_other_lanes) == appends_fair)
    return next_priority_turn();
  const auto had_turn = [this](const Lane* lane) {
    return priority_of_lane(lane->messages.id()) >= last_fair_lane;
  };
  const auto first =
      static_cast<std::size_t>(std::ranges::partition_point(fair, had_turn) - fair.begin());
  for (std::size_t i = first; i < first + fair.size(); ++i) {
    Lane& lane = *fair[i < fair.size() ? i : i - fair.size()];
    if (lane.messages.has_deliverable()) return {lane, kFairTurnMessages};
  }
  return {*fair.front()};
}

Queue::Turn Queue::next_drop() {
  const auto length = [](const Lane* lane) { return lane->messages.ready(); };
  const Turn turn = next_turn();
  if (turn.lane.messages.ready() == 0 && !lanes.empty()) {
    // All messages are deferred for a resize, so no lane has a turn.
    Lane* const longest = std::ranges::max(lanes, {}, length);
    return {length(longest) > messages.ready() ? *longest : *this, kFairTurnMessages};
  }
  if (!is_fair_lane(turn.lane.messages.id())) {
    count_turn(turn.lane, 1);
    return {turn.lane, turn.max_count == UINT32_MAX ? UINT32_MAX : 1};
  }
  return {*std::ranges::max(fair_lanes(), {}, length), kFairTurnMessages};
}

Queue::Turn Queue::next_priority_turn() {
  if (!priorities_compete(*this)) {
    for (Lane* lane : priority_lanes(*this)) {
      if (lane->messages.has_deliverable()) return {*lane};
    }
    return {*this};
  }
  Lane& high = *lanes.back();
  // As in RabbitMQ, requeued messages come first, and a normal message overtakes no older one.
  if (skips_turns(high)) return {high};
  if (skips_turns(*this)) return {*this};
  if (round_position < kHighDeliveriesPerNormal) {
    return {high, kHighDeliveriesPerNormal - round_position};
  }
  const bool older =
      high.messages.undelivered() > 0 && next_arrival_ms(high.messages) < next_arrival_ms(messages);
  return {older ? high : *this, 1};
}

void Queue::count_turn(const Lane& lane, std::uint32_t count) {
  if (is_fair_lane(lane.messages.id())) {
    last_fair_lane = static_cast<std::uint16_t>(priority_of_lane(lane.messages.id()));
  }
  if (!settings.kind.has_quorum_priorities() || skips_turns(lane)) return;
  round_position = (round_position + count) % (kHighDeliveriesPerNormal + 1);
}

void Queue::restore_turn(const Lane& lane) {
  // Fair lanes take their turns in descending order.
  if (is_fair_lane(lane.messages.id()))
    last_fair_lane = static_cast<std::uint16_t>(priority_of_lane(lane.messages.id()) + 1);
}

std::uint64_t Queue::head_age_ms(const storage::MessageStore& disk, std::int64_t unknown_arrival_ms,
                                 std::int64_t now_ms) const {
  std::int64_t oldest_ms = now_ms;
  each_lane([&](const Lane& lane) {
    const std::optional<Sequence> head = lane.messages.oldest_ready(disk);
    if (!head) return;
    oldest_ms =
        std::min(oldest_ms, lane.messages.window().arrival_ms(*head).value_or(unknown_arrival_ms));
  });
  return static_cast<std::uint64_t>(now_ms - oldest_ms);
}

std::int64_t Queue::head_timestamp_ms(const storage::MessageStore& disk) const {
  const auto first = std::ranges::find_if(lanes, [](Lane* at) { return at->messages.ready() > 0; });
  const LaneMessages& front = first == lanes.end() ? messages : (*first)->messages;
  const std::optional<Sequence> head = front.oldest_ready(disk);
  const auto run = head ? front.window().find_in_memory({head->value, head->value}) : std::nullopt;
  return run ? run->batch->times(run->begin).timestamp_ms : 0;
}

void Lane::attach_totals(QueueTotals& totals, std::uint64_t stored_bytes) {
  const std::uint64_t bytes = as_queue() != nullptr ? parent->positions->memory_bytes : 0;
  messages.totals().position_bytes -= bytes;
  totals.position_bytes += bytes;
  messages.attach_totals(totals, stored_bytes);
}

bool Queue::set_position(const std::string& reader, Sequence position) {
  constexpr std::uint64_t kEntryBytes = 104;  // the map's node, and the allocator's overhead
  StreamPositions& stored = positions.edit();
  const std::uint64_t count_before = stored.size();
  const bool changed = position == Sequence{0}
                           ? stored.erase(reader) > 0
                           : std::exchange(stored[reader], position) != position;
  // A deletion makes `growth` negative modulo 2^64, so adding it lowers the totals.
  const std::uint64_t growth = (stored.size() - count_before) * (kEntryBytes + reader.size());
  stored.memory_bytes += growth;
  messages.totals().position_bytes += growth;
  return changed;
}

}  // namespace segue::node
