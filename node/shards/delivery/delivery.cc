#include "node/shards/delivery/delivery.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "node/shards/delivery/stream_reader.h"

namespace segue::node {

namespace {

// Delivery limits per loop iteration, across all queues. The bytes include the headers.
constexpr std::uint64_t kMessagesPerIteration = 32768;
constexpr std::uint64_t kBytesPerIteration = 16 << 20;

// Delivery limits per loop iteration for a single queue.
constexpr std::uint64_t kQueueMessages = 8192;
constexpr std::uint64_t kQueueBytes = 4 << 20;

/// When consumers share a queue, each gets at most this many messages per round-robin turn.
constexpr std::uint64_t kSlice = 32;

/// The maximum number of delivery frames being filled at once, one per consumer. When another is
/// needed, all of them are sent first.
constexpr std::size_t kOpenFrames = 64;

}  // namespace

void Delivery::end_iteration() {
  iteration_messages_ = 0;
  iteration_bytes_ = 0;
  std::vector<Queue*> served;
  for (Queue* queue : queues_.ready().take_all()) {
    if (iteration_messages_ >= kMessagesPerIteration || iteration_bytes_ >= kBytesPerIteration) {
      queues_.ready().add(*queue);  // out of budget: serve this queue in the next iteration
    } else if (serve(*queue) == Step::kRetryLater) {
      served.push_back(queue);
    }
  }
  for (Queue* queue : served) queues_.ready().add(*queue);
}

void Delivery::on_tick() {
  for (const QueueId id : std::exchange(paused_, {})) {
    if (Queue* queue = queues_.find_queue(id)) queues_.wake(*queue);
  }
}

Step Delivery::serve(Queue& queue) {
  queue_messages_ = 0;
  queue_bytes_ = 0;
  queues_.scans().refill();
  bool more = gets_.serve(queue) == Step::kDone;
  if (queue.waiting_ranges() > subscriptions_.max_ranges()) {
    paused_.insert(queue.messages.id());
    more = false;
  }
  const std::uint64_t allowance = queue.defers_deliveries() ? 0 : rates_.allowance(queue);
  queue_limit_ = std::min(allowance, kQueueMessages);
  more = more && queue.readers;
  if (more) {
    const Step step = queue.settings.kind.is_stream() ? serve_stream(queue) : serve_lanes(queue);
    more = step == Step::kRetryLater;
  }
  send_frames();
  if (queue_messages_ == allowance) {
    if (queue.settings.max_delivery_rate > 0) paused_.insert(queue.messages.id());
    more = false;
  }
  if (queue.readers) queue.readers->sample_capacity(clock_.now);
  if (!queue.settings.kind.is_stream()) look_ahead(queue.front_lane(), queue_messages_ > 0);
  iteration_messages_ += queue_messages_;
  // Scanning a byte costs more than copying it.
  iteration_bytes_ += queue_bytes_ + queues_.scans().spent() * kQueueBytes / ScanBudget::kBytes;
  more = more || queues_.scans().exhausted();
  queues_.scans().refill();
  return more ? Step::kRetryLater : Step::kDone;
}

Step Delivery::serve_lanes(Queue& queue) {
  slice_ = slice_for(queue);
  for (std::size_t stalls = 0; has_room();) {
    if (queue.readers->ring.front() == nullptr) return Step::kDone;
    const Queue::Turn turn = queue.next_turn();
    Lane& lane = turn.lane;
    const std::uint64_t before = queue_messages_;
    const bool advanced = lane.groups ? serve_groups(queue, turn) : serve_slice(queue, turn);
    if (is_fair_lane(lane.messages.id())) {
      look_ahead(lane, queue_messages_ > before);
      queue.count_turn(lane, 0);
    }
    // Another lane can have the turn if this one has turned out to be empty, or is a fair lane that
    // waits for the disk or for its groups' consumers.
    stalls = advanced ? 0 : stalls + 1;
    if (!advanced && (&lane == &queue.front_lane() || stalls > queue.lanes.size()))
      return Step::kDone;
  }
  return Step::kRetryLater;
}

void Delivery::look_ahead(Lane& lane, bool has_delivered) {
  if (has_delivered) {
    ShardLeader& leader = shards_.of(lane).leader;
    leader.propose_watermark(lane);
    leader.log_generation(lane);
    queues_.note_new_head(lane);
  }
  if (lane.has_waiting_readers()) read_ahead_.consider(lane);
}

bool Delivery::has_room() const {
  return queue_messages_ < queue_limit_ && queue_bytes_ < kQueueBytes &&
         !queues_.scans().exhausted();
}

std::uint32_t Delivery::slice_limit(const Queue::Turn& turn) const {
  return static_cast<std::uint32_t>(
      std::min({slice_, queue_limit_ - queue_messages_, std::uint64_t{turn.max_count}}));
}

bool Delivery::pause_if_scattered(Queue& queue, Consumer& consumer) {
  if (consumer.unacked().ranges() <= subscriptions_.max_ranges()) return false;
  queue.readers->ring.withdraw(consumer);
  return true;
}

std::uint64_t Delivery::slice_for(Queue& queue) const {
  const std::uint64_t group = queue.readers ? queue.readers->ring.front_group_size() : 0;
  if (group <= 1) return kQueueMessages;
  // Spread a small backlog evenly over the consumers.
  const std::uint64_t ready = std::min(
      queue.appends_fair ? queue.ready() : queue.front_lane().messages.ready(), queue_limit_);
  return std::clamp<std::uint64_t>((ready + group - 1) / group, 1, kSlice);
}

bool Delivery::serve_slice(Queue& queue, const Queue::Turn& turn) {
  ConsumerRing& ring = queue.readers->ring;
  Consumer& consumer = *ring.front();
  if (pause_if_scattered(queue, consumer)) return true;
  Lane& lane = turn.lane;
  LaneMessages::Next next = shards_.of(lane).settler.next(lane, slice_limit(turn));
  if (next.wait == LaneMessages::Wait::kWatermark) shards_.of(lane).leader.propose_watermark(lane);
  if (next.wait != LaneMessages::Wait::kNothing) return false;
  next.run.count = deliverable_count(next.run, kQueueBytes - queue_bytes_);
  const std::uint32_t admitted = consumer.admits(next.run);
  if (admitted == 0) return pass_over(queue, consumer);
  queue.count_turn(lane, admitted);
  deliver_run(lane, consumer, next.run.part(0, admitted));
  ring.rotate();
  if (!consumer.has_credit()) suspend(queue, consumer);
  return true;
}

void Delivery::suspend(Queue& queue, Consumer& consumer) {
  queue.readers->ring.withdraw(consumer);
  slice_ = slice_for(queue);
}

bool Delivery::pass_over(Queue& queue, Consumer& consumer) {
  if (consumer.expects_grant()) {
    paused_.insert(queue.messages.id());
    return false;
  }
  suspend(queue, consumer);
  return true;
}

void Delivery::deliver_run(Lane& lane, Consumer& consumer, const MessageRun& run) {
  LaneMessages& messages = lane.messages;
  const std::uint64_t number = consumer.next_number();
  add_to_frames(messages, consumer, run);
  if (!consumer.may_return_unsent()) queues_.activity().count_delivered(lane, run, clock_.now);
  queues_.tracer().on_delivered(lane, run, consumer.session(), clock_.wall_ms);
  rates_.charge(*lane.parent, run.count, consumer.peer());
  messages.take(run);
  queue_messages_ += run.count;
  if (!consumer.no_ack()) {
    subscriptions_.lease(consumer, lane, {number, number + run.count - 1});
  } else {
    messages.end_unacked(run.count);
    messages.stats().settled += run.count;
    shards_.of(lane).settler.remove(lane, {run.first.value, run.last().value},
                                    RemovalReason::kAcked);
  }
}

void Delivery::add_to_frames(const LaneMessages& messages, Consumer& consumer, MessageRun run) {
  queue_bytes_ += run.body_bytes();
  queues_.activity().count_work(messages.shard(), run.count, run.body_bytes());
  for (std::uint32_t i = 0; i < run.count; ++i)
    queue_bytes_ += run.batch->header(run.begin + i).size();
  Open& open = frame_of(consumer);
  const std::uint64_t limit = consumer.frame_bytes(clock_.now);
  const std::uint64_t header_bytes = run.batch->serialized().size() / run.batch->count();
  const bool is_large = starts_large(run);
  if (!open.frame.empty() && (is_large || open.is_large)) send_frame(open, /*continues=*/true);
  open.is_large = is_large;
  while (true) {
    if (consumer.claim() != nullptr && consumer.claim()->changes_grant())
      send_frame(open, /*continues=*/true);
    const std::uint64_t room = limit - std::min(limit, open.bytes);
    const std::uint32_t count =
        std::max(messages_within(run, run.count, room, header_bytes), open.frame.empty() ? 1u : 0u);
    if (count > 0) {
      const MessageRun part = run.part(0, count);
      open.frame.add(consumer.deliver(messages.id(), part, !consumer.no_ack(), clock_.now),
                     messages, part);
      if (consumer.reports_positions()) open.frame.add_offsets(messages.id(), part);
      if (const QueueSettings& settings = consumer.queue()->settings;
          settings.kind.has_groups() && !consumer.no_ack())
        open.frame.add_keys(*settings.key_source, part);
      open.bytes += part.body_bytes() + count * header_bytes;
    }
    if (count == run.count) return;
    send_frame(open, /*continues=*/true);
    run = run.part(count, run.count - count);
  }
}

Delivery::Open& Delivery::frame_of(Consumer& consumer) {
  for (std::size_t i = 0; i < open_count_; ++i) {
    if (open_[i].consumer == &consumer) return open_[i];
  }
  if (open_count_ == kOpenFrames) send_frames();
  if (open_count_ == open_.size()) open_.emplace_back();
  Open& open = open_[open_count_++];
  open.consumer = &consumer;
  return open;
}

void Delivery::send_frame(Open& open, bool continues) {
  const Consumer& consumer = *open.consumer;
  const bool is_reclaimable = !consumer.no_ack() && consumer.stream() == nullptr;
  DeliveryFrame::Built built =
      open.frame.take(consumer, is_reclaimable ? &shards_.of(*consumer.queue()).leader : nullptr);
  if (consumer.may_return_unsent()) {
    const bool is_blocked = !consumer.has_credit() && consumer.queue()->ready() > 0;
    built.delivery.set_has_backlog(continues || is_blocked);
  }
  if (consumer.claim() != nullptr) consumer.claim()->pay_for(built.delivery);
  output_.deliver(consumer.peer(), std::move(built.delivery), std::move(built.bodies));
  open.bytes = 0;
}

void Delivery::send_frames() {
  for (std::size_t i = 0; i < open_count_; ++i) send_frame(open_[i], /*continues=*/false);
  open_count_ = 0;
}

// ---- Message groups

bool Delivery::serve_groups(Queue& queue, const Queue::Turn& turn) {
  MessageGroups& groups = *turn.lane.groups;
  const auto has_work = [&](const Consumer* owner) {
    return owner->in_ring() && groups.has_deferred_for(*owner);
  };
  const std::vector<Consumer*> owners = groups.take_runnable();
  bool advanced = false;
  for (Consumer* const owner : owners) {
    if (has_room() && has_work(owner)) advanced |= serve_group_slice(queue, turn, *owner);
  }
  Consumer* const next = queue.readers->ring.front();
  if (!advanced && has_room() && next != nullptr) advanced = serve_group_slice(queue, turn, *next);
  // Looking for messages may have set some aside for the owner of their group.
  advanced |= groups.has_runnable();
  for (Consumer* const owner : owners) {
    if (has_work(owner)) groups.on_credit(*owner);
  }
  return advanced;
}

bool Delivery::serve_group_slice(Queue& queue, const Queue::Turn& turn, Consumer& consumer) {
  if (pause_if_scattered(queue, consumer)) return true;
  Lane& lane = turn.lane;
  const GroupReader::Next found =
      group_reader_.next_for(lane, consumer, slice_limit(turn), kQueueBytes - queue_bytes_);
  if (found.next.wait == LaneMessages::Wait::kWatermark)
    shards_.of(lane).leader.propose_watermark(lane);
  if (found.next.wait == LaneMessages::Wait::kEmpty && lane.groups->has_enough()) {
    if (lane.groups->widen(clock_.now)) return true;
    paused_.insert(queue.messages.id());
  }
  if (found.next.wait != LaneMessages::Wait::kNothing) return false;
  Consumer& recipient = *found.recipient;
  const MessageRun& run = found.next.run;
  if (run.count == 0) return pass_over(queue, recipient);
  deliver_run(lane, recipient, run);
  if (!recipient.no_ack()) group_reader_.on_delivered(lane, recipient, run);
  if (&recipient == queue.readers->ring.front()) queue.readers->ring.rotate();
  if (!recipient.has_credit()) suspend(queue, recipient);
  return true;
}

// ---- Streams

Step Delivery::serve_stream(Queue& stream) {
  // Smaller turns would make the frames inefficient.
  constexpr std::uint64_t kMinTurnMessages = 512;
  ConsumerRing& ring = stream.readers->ring;
  const std::size_t readers = ring.front_group_size();
  bool more = false;
  for (std::size_t i = 0; i < readers; ++i) {
    if (!has_room()) return Step::kRetryLater;
    Consumer& consumer = *ring.front();
    ring.rotate();
    const std::uint64_t share = std::max(kQueueMessages / readers, kMinTurnMessages);
    more |= serve_reader(stream, consumer, share) == Step::kRetryLater;
  }
  return more ? Step::kRetryLater : Step::kDone;
}

Step Delivery::serve_reader(Queue& stream, Consumer& consumer, std::uint64_t limit) {
  StreamCursor& cursor = *consumer.stream();
  const std::uint64_t end = std::min(queue_messages_ + limit, queue_limit_);
  while (has_room() && queue_messages_ < end) {
    if (pause_if_scattered(stream, consumer)) return Step::kDone;
    auto [run, filtered] =
        read_stream(streams_, stream, cursor, static_cast<std::uint32_t>(end - queue_messages_),
                    queues_.scans());
    queue_messages_ += filtered;
    if (run.count == 0 && filtered == 0) return Step::kDone;
    if (run.count == 0) continue;
    run.count = deliverable_count(run, kQueueBytes - queue_bytes_);
    const std::uint32_t admitted = consumer.admits(run);
    if (admitted == 0) {
      pass_over(stream, consumer);
      return Step::kDone;
    }
    add_to_frames(stream.messages, consumer, run.part(0, admitted));
    queues_.tracer().on_delivered(stream, run.part(0, admitted), consumer.session(),
                                  clock_.wall_ms);
    cursor.next = run.first.next(admitted);
    stream.messages.stats().delivered += admitted;
    queues_.activity().count(stream, Flow::kDelivered, admitted, clock_.now);
    queue_messages_ += admitted;
    if (!consumer.has_credit()) {
      suspend(stream, consumer);
      return Step::kDone;
    }
  }
  return Step::kRetryLater;
}

}  // namespace segue::node
