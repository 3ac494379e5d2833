#include "node/shards/overflow.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/utf8.h"
#include "common/text/number_format.h"
#include "node/base/status_error.h"

namespace segue::node {

namespace {

/// What one message adds to its queue.
struct QueueGrowth {
  std::uint64_t messages = 0;
  std::uint64_t bytes = 0;
  std::string_view new_key = {};
};

QueueGrowth growth_of(const Queue& queue, BatchKeys& keys, std::uint32_t position) {
  const std::uint32_t size = keys.batch().body_size(position);
  if (!queue.last_values) return {1, size};
  if (LastValueIndex::is_removal(keys.batch(), position)) return {};
  const std::string_view key = LastValueIndex::key_of(*queue.settings.key_source, keys, position);
  const LastValueIndex::Value* const older = queue.last_values->find(key);
  if (older == nullptr) return {1, size, key};
  return {0, size - std::min(size, older->body_bytes)};
}

}  // namespace

bool refuse_overflow(Queue& queue, BatchKeys& keys, bool in_order,
                     std::vector<std::uint32_t>& positions, std::vector<std::uint32_t>& refused) {
  const QueueLimits limits = queue.settings.limits.rejects ? queue.settings.limits : QueueLimits();
  LastValueIndex* const index = queue.last_values.get();
  if (index != nullptr && index->is_built() && !queue.awaits_commit()) index->cancel_reservations();
  std::uint64_t messages = 0;
  std::uint64_t bytes = 0;
  queue.each_lane([&](const Lane& lane) {
    const LaneMessages& stored = lane.messages;
    messages += stored.ready() + stored.proposed().pending_after(stored.window().applied_through());
    bytes += stored.ready_bytes() + stored.proposed().bytes;
  });
  const std::uint64_t count = positions.empty() ? keys.batch().count() : positions.size();
  std::vector<std::uint32_t> taken;
  for (std::uint64_t i = 0; i < count; ++i) {
    const std::uint32_t position = positions.empty() ? static_cast<std::uint32_t>(i) : positions[i];
    const QueueGrowth growth = growth_of(queue, keys, position);
    const bool fits = (growth.messages == 0 || messages < limits.messages) &&
                      (!limits.counts_bytes() || growth.messages + growth.bytes == 0 ||
                       bytes + growth.bytes <= limits.body_bytes);
    if (!fits || (in_order && !refused.empty()) ||
        (index != nullptr && !index->reserve(growth.new_key))) {
      refused.push_back(position);
      continue;
    }
    messages += growth.messages;
    bytes += growth.bytes;
    taken.push_back(position);
  }
  if (taken.empty()) return false;
  if (taken.size() < count) positions = std::move(taken);
  return true;
}

std::uint64_t body_bytes_at(const MessageBatch& batch,
                            const std::vector<std::uint32_t>& positions) {
  if (positions.empty()) return batch.bodies().size();
  std::uint64_t bytes = 0;
  for (const std::uint32_t position : positions) bytes += batch.body_size(position);
  return bytes;
}

void release_proposed(Lane& lane, const EnqueueTarget& target, const MessageBatch& batch) {
  if (target.first_dead_number > 0) {
    lane.messages.proposed().release_dead(target.count(batch));
  } else if (lane.queue_settings().limits.counts_bytes()) {
    lane.messages.proposed().release_bytes(body_bytes_at(batch, target.positions));
  }
}

v1::Error overflow_error(const Queue& queue) {
  const QueueLimits& limits = queue.settings.limits;
  const QueueTotals& totals = queue.messages.totals();
  const bool has_other_limit = limits.rejects || totals.files_fill_quota();
  if (queue.last_values && (queue.last_values->is_full() || !has_other_limit)) {
    return status_error(
        Code::kQueueFull, queue.name,
        fmt::format("queue {} has no room for a new key: the keys of virtual host {} take {}, "
                    "which is its share of the node's memory; remove keys or raise memory_limit",
                    queue.display_name(), in_quotes(totals.vhost), human_bytes(totals.key_bytes)));
  }
  if (totals.files_fill_quota() || (totals.max_bytes && !limits.rejects)) {
    return status_error(
        Code::kResourceError, queue.name,
        fmt::format("virtual host {} is full: each queue or lane with messages takes {} of files, "
                    "and its max_bytes is {}; consume messages or raise the limit",
                    in_quotes(totals.vhost), human_bytes(kLaneFileBytes), *totals.max_bytes));
  }
  std::string text = fmt::format("overflow: queue {} is full: its limit is", queue.display_name());
  if (limits.messages != QueueLimits::kNone) {
    text += fmt::format(" {}", counted(limits.messages, "ready message"));
  }
  if (limits.counts_bytes()) {
    if (limits.messages != QueueLimits::kNone) text += " and";
    text += fmt::format(" {} of bodies", counted(limits.body_bytes, "byte"));
  }
  return status_error(Code::kQueueFull, queue.name, std::move(text));
}

}  // namespace segue::node
