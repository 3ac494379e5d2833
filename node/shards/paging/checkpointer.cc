#include "node/shards/paging/checkpointer.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <utility>

#include "node/base/incremental_task_queue.h"

namespace segue::node {

namespace {

constexpr Duration kCheckpointRetryDelay = std::chrono::seconds(1);

}  // namespace

void Checkpointer::on_tick() {
  if (shutting_down_ || clock_.now < paused_until_) return;
  const storage::DiskStats stats = disk_.stats();
  for (const ShardId shard : disk_.take_wanted_checkpoints()) {
    forced_.insert(shard);
    todo_.push_back(shard);
  }
  const bool idle = !current_ && todo_.empty();
  if (idle && (stats.wal_bytes_since_checkpoint >= options_.wal_bytes || stats.wal_space_low ||
               stats.wal_shrink_requests != wal_shrink_requests_ || flusher_.needs_checkpoint())) {
    wal_shrink_requests_ = stats.wal_shrink_requests;
    flusher_.reset_written_runs();
    for (const auto& [id, shard] : shards_.all()) shard->replica.rewrite_stalled_tail();
    add_changed_shards();
  }
  if (clock_.now < next_age_check_) return;
  next_age_check_ = clock_.now + std::min<Duration>(std::chrono::seconds(1), options_.interval);
  for (const auto& [id, shard] : shards_.all()) {
    if (shard->state.applied() <= shard->state.checkpointed()) {
      changed_since_.erase(id);
      continue;
    }
    const auto [since, added] = changed_since_.emplace(id, clock_.now);
    if (clock_.now - since->second < options_.interval) continue;
    since->second = clock_.now;
    if (std::find(todo_.begin(), todo_.end(), id) == todo_.end()) todo_.push_back(id);
  }
}

void Checkpointer::request(ShardId shard) {
  if (!shutting_down_ && requested_.insert(shard).second) todo_.push_back(shard);
}

void Checkpointer::forget(ShardId shard) {
  forced_.erase(shard);
  changed_since_.erase(shard);
  if (!current_ || current_->shard != shard) return;
  current_->closed = true;
  if (!current_->writing) current_.reset();
}

void Checkpointer::add_changed_shards() {
  for (const auto& [id, shard] : shards_.all()) {
    if (shard->state.applied() > shard->state.checkpointed()) todo_.push_back(id);
  }
}

void Checkpointer::step() {
  if (clock_.now < paused_until_ && !shutting_down_) return;
  while (!current_ && !todo_.empty()) {
    Shard* shard = shards_.find(todo_.front());
    const bool requested = requested_.erase(todo_.front()) > 0;
    todo_.pop_front();
    if (shard == nullptr) continue;
    // Until a damaged copy is replaced, a restart must find the damage again.
    const ReplicaLog& replica = shard->replica;
    const bool keeps_evidence =
        replica.defect() ? replica.defect()->hidden : !replica.damage().empty();
    if (forced_.erase(shard->state.id()) > 0 ||
        (shard->state.applied() > shard->state.checkpointed() && !keeps_evidence)) {
      begin(shard->state);
      current_->requested = requested;
    }
  }
  if (current_ && !current_->writing && save_backoffs() == Step::kDone) {
    auto& stores = current_->stores;
    while (!stores.empty()) {
      const Lane* lane = queues_.find_any(stores.back().first);
      if (lane != nullptr && !lane->messages.window().is_written(stores.back().second)) break;
      stores.pop_back();
    }
    if (stores.empty()) {
      write();
    } else if (shutting_down_ && flusher_.paused()) {
      // Writing messages to segments failed, and shutdown cannot wait for a retry. Skip this
      // shard's checkpoint. Its messages are still in the WAL.
      current_.reset();
    }
  }
  if (shutting_down_ && !current_ && todo_.empty() && shutdown_done_) {
    std::exchange(shutdown_done_, nullptr)();
  }
}

void Checkpointer::begin(ShardStateMachine& shard) {
  current_.emplace();
  current_->shard = shard.id();
  current_->applied = shard.applied();
  current_->state = shard.snapshot();
  for (const Lane* lane : shard.lanes()) {
    const NumberRange applied{1, lane->messages.window().committed_through().value};
    if (lane->logged() && lane->messages.in_backoff() > 0)
      current_->unsaved_backoffs.emplace_back(lane->messages.id(), applied);
  }
  auto& unstored = shard.unstored();
  for (std::size_t i = unstored.size(); i-- > 0;) {
    Lane& lane = unstored[i];
    const Sequence through = lane.messages.window().committed_through();
    if (!lane.logged() || lane.messages.window().is_written(through)) {
      unstored.remove(lane);
    } else {
      current_->stores.emplace_back(lane.messages.id(), through);
      flusher_.request_flush(lane, through);
    }
  }
}

// A backoff may be newer than the rest of the checkpoint. That is harmless, because each replayed
// command replaces the backoffs of its messages.
Step Checkpointer::save_backoffs() {
  auto& unsaved = current_->unsaved_backoffs;
  v1::ShardState part;
  for (std::size_t budget = IncrementalTaskQueue::kRangesPerIteration;
       budget > 0 && !unsaved.empty();) {
    auto& [id, range] = unsaved.back();
    const Lane* const lane = queues_.find_any(id);
    if (lane != nullptr) {
      v1::QueueState& saved = *part.add_queues();
      saved.set_queue_id(id.value);
      saved.set_next_sequence(range.last + 1);
      range.first = lane->messages.save_backoffs(range, budget, *saved.mutable_resting());
    }
    if (lane == nullptr || range.first == 0) unsaved.pop_back();
  }
  (void)part.AppendToString(&current_->backoffs);
  return unsaved.empty() ? Step::kDone : Step::kRetryLater;
}

void Checkpointer::write() {
  current_->writing = true;
  // Concatenated messages are merged when they are parsed. A queue's complete entry must be last.
  current_->state.insert(0, current_->backoffs);
  disk_.checkpoint(current_->shard, current_->applied, std::move(current_->state),
                   [this, shard = current_->shard, applied = current_->applied](
                       const Status& status) { finished(shard, applied, status); });
}

void Checkpointer::finished(ShardId id, LogIndex applied, const Status& status) {
  const bool closed = current_->closed;
  current_.reset();
  if (closed) return;
  if (status) {
    if (Shard* shard = shards_.find(id)) shard->state.set_checkpointed(applied);
    changed_since_.erase(id);
    return;
  }
  log_.error("checkpoint_failed", {{"shard", id}, {"reason", status}});
  gate_.no_space(fmt::format("the checkpoint of shard {}", id.value), clock_.now);
  if (shutting_down_) return;
  todo_.push_back(id);
  paused_until_ = clock_.now + kCheckpointRetryDelay;
}

void Checkpointer::begin_shutdown(std::function<void()> done) {
  shutting_down_ = true;
  shutdown_done_ = std::move(done);
  todo_.clear();
  requested_.clear();
  add_changed_shards();
  for (const auto& [id, shard] : shards_.all()) {
    ShardStateMachine& state = shard->state;
    const bool keeps_transient =
        state.serving() && !shard->replica.is_active() &&
        state.keep_transient(shard->transient_id, shard->leader.generation());
    // A queue is removed before its deletion commits, so a shard with pending commands may differ
    // from its checkpoint too.
    if (!(keeps_transient || state.has_claims() || shard->leader.has_pending()) ||
        state.applied() > state.checkpointed())
      continue;
    forced_.insert(id);
    todo_.push_back(id);
  }
}

}  // namespace segue::node
