#include "node/shards/host/last_value_indexer.h"

#include <algorithm>
#include <chrono>
#include <utility>

namespace segue::node {

namespace {

constexpr std::size_t kIndexedPerIteration = 4096;
constexpr std::size_t kIndexReadBytes = 512 << 10;
constexpr std::size_t kMaxIndexReads = 4;

}  // namespace

void LastValueIndexer::on_tick() {
  if (clock_.now < next_retry_) return;
  for (const QueueId id : std::exchange(failed_, {})) {
    if (Lane* lane = queues_.find(id)) queues_.note_index_work(*lane);
  }
}

bool LastValueIndexer::has_pending_work() const {
  return !queues_.index_work().empty() && reads_ < kMaxIndexReads;
}

void LastValueIndexer::end_iteration() {
  for (std::size_t budget = kIndexedPerIteration; budget > 1 && has_pending_work();) {
    Queue* const queue = queues_.find_queue(queues_.index_work().front());
    queues_.index_work().pop_front();
    --budget;
    if (queue == nullptr || !queue->last_values) continue;
    queue->last_values->is_scheduled = false;
    if (queue->awaits_index()) {
      rebuild(*queue, budget);
    } else if (queue->last_values->prune(budget) == Step::kRetryLater) {
      queues_.note_index_work(*queue);
    }
  }
}

void LastValueIndexer::rebuild(Queue& queue, std::size_t& budget) {
  LastValueIndex& index = *queue.last_values;
  const MessageWindow& window = queue.messages.window();
  // Add the arrivals since the previous step, so that publishers cannot outrun the rebuild.
  if (index.rebuild_end != Sequence{0}) budget += window.end().value - index.rebuild_end.value;
  index.rebuild_end = window.end();
  for (ScanBudget scans; budget > 0;) {
    const auto range =
        queue.messages.first_unsettled({index.rebuild_from.value, window.end().value - 1}, disk_);
    if (!range) {
      index.rebuild_from = Sequence{0};
      queues_.note_ready(queue, clock_.wall_ms);
      break;
    }
    index.rebuild_from = Sequence{range->first};
    auto run = window.find_in_memory(*range);
    if (!run) return read(queue);
    run->count = static_cast<std::uint32_t>(std::min<std::size_t>(run->count, budget));
    run->count = scans.afford(*run);
    budget = scans.exhausted() ? 0 : budget - run->count;
    add(queue, *run);
    index.rebuild_from = run->last().next();
  }
  queues_.note_index_work(queue);
}

void LastValueIndexer::read(Queue& queue) {
  const QueueId id = queue.messages.id();
  const Sequence from = queue.last_values->rebuild_from;
  const Sequence through = std::max(from, queue.messages.window().written_through());
  ++reads_;
  auto done = [this, id, from, through](const Result<storage::LoadedMessages>& loaded) {
    --reads_;
    Queue* const target = queues_.find_queue(id);
    // The shard may have got a new index during the read, which has its own rebuild.
    if (target == nullptr || !target->last_values || target->last_values->rebuild_from != from)
      return;
    if (!loaded.is_ok()) {
      log_.error("queue_read_failed",
                 {{"queue", target->display_name()}, {"from", from}, {"reason", loaded.status()}});
      next_retry_ = clock_.now + std::chrono::seconds(1);
      return failed_.push_back(id);
    }
    for (const MessageRun& run : target->messages.dead().without_dead(loaded->runs))
      add(*target, run);
    target->last_values->rebuild_from = std::clamp(loaded->scanned_through, from, through).next();
    queues_.note_index_work(*target);
  };
  damage_.load(id, from, through, kIndexReadBytes, std::move(done));
}

void LastValueIndexer::add(Queue& queue, const MessageRun& run) {
  BatchKeys keys(run.batch.get());
  for (std::uint32_t i = 0; i < run.count; ++i) {
    if (!queue.last_values->is_erased(run.first.next(i)))
      shards_.of(queue).settler.index_value(queue, run.first.next(i), keys, run.begin + i);
  }
}

}  // namespace segue::node
