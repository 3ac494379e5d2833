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

}  // namespace segue::node
