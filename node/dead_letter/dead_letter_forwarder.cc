#include "node/dead_letter/dead_letter_forwarder.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "node/dead_letter/dead_letter_header.h"
#include "node/dedupe/producer_dedupe.h"

namespace segue::node {

namespace {

/// Max bytes in flight per source queue. A larger message is sent on its own.
constexpr std::uint64_t kStreamBytes = 2 << 20;
constexpr std::uint64_t kDeadLettersPerIteration = 8192;
/// A node limits the total bytes of its unconfirmed dead letters. That limit scales with the node's
/// memory, between these two values.
constexpr std::uint64_t kMinDeadLetterBytes = 1 << 20;
constexpr std::uint64_t kMaxDeadLetterBytes = 16 << 20;
constexpr std::size_t kLoadBytes = 512 << 10;
constexpr std::size_t kSmallLoadBytes = 32 << 10;
/// The bytes added to each dead letter's header and body size when applying byte limits.
constexpr std::uint64_t kMessageBytes = 64;

constexpr Duration kMinForwardBackoff = std::chrono::milliseconds(50);
constexpr Duration kMaxForwardBackoff = std::chrono::seconds(1);
/// How long to wait before dropping an unroutable dead letter. A client may have just created a
/// binding that this node has not learned about yet.
constexpr std::int64_t kUnroutableGraceMs = 1000;
constexpr Duration kUnroutableGrace = std::chrono::milliseconds(kUnroutableGraceMs);

/// The producer session number (like a Kafka producer epoch) used for all dead letters. A restarted
/// node resends the same messages in the same order, so its earlier publishes need no fencing.
constexpr std::uint64_t kSession = 1;

/// Returns the prefix of the producer id that `queue` uses to publish dead letters. The caller
/// appends the target queue's id, so that each target detects duplicates separately.
std::string producer_of(const Queue& queue, std::uint64_t transient_id) {
  std::string id = kDeadLetterProducerPrefix + std::to_string(queue.id().value);
  if (!queue.durable()) id += " in life " + std::to_string(transient_id);
  return id + " to number ";
}

}  // namespace

DeadLetterForwarder::DeadLetterForwarder(const Options& options, DamageDetector& damage,
                                         QueueTable& queues, ShardTable& shards,
                                         MemoryBudget& memory, const LoopTime& clock, Logger& log)
    : options_(options),
      damage_(damage),
      queues_(queues),
      shards_(shards),
      memory_(memory),
      clock_(clock),
      log_(log) {}

DeadLetterForwarder::~DeadLetterForwarder() = default;

// ---- Scheduling

DeadLetterStream& DeadLetterForwarder::stream_of(const Lane& lane) {
  auto& stream = streams_[lane.queue.id()];
  if (!stream) stream = std::make_unique<DeadLetterStream>();
  return *stream;
}

void DeadLetterForwarder::wake(QueueId queue, DeadLetterStream& stream) {
  if (std::exchange(stream.queued, true)) return;
  queued_.push_back(queue);
}

void DeadLetterForwarder::restart(QueueId id) {
  if (const auto stream = streams_.find(id); stream != streams_.end()) stream->second->restart();
}

void DeadLetterForwarder::wake_all() {
  for (const auto& [queue, stream] : streams_) wake(queue, *stream);
}

void DeadLetterForwarder::on_tick() {
  for (auto at = streams_.begin(); at != streams_.end();) {
    DeadLetterStream& stream = *at->second;
    const Lane* lane = queues_.find(at->first);
    const bool idle = lane == nullptr || (lane->queue.dead().empty() && !stream.has_in_flight());
    if (idle && !stream.queued && !stream.loading() && stream.batches() == 0) {
      at = streams_.erase(at);
      continue;
    }
    const bool blocked =
        stream.blocked_on && clock_.now < stream.recheck_at && !available(*stream.blocked_on);
    if (!idle && !blocked) wake(at->first, stream);
    ++at;
  }
}

void DeadLetterForwarder::on_reachable() {
  wake_all();
}

void DeadLetterForwarder::end_iteration() {
  if (transport_ == nullptr) return;
  for (Lane* lane : queues_.dead().take_all()) {
    wake(lane->queue.id(), stream_of(*lane));
  }
  send_budget_ = kDeadLettersPerIteration;
  for (const QueueId id : std::exchange(queued_, {})) {
    const auto stream = streams_.find(id);
    if (stream == streams_.end()) continue;
    stream->second->queued = false;
    if (Lane* lane = queues_.find(id)) pump(*lane, *stream->second);
  }
}

// ---- Sending

std::uint64_t DeadLetterForwarder::max_in_flight_bytes() const {
  return std::clamp(memory_.available() / 16, kMinDeadLetterBytes, kMaxDeadLetterBytes);
}

bool DeadLetterForwarder::has_room(const DeadLetterStream& stream) const {
  std::uint64_t unsent = 0;
  for (const auto& [target, part] : parts_) unsent += part.bytes;
  return send_budget_ > 0 && stream.bytes() + unsent < kStreamBytes &&
         bytes_ + unsent < max_in_flight_bytes();
}

void DeadLetterForwarder::pump(Lane& lane, DeadLetterStream& stream) {
  if (clock_.now < stream.paused_until) return;
  if (stream.blocked_on && !available(*stream.blocked_on) && clock_.now < stream.recheck_at) return;
  stream.blocked_on.reset();
  rewritten_ = {};
  Queue& queue = lane.queue;
  while (!stream.loading() && has_room(stream)) {
    const auto range = stream.next(queue.dead());
    if (!range) break;
    MessageRun run;
    const DeadLetterStream::Found found = stream.find(queue, range->sequences, &run);
    if (found == DeadLetterStream::Found::kLoading) {
      load(queue, stream, *range);
      break;
    }
    if (found == DeadLetterStream::Found::kMissing) {
      discard_unreadable(lane, stream, *range);
    } else if (send_run(lane, stream, *range, run) == ForwardResult::kBlocked) {
      break;
    }
  }
  send_parts(lane, stream);
  rewritten_ = {};
  if (send_budget_ == 0) wake(queue.id(), stream);
}

DeadLetterForwarder::ForwardResult DeadLetterForwarder::send_run(Lane& lane,
                                                                 DeadLetterStream& stream,
                                                                 const DeadLetters::Range& range,
                                                                 const MessageRun& run) {
  for (std::uint32_t i = 0; i < run.count && has_room(stream); ++i) {
    const std::uint64_t number = range.first_number + i;
    const Sequence sequence = run.first.next(i);
    if (i > 0) {
      // Stop if this message falls outside the send window, which limits the messages in flight.
      const auto next = stream.next(lane.queue.dead());
      if (!next || next->first_number != number) return ForwardResult::kProgress;
    }
    if (!rewrite(lane, range, run, run.begin + i)) {
      wake(lane.queue.id(), stream);
      return ForwardResult::kBlocked;
    }
    --send_budget_;
    if (rewritten_.targets.empty()) {
      if (drop(lane, stream, number, sequence, range.time_ms) == ForwardResult::kBlocked) {
        return ForwardResult::kBlocked;
      }
      continue;
    }
    if (!targets_available(stream)) return ForwardResult::kBlocked;
    stream.sent(number, sequence, static_cast<std::uint32_t>(rewritten_.targets.size()));
    add_to_parts(lane, stream, run, run.begin + i, number);
  }
  return ForwardResult::kProgress;
}

bool DeadLetterForwarder::targets_available(DeadLetterStream& stream) {
  for (const DeadLetterTarget& target : rewritten_.targets) {
    if (available(target.shard)) continue;
    stream.blocked_on = target.shard;
    stream.recheck_at = clock_.now + kMaxForwardBackoff;
    stream.forget_loaded();
    return false;
  }
  return true;
}

bool DeadLetterForwarder::rewrite(const Lane& lane, const DeadLetters::Range& range,
                                  const MessageRun& run, std::uint32_t position) {
  const std::uint32_t number = run.batch->header_number(position);
  if (rewritten_.batch == run.batch && rewritten_.header_number == number &&
      rewritten_.reason == range.reason && rewritten_.time_ms == range.time_ms) {
    return true;
  }
  const auto& to = lane.queue_settings().dead_letters;
  if (to != nullptr && !transport_->may_route(to->vhost, lane.queue.id())) return false;
  rewritten_ = {run.batch, number, range.reason, range.time_ms, false, {}, {}, {}};
  v1::MessageHeader header;
  const std::string_view bytes = run.batch->header(position);
  rewritten_.readable = header.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
  if (!rewritten_.readable || to == nullptr) return true;
  add_death({lane.queue_name(), range.reason, range.time_ms}, header);
  header.set_exchange(to->exchange);
  if (to->routing_key) header.set_routing_key(*to->routing_key);
  header.set_mandatory(false);
  const auto routed = transport_->route(to->vhost, lane.queue.id(), header, rewritten_.targets);
  if (!routed) {
    rewritten_ = {};
    return false;
  }
  rewritten_.min_catalog_index = *routed;
  if (range.reason != v1::DEAD_REASON_REJECTED) {
    std::erase_if(rewritten_.targets,
                  [&](const DeadLetterTarget& target) { return would_cycle(header, target.name); });
  }
  rewritten_.header = header.SerializeAsString();
  return true;
}

DeadLetterForwarder::ForwardResult DeadLetterForwarder::drop(Lane& lane, DeadLetterStream& stream,
                                                             std::uint64_t number,
                                                             Sequence sequence,
                                                             std::int64_t died_ms) {
  // Drop an unroutable dead letter only after a grace period, since a new binding may not have
  // reached this node yet. Fall back to the monotonic clock if the wall clock has jumped backwards.
  if (std::exchange(stream.unroutable, number) != number) stream.unroutable_since = clock_.now;
  const bool old =
      clock_.wall_ms - died_ms >= kUnroutableGraceMs ||
      (clock_.wall_ms < died_ms && clock_.now - stream.unroutable_since >= kUnroutableGrace);
  if (!old) {
    stream.forget_loaded();
    return ForwardResult::kBlocked;
  }
  stream.unroutable = number + 1;
  shards_.of(lane).settler.drops().add(lane, "unroutable_dead_letter", 1);
  ++lane.queue.stats().dead_dropped;
  ++queues_.activity().discarded.unroutable_dead_letter;
  stream.skip(number);
  settle(lane, sequence);
  return ForwardResult::kProgress;
}

bool DeadLetterForwarder::available(ShardId shard) {
  if (transport_ == nullptr || !transport_->reachable(shard)) return false;
  const auto found = flows_.find(shard);
  if (found == flows_.end() || !found->second.refusing) return true;
  // The shard refused a batch. To keep dead letters in order, wait until it has answered all
  // batches in flight. Also wait for the retry backoff to end.
  return found->second.batches == 0 && clock_.now >= found->second.retry_at;
}

void DeadLetterForwarder::add_to_parts(Lane& lane, DeadLetterStream& stream, const MessageRun& run,
                                       std::uint32_t position, std::uint64_t number) {
  const SharedBytes body = run.batch->body_run(position, 1);
  // This may overestimate the size, because adjacent messages in a batch can share one header.
  const std::uint64_t bytes = body.size() + rewritten_.header.size() + kMessageBytes;
  for (const DeadLetterTarget& target : rewritten_.targets) {
    Part& part = parts_[target.queue];
    if (!part.numbers.empty() && part.bytes + bytes > options_.batch_bytes) {
      send_part(lane, stream, target.queue, part);
      part = {};
    }
    part.shard = target.shard;
    part.messages.add(rewritten_.header, body);
    part.numbers.push_back(number);
    part.bytes += bytes;
    part.min_catalog_index = std::max(part.min_catalog_index, rewritten_.min_catalog_index);
  }
}

void DeadLetterForwarder::send_parts(Lane& lane, DeadLetterStream& stream) {
  for (auto& [target, part] : parts_) send_part(lane, stream, target, part);
  parts_.clear();
}

void DeadLetterForwarder::send_part(Lane& lane, DeadLetterStream& stream, QueueId target,
                                    Part& part) {
  const Queue& queue = lane.queue;
  const auto lowest = queue.dead().from_number(0);
  const std::uint64_t settled_below =
      std::min(lowest ? lowest->first_number : part.numbers.front(), part.numbers.front());
  stream.forget_below(settled_below);
  ShardFlow& flow = flows_[part.shard];
  v1::ShardPublish publish;
  publish.set_batch_id(++last_batch_);
  publish.set_shard(part.shard.value);
  publish.set_producer_id(producer_of(queue, shards_.of(lane).transient_id) +
                          std::to_string(target.value));
  publish.set_producer_session(kSession);
  publish.set_settled_below(settled_below);
  publish.set_first_seq(part.numbers.front());
  if (part.numbers.back() - part.numbers.front() + 1 != part.numbers.size()) {
    publish.mutable_seqs()->Add(part.numbers.begin(), part.numbers.end());
  }
  publish.add_targets()->set_queue_id(target.value);
  publish.set_resumes(std::exchange(flow.refusing, false));
  MessageBatchBuilder::Built built = part.messages.take();
  publish.set_batch(std::move(built.batch));
  publish.set_body_bytes(built.body_bytes);
  const std::uint64_t bytes = part.bytes;
  ++flow.batches;
  stream.batch_sent(bytes);
  bytes_ += bytes;
  batches_[last_batch_] = {queue.id(), stream.generation(), part.shard, std::move(part.numbers),
                           bytes};
  transport_->publish(std::move(publish), std::move(built.bodies), part.min_catalog_index);
}

void DeadLetterForwarder::settle(Lane& lane, Sequence sequence) {
  shards_.of(lane).settler.remove(lane, {sequence.value, sequence.value},
                                  RemovalReason::kForwarded);
}

// ---- Replies

DeadLetterStream* DeadLetterForwarder::complete_batch(std::uint64_t batch_id, Batch& batch) {
  const auto found = batches_.find(batch_id);
  if (found == batches_.end()) return nullptr;
  const bool was_full = bytes_ >= max_in_flight_bytes();
  batch = std::move(found->second);
  batches_.erase(found);
  bytes_ -= batch.bytes;
  --flows_[batch.shard].batches;
  if (was_full) wake_all();
  const auto stream = streams_.find(batch.queue);
  if (stream == streams_.end()) return nullptr;
  stream->second->on_batch_result(batch.bytes);
  wake(batch.queue, *stream->second);
  return stream->second->generation() == batch.generation ? stream->second.get() : nullptr;
}

void DeadLetterForwarder::on_stored(std::uint64_t batch_id) {
  Batch batch;
  DeadLetterStream* stream = complete_batch(batch_id, batch);
  if (batch.numbers.empty()) return;
  flows_[batch.shard].backoff = kMinForwardBackoff;
  Lane* lane = queues_.find(batch.queue);
  if (stream == nullptr || lane == nullptr) return;
  stream->grow_window();
  stream->backoff = Duration{};
  for (const std::uint64_t number : batch.numbers) {
    Sequence sequence;
    if (stream->stored(number, &sequence)) settle(*lane, sequence);
  }
}

void DeadLetterForwarder::on_refused(std::uint64_t batch_id, const std::string& reason) {
  Batch batch;
  DeadLetterStream* stream = complete_batch(batch_id, batch);
  if (batch.numbers.empty()) return;
  ShardFlow& flow = flows_[batch.shard];
  if (!std::exchange(flow.refusing, true)) {
    if (flow.backoff <= kMinForwardBackoff) {
      log_.info("dead_letters_blocked", {{"shard", batch.shard}, {"reason", reason}});
    }
    flow.backoff = std::clamp(flow.backoff, kMinForwardBackoff, kMaxForwardBackoff);
    flow.retry_at = clock_.now + flow.backoff;
    flow.backoff *= 2;
  }
  if (stream != nullptr) stream->rewind();
}

void DeadLetterForwarder::on_full(std::uint64_t batch_id) {
  Batch batch;
  DeadLetterStream* stream = complete_batch(batch_id, batch);
  if (stream == nullptr) return;
  stream->rewind();
  stream->backoff = std::clamp(stream->backoff * 2, kMinForwardBackoff, kMaxForwardBackoff);
  stream->paused_until = clock_.now + stream->backoff;
}

void DeadLetterForwarder::on_lost(std::uint64_t batch_id) {
  Batch batch;
  DeadLetterStream* stream = complete_batch(batch_id, batch);
  if (batch.numbers.empty()) return;
  // The connection failed. The target node forgets its earlier refusals on a new connection, so
  // forget them here too.
  flows_[batch.shard].refusing = false;
  if (stream != nullptr) stream->rewind();
}

// ---- Reading

void DeadLetterForwarder::load(const Queue& queue, DeadLetterStream& stream,
                               const DeadLetters::Range& range) {
  if (clock_.now < stream.load_retry_at() || memory_.above_block_mark()) return;
  const NumberRange plan = DeadLetterStream::plan_load(queue, range);
  stream.begin_load(plan);
  // Read a smaller chunk if a recent send failed, or if memory use is high.
  const bool small_read = stream.is_probing() || memory_.used() > memory_.available() / 8;
  damage_.load(queue.id(), Sequence{plan.first}, Sequence{plan.last},
               small_read ? kSmallLoadBytes : kLoadBytes,
               [this, id = queue.id()](const Result<storage::LoadedMessages>& result) {
                 loaded(id, result);
               });
}

void DeadLetterForwarder::loaded(QueueId id, const Result<storage::LoadedMessages>& result) {
  const auto stream = streams_.find(id);
  if (stream == streams_.end()) return;
  if (result) {
    stream->second->finish_load(memory_.tracked(*result));
    wake(id, *stream->second);
    return;
  }
  stream->second->fail_load(clock_.now + kMaxForwardBackoff);
  log_.error("queue_read_failed", {{"queue_id", id}, {"reason", result.status()}});
}

void DeadLetterForwarder::discard_unreadable(Lane& lane, DeadLetterStream& stream,
                                             const DeadLetters::Range& range) {
  const Sequence sequence{range.sequences.first};
  log_.error("messages_lost",
             {{"queue", lane.queue_name()},
              {"queue_id", lane.queue.id()},
              {"messages", 1},
              {"from", sequence},
              {"through", sequence},
              {"reason", "a dead letter awaiting forwarding could not be read from disk"}});
  stream.skip(range.first_number);
  if (stream.must_stay(sequence)) return;
  shards_.of(lane).settler.remove(lane, {sequence.value, sequence.value}, RemovalReason::kDamaged);
}

}  // namespace segue::node
