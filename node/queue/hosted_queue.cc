#include "node/queue/hosted_queue.h"

#include <fmt/core.h>

namespace segue::node {

Lane::Lane(QueueId id, ShardId shard, QueueTotals& totals) : queue(id, shard, totals) {
  if (is_delay_lane(id)) schedule = std::make_unique<DelaySchedule>();
}

const QueueSettings& Lane::queue_settings() const {
  if (parent != nullptr) return parent->settings;
  static const QueueSettings defaults{};
  return defaults;
}

std::string Lane::queue_name() const {
  return parent != nullptr ? parent->name : std::string();
}

std::string Lane::display_name() const {
  return defined ? fmt::format("'{}'", queue_name()) : fmt::format("number {}", queue.id().value);
}

bool Lane::has_waiting_readers() const {
  const QueueReaders* readers = parent != nullptr ? parent->readers.get() : nullptr;
  return readers != nullptr && (readers->ring.front() != nullptr || !readers->gets.empty());
}

std::uint64_t HostedQueue::head_age_ms(const storage::MessageStore& disk,
                                       std::int64_t unknown_arrival_ms, std::int64_t now_ms) const {
  std::int64_t oldest_ms = now_ms;
  each_lane([&](const Lane& lane) {
    const std::optional<Sequence> head = lane.queue.oldest_ready(disk);
    if (!head) return;
    oldest_ms =
        std::min(oldest_ms, lane.queue.window().arrival_ms(*head).value_or(unknown_arrival_ms));
  });
  return static_cast<std::uint64_t>(now_ms - oldest_ms);
}

}  // namespace segue::node
