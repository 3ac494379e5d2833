#include "node/shards/host/manual_collection.h"

#include <optional>
#include <utility>
#include <vector>

namespace segue::node {

namespace {

/// Returns the ids under which the storage engine keeps the segments of `queue`.
std::vector<QueueId> stored_lanes_of(const Queue& queue) {
  std::vector<QueueId> ids;
  queue.each_lane([&](const Lane& lane) { ids.push_back(lane.messages.id()); });
  if (queue.delay_lane != nullptr) ids.push_back(queue.delay_lane->messages.id());
  return ids;
}

}  // namespace

Status ManualCollection::command(storage::GcCommand command, const Queue* queue) {
  if (command != storage::GcCommand::kRun) return forward(command, queue);
  if (disk_.stats().gc.paused || (queue != nullptr && state_of(*queue).paused)) {
    return Status(Code::kPreconditionFailed, "garbage collection is paused; resume it first");
  }
  if (queue == nullptr) {
    next_.entire_node = true;
  } else {
    next_.queues.insert(queue->messages.id());
  }
  return Status::ok();
}

Status ManualCollection::forward(storage::GcCommand command, const Queue* queue) {
  if (queue == nullptr) return disk_.collect(command, std::nullopt);
  Status result;
  for (const QueueId lane : stored_lanes_of(*queue)) {
    if (Status status = disk_.collect(command, lane); !status) result = std::move(status);
  }
  return result;
}

storage::QueueGc ManualCollection::state_of(const Queue& queue) const {
  const QueueId id = queue.messages.id();
  storage::QueueGc state;
  state.running = current_.queues.contains(id) || next_.queues.contains(id);
  for (const QueueId lane : stored_lanes_of(queue)) {
    const storage::QueueGc collecting = disk_.collecting(lane);
    state.paused |= collecting.paused;
    state.running |= collecting.running;
  }
  return state;
}

void ManualCollection::on_tick() {
  if (!has_waiting_runs()) return;
  if (!current_.empty() && checkpointer_.has_requests() && !checkpointer_.is_failing()) return;
  collect(current_);
  current_ = std::exchange(next_, {});
  request_checkpoints(current_);
}

void ManualCollection::request_checkpoints(const Round& round) {
  // A run must not use up the space that it needs for compaction.
  const storage::DiskStats disk = disk_.stats();
  if (disk.free_bytes < disk.wal_bytes_since_checkpoint) return;
  if (round.entire_node) {
    for (const auto& [id, shard] : shards_.all()) checkpointer_.request(id);
  }
  for (const QueueId id : round.queues) {
    if (const Queue* queue = queues_.find_queue(id)) checkpointer_.request(queue->messages.shard());
  }
}

// Ignores refusals, which mean that an operator has paused collection since the request.
void ManualCollection::collect(const Round& round) {
  if (round.entire_node) (void)forward(storage::GcCommand::kRun, nullptr);
  for (const QueueId id : round.queues) {
    if (const Queue* queue = queues_.find_queue(id)) (void)forward(storage::GcCommand::kRun, queue);
  }
}

}  // namespace segue::node
