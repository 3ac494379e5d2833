#include "node/shards/delivery/queue_gets.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "node/base/status_error.h"
#include "node/shards/delivery/delivery_frame.h"

namespace segue::node {

namespace {

constexpr Duration kRecentGetTime = std::chrono::seconds(11);  // 10, even after rounding down

}  // namespace

void QueueGets::on_get(PeerId peer, std::uint64_t request_id, Queue& queue,
                       const v1::QueueGet& get) {
  Consumer* const consumer = subscriptions_.find_for_gets(peer, get.consumer(), queue);
  if (consumer == nullptr) {
    return fail(peer, request_id,
                status_error(Code::kNotAllowed, "",
                             fmt::format("get: consumer number {} is already used by a "
                                         "subscription or on another shard",
                                         get.consumer())));
  }
  if (!get.no_ack() &&
      std::max<std::uint64_t>(consumer->unacked().ranges(), queue.waiting_ranges()) >
          subscriptions_.max_ranges()) {
    return fail(peer, request_id,
                status_error(Code::kResourceError, queue.display_name(),
                             fmt::format("queue {} has no memory to track more scattered messages; "
                                         "acknowledge earlier ones, and check that the dead-letter "
                                         "target accepts messages",
                                         queue.display_name())));
  }
  consumer->set_get_session(get.session());
  unused_.touch(queue);
  queue.recent_get_until =
      (clock_.now + kRecentGetTime).time_since_epoch() / std::chrono::seconds(1);
  queues_.make_readers(queue).gets.push_back(
      {peer, request_id, get.consumer(), get.no_ack(), get.session(), get.small_only()});
  if (serve(queue) == Step::kRetryLater && queues_.scans().exhausted()) queues_.wake(queue);
}

Step QueueGets::serve(Queue& queue) {
  if (queue.pending_requeues > 0 || queue.awaits_index() || subscriptions_.awaits_holders(queue))
    return Step::kRetryLater;
  std::size_t passes = 0;
  for (std::size_t index = 0; queue.readers && index < queue.readers->gets.size();) {
    const WaitingGet get = queue.readers->gets[index];
    // The peer may have disconnected or closed the session while the get was pending.
    Consumer* consumer = subscriptions_.find(get.peer, get.consumer);
    if (consumer != nullptr) {
      Lane& lane = queue.front_lane();
      const LaneMessages::Next next = this->next(lane, *consumer);
      if (next.wait == LaneMessages::Wait::kEmpty) {
        // Another lane may have a message.
        queue.count_turn(lane, 0);
        if (&lane != &queue.front_lane() && ++passes <= queue.lanes.size()) continue;
      }
      if (next.wait == LaneMessages::Wait::kDisk) read_ahead_.consider(lane);
      if (next.wait == LaneMessages::Wait::kWatermark)
        shards_.of(lane).leader.propose_watermark(lane);
      if (next.wait != LaneMessages::Wait::kNothing && next.wait != LaneMessages::Wait::kEmpty)
        return Step::kRetryLater;
      const bool is_large = next.run.count > 0 && starts_large(next.run);
      if (is_large && get.small_only) {
        reply_too_large(get);
      } else if (is_large && must_wait(*consumer, queue, next.run)) {
        // As for a consumer, the queue waits only for the round trip to the router.
        if (!consumer->claim()->is_blocked()) return Step::kRetryLater;
        ++index;
        continue;
      } else {
        queue.count_turn(lane, next.run.count);
        rates_.charge(queue, next.run.count, get.peer);
        deliver(get, *consumer, lane, next.run);
      }
      consumer->end_wait();
    }
    passes = 0;
    queue.readers->gets.erase(queue.readers->gets.begin() + static_cast<std::ptrdiff_t>(index));
  }
  queue.drop_readers_if_unused();
  return Step::kDone;
}

bool QueueGets::must_wait(Consumer& consumer, const Queue& queue, const MessageRun& run) {
  if (subscriptions_.claim_for_gets(consumer, queue).admits(run.body_bytes())) return false;
  blocked_.insert(queue.messages.id());
  return true;
}

void QueueGets::on_tick() {
  for (const QueueId id : std::exchange(blocked_, {})) {
    if (Queue* queue = queues_.find_queue(id)) queues_.wake(*queue);
  }
}

LaneMessages::Next QueueGets::next(Lane& lane, Consumer& consumer) {
  if (lane.parent->defers_deliveries() || rates_.allowance(*lane.parent) == 0) return {};
  return lane.groups ? group_reader_.next_for_get(lane, consumer)
                     : shards_.of(lane).settler.next(lane, 1);
}

void QueueGets::deliver(const WaitingGet& get, Consumer& consumer, Lane& lane,
                        const MessageRun& run) {
  v1::QueueReply reply;
  reply.set_request_id(get.request_id);
  std::vector<SharedBytes> bodies;
  if (run.count > 0) {
    LaneMessages& messages = lane.messages;
    const std::uint64_t number = consumer.deliver(messages.id(), run, !get.no_ack, clock_.now);
    ShardLeader& leader = shards_.of(lane).leader;
    leader.log_generation(lane);
    DeliveryFrame frame;
    frame.add(number, messages, run);
    if (!get.no_ack && lane.groups) frame.add_keys(*lane.queue_settings().key_source, run);
    DeliveryFrame::Built built = frame.take(consumer, get.no_ack ? nullptr : &leader);
    if (starts_large(run)) {
      consumer.claim()->spend(run.body_bytes());
      consumer.claim()->pay_for(built.delivery);
    }
    *reply.mutable_delivery() = std::move(built.delivery);
    bodies = std::move(built.bodies);
    queues_.activity().count_delivered(lane, run, clock_.now);
    queues_.activity().count_work(messages.shard(), run.count, run.body_bytes());
    queues_.tracer().on_delivered(lane, run, get.session, clock_.wall_ms);
    messages.take(run);
    queues_.note_new_head(lane);
    if (!get.no_ack && lane.groups) group_reader_.on_delivered(lane, consumer, run);
    if (!get.no_ack) subscriptions_.lease(consumer, lane, {number, number});
    if (get.no_ack) {
      messages.end_unacked(1);
      messages.stats().settled += 1;
      shards_.of(lane).settler.remove(lane, {run.first.value, run.first.value},
                                      RemovalReason::kAcked);
    }
  }
  reply.set_remaining(lane.parent->ready());
  output_.queue_reply(get.peer, std::move(reply), std::move(bodies));
}

void QueueGets::reply_too_large(const WaitingGet& get) {
  v1::QueueReply reply;
  reply.set_request_id(get.request_id);
  reply.set_too_large(true);
  output_.queue_reply(get.peer, std::move(reply), {});
}

void QueueGets::end_gets_of(Queue& queue) {
  if (!queue.readers) return;
  for (const WaitingGet& get : std::exchange(queue.readers->gets, {})) {
    fail(get.peer, get.request_id,
         status_error(Code::kNotFound, queue.display_name(),
                      "queue " + queue.display_name() + " was deleted"));
  }
}

void QueueGets::fail(PeerId peer, std::uint64_t request_id, v1::Error error) {
  v1::QueueReply reply;
  reply.set_request_id(request_id);
  *reply.mutable_error() = std::move(error);
  output_.queue_reply(peer, std::move(reply), {});
}

}  // namespace segue::node
