#include "node/shards/shard_leader.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "common/base/check.h"

namespace segue::node {

void ShardLeader::start(std::unique_ptr<CommandLog> log) {
  SEGUE_CHECK(pending_.empty() && log->last_index() == state_.applied());
  log_ = std::move(log);
  time_ms_ = state_.time_ms();
}

// Freezes the logged time while the clock is behind it, so that messages with equal delays or TTLs
// stay in order. A larger step back is taken as the correction of a wrong clock. Waiting for such a
// clock could suspend delays and TTLs for years.
std::int64_t ShardLeader::next_time_ms() {
  constexpr std::int64_t kMaxSkewMs = 60'000;
  const std::int64_t now_ms = context_.clock.wall_ms;
  if (now_ms > time_ms_ || now_ms + kMaxSkewMs < time_ms_) time_ms_ = now_ms;
  return time_ms_;
}

Status ShardLeader::propose(ShardCommand& command, bool sync) {
  SEGUE_CHECK(log_ != nullptr);
  SEGUE_CHECK(state_.serving() || std::holds_alternative<EpochStartCommand>(command));
  auto* enqueue = std::get_if<EnqueueCommand>(&command);
  if (enqueue != nullptr) enqueue->time_ms = next_time_ms();
  if (auto* dead = std::get_if<DeadLetterCommand>(&command)) dead->time_ms = next_time_ms();
  auto* raise = std::get_if<DeliveryWatermarkCommand>(&command);
  if (enqueue != nullptr) enqueue->generation = unlogged_generation_;
  if (raise != nullptr) raise->generation = unlogged_generation_;
  Proposal proposal;
  proposal.command = encode_command(command);
  if (enqueue != nullptr && enqueue->batch) {
    proposal.bodies.push_back(enqueue->batch->bodies());
  }
  proposal.sync = sync;
  // Consumers must be able to drain a full disk, so all commands except new messages may use the
  // reserved disk space.
  proposal.uses_reserve = enqueue == nullptr || enqueue->was_unlogged;
  SEGUE_ASSIGN_OR_RETURN(index, log_->propose(std::move(proposal)));
  SEGUE_CHECK(index > last_index());
  if (enqueue != nullptr || raise != nullptr) unlogged_generation_ = 0;
  if (enqueue != nullptr) {
    for (const EnqueueTarget& target : enqueue->targets) {
      LaneMessages& messages = context_.queues.find(target.queue)->messages;
      messages.proposed().watermark = std::max(messages.proposed().watermark, target.watermark);
      messages.end_unlogged(target.last(*enqueue->batch));
    }
  }
  pending_.push_back({index, context_.clock.now, std::move(command), {}});
  last_write_number_ = context_.write_number;
  return {};
}

void ShardLeader::on_committed(LogIndex index) {
  while (!pending_.empty() && pending_.front().index <= index) {
    Pending done = std::move(pending_.front());
    pending_.pop_front();
    state_.apply(done.index, done.command);
    if (listener_) listener_(entry_of(done));
    for (DeferredReply& reply : done.replies) send(std::move(reply));
  }
}

storage::ReplayedRecord ShardLeader::entry_of(const Pending& pending) const {
  const auto* enqueue = std::get_if<EnqueueCommand>(&pending.command);
  return {state_.id(), log_->epoch(), pending.index,
          SharedBytes::from(encode_command(pending.command)),
          enqueue != nullptr && enqueue->batch ? enqueue->batch->bodies() : SharedBytes()};
}

void ShardLeader::reply_after_commit(DeferredReply reply) {
  if (pending_.empty()) return send(std::move(reply));
  pending_.back().replies.push_back(std::move(reply));
}

void ShardLeader::send(DeferredReply deferred) {
  if (auto* confirm = std::get_if<DeferredConfirm>(&deferred)) {
    v1::ShardConfirm message;
    message.set_batch_id(confirm->batch_id);
    message.set_durability(confirm->durability);
    for (v1::QueueRefusal& refusal : confirm->refusals) {
      *message.add_refusals() = std::move(refusal);
    }
    context_.output.confirm(confirm->peer, std::move(message));
  } else if (auto* event = std::get_if<DeferredEvent>(&deferred)) {
    context_.output.consumer_event(event->peer, std::move(event->event));
  } else {
    auto& reply = std::get<DeferredQueueReply>(deferred);
    context_.output.queue_reply(reply.peer, std::move(reply.reply), {});
  }
}

std::vector<DeferredReply> ShardLeader::abandon() {
  std::vector<DeferredReply> replies;
  for (Pending& pending : std::exchange(pending_, {})) {
    std::move(pending.replies.begin(), pending.replies.end(), std::back_inserter(replies));
  }
  return replies;
}

void ShardLeader::note_consumer(Queue& queue) {
  if (queue.had_consumer || queue.had_consumer_proposed) return;
  ShardCommand command(DeliveryWatermarkCommand{queue.messages.id(), {}, true});
  // Proposing fails if the log is full. The queue's next subscription then tries again.
  queue.had_consumer_proposed = propose(command, true).is_ok();
}

LogIndex ShardLeader::propose_sync(const Queue& queue) {
  ShardCommand command(DeliveryWatermarkCommand{queue.messages.id(), {}});
  return propose(command, true) ? last_index() : LogIndex();
}

void ShardLeader::store_position(Queue& stream, const std::string& reader, Sequence position) {
  if (!stream.set_position(reader, position)) return;
  ShardCommand command(DeliveryWatermarkCommand{stream.messages.id(), {}, false, reader, position});
  // At worst, the reader receives some messages again after a restart.
  if (const Status status = propose(command, false); !status) {
    context_.log.warn("position_not_logged",
                      {{"queue", stream.display_name()}, {"reason", status}});
  }
}

Status ShardLeader::change_position(Queue& stream, const std::string& reader, Sequence position) {
  ShardCommand command(DeliveryWatermarkCommand{stream.messages.id(), {}, false, reader, position});
  SEGUE_RETURN_IF_ERROR(propose(command, true));
  stream.set_position(reader, position);
  return {};
}

void ShardLeader::log_generation(const Lane& lane) {
  // The enqueue of an unlogged message logs the generation, if that message is ever logged.
  if (unlogged_generation_ == 0 || !lane.messages.durable() ||
      lane.messages.unlogged_from() != kNoSequence)
    return;
  ShardCommand command(DeliveryWatermarkCommand{lane.messages.id(), {}});
  // If the log is full, the next delivery tries again. Until then, a crash redelivers the messages.
  static_cast<void>(propose(command, false));
}

void ShardLeader::propose_watermark(Lane& lane) {
  // The delivery watermark is the highest sequence number that the queue may deliver. To keep log
  // writes rare, set it up to kWatermarkStep messages ahead of the delivery position. Raise it
  // again once half of those messages have been delivered.
  constexpr std::uint64_t kWatermarkStep = 10'000;
  LaneMessages& messages = lane.messages;
  ProposalState& proposed = messages.proposed();
  const Sequence last{proposed.next_sequence.value - 1};
  if (!messages.durable() ||
      proposed.watermark >= std::min(last, messages.cursor().next(kWatermarkStep / 2))) {
    return;
  }
  const Sequence watermark = std::min(last, messages.cursor().next(kWatermarkStep));
  ShardCommand command(DeliveryWatermarkCommand{messages.id(), watermark});
  if (propose(command, true)) {
    proposed.watermark = watermark;
  } else {
    watermark_retries_.push_back(messages.id());
  }
}

void ShardLeader::delete_lane(Lane& lane) {
  bool logged = lane.logged();
  if (Queue* queue = lane.as_queue()) {
    SEGUE_CHECK(!queue->readers);
    while (!queue->lanes.empty()) delete_lane(*queue->lanes.front());
    if (queue->delay_lane != nullptr) delete_lane(*queue->delay_lane);
    logged = logged || queue->had_consumer || queue->had_consumer_proposed;
  }
  const QueueId id = lane.messages.id();
  state_.drop_lane(lane);
  if (!logged) return;
  // Failing to log the deletion is harmless: a restart drops every queue that is not in the
  // catalog.
  ShardCommand command(DeleteQueueCommand{id});
  if (const Status status = propose(command, false); !status) {
    context_.log.warn("queue_deletion_not_logged", {{"queue", id}, {"reason", status}});
  }
}

void ShardLeader::on_tick() {
  for (const QueueId id : std::exchange(watermark_retries_, {})) {
    if (Lane* lane = context_.queues.find(id)) context_.queues.wake(*lane);
  }
}

}  // namespace segue::node
