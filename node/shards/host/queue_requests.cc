#include "node/shards/host/queue_requests.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/base/utf8.h"
#include "common/proto_helpers/error_cause.h"
#include "common/text/number_format.h"
#include "node/base/status_error.h"
#include "node/shards/host/deferred_requests.h"

namespace segue::node {

namespace {

constexpr std::size_t kMaxSegmentsPerPage = 1000;
/// The number of messages in memory that a purge removes with one commit. Applying the commit frees
/// them all in one loop iteration.
constexpr std::uint64_t kPurgedPerCommit = 32'768;
// Keeps the time for measuring virtual hosts at about 1 %, however often clients ask.
constexpr Duration kPausePerThousandMeasured = std::chrono::milliseconds(10);
// Routers stop sending a virtual host's allowance when its limit is removed.
constexpr Duration kAllowanceLifetime = std::chrono::seconds(5);

v1::SegmentDescription::State state_of(storage::StoredSegment::State state) {
  using State = storage::StoredSegment::State;
  switch (state) {
    case State::kActive:
      return v1::SegmentDescription::STATE_ACTIVE;
    case State::kFull:
      return v1::SegmentDescription::STATE_FULL;
    case State::kSealed:
      return v1::SegmentDescription::STATE_SEALED;
    case State::kCompacting:
      return v1::SegmentDescription::STATE_COMPACTING;
    case State::kMerging:
      return v1::SegmentDescription::STATE_MERGING;
  }
  return v1::SegmentDescription::STATE_UNSPECIFIED;
}

void fill(const storage::StoredSegment& segment, v1::SegmentDescription& description) {
  description.set_first(segment.first.value);
  description.set_last(segment.last.value);
  description.set_generation(segment.generation);
  description.set_state(state_of(segment.state));
  description.set_bytes(segment.bytes);
  description.set_valid_bytes(segment.valid_bytes);
  description.set_messages(segment.messages);
  description.set_valid(segment.valid);
  if (segment.expires_ms != kNever) description.set_expires_ms(segment.expires_ms);
}

std::uint64_t microseconds(Duration duration) {
  return static_cast<std::uint64_t>(
      std::chrono::duration_cast<std::chrono::microseconds>(duration).count());
}

void add_lane_memory(const LaneMessages& lane, v1::QueueDescription& description) {
  description.set_memory_bytes(description.memory_bytes() +
                               lane.window().messages().memory_bytes());
}

void add_groups(const MessageGroups& groups, v1::QueueDescription& description) {
  description.set_groups(description.groups() + groups.owned());
  description.set_groups_in_backoff(description.groups_in_backoff() + groups.in_backoff());
  const auto [key, messages] = groups.most_crowded();
  if (!groups.is_full() || messages < description.crowded_key().messages()) return;
  description.mutable_crowded_key()->set_key(messages == 0 ? "" : std::string(key));
  description.mutable_crowded_key()->set_messages(messages);
  description.mutable_crowded_key()->set_is_vhost_at_share(groups.is_limited_by_share());
}

void add_lane_counters(const LaneMessages& lane, v1::QueueDescription& description) {
  add_lane_memory(lane, description);
  description.set_enqueued_total(description.enqueued_total() + lane.stats().enqueued);
  description.set_delivered_total(description.delivered_total() + lane.stats().delivered);
  description.set_settled_total(description.settled_total() + lane.stats().settled);
}

/// Returns by how many offsets the slowest consumer of a stream is behind, or 0 for a queue.
std::uint64_t max_lag(const Queue& queue) {
  if (!queue.settings.kind.is_stream() || !queue.readers) return 0;
  const Sequence end = queue.messages.window().end();
  Sequence slowest = end;
  for (const auto& [key, consumer] : queue.readers->consumers)
    slowest = std::min(slowest, consumer->stream()->next);
  return end.value - std::max(slowest, std::min(queue.messages.cursor(), end)).value;
}

/// Returns the age of the message that a stream's slowest consumer reads next, or 0 if `lag` is 0.
/// A message whose arrival time is unknown counts from `unknown_arrival_ms`.
std::uint64_t lag_age_ms(const Queue& stream, std::uint64_t lag, std::int64_t unknown_arrival_ms,
                         std::int64_t now_ms) {
  if (lag == 0) return 0;
  const MessageWindow& window = stream.messages.window();
  const std::int64_t arrival_ms =
      window.arrival_ms(Sequence{window.end().value - lag}).value_or(unknown_arrival_ms);
  return static_cast<std::uint64_t>(std::max<std::int64_t>(0, now_ms - arrival_ms));
}

/// Sets `stream.readers` to one page of stored positions, whose names follow `after`.
void list_readers(const Queue& queue, const std::string& after, v1::StreamDescription& stream) {
  constexpr std::size_t kMaxListedReaders = 100;
  stream.clear_readers();
  for (auto at = queue.positions->upper_bound(after);
       at != queue.positions->end() && stream.readers().size() < kMaxListedReaders; ++at) {
    (*stream.mutable_readers())[at->first] = offset_of(at->second);
  }
}

/// Fails unless the stored position of `reader` exists and may be changed.
Status check_position_change(const Queue& queue, const std::string& reader) {
  const std::string object =
      fmt::format("reader {} of queue {}", in_quotes(reader), queue.display_name());
  if (!queue.positions->contains(reader))
    return Status(Code::kNotFound, object + " has no stored position");
  const auto is_reader = [&](const auto& entry) {
    return entry.second->stream()->terms.reader() == reader;
  };
  if (!queue.readers || std::ranges::none_of(queue.readers->consumers, is_reader)) return {};
  return Status(Code::kPreconditionFailed,
                object + " is connected and would overwrite its position; stop it first");
}

void describe_stream(const Queue& queue, const storage::MessageStore& disk,
                     v1::StreamDescription& stream) {
  const Sequence end = queue.messages.window().end();
  stream.set_first_offset(offset_of(queue.messages.oldest_ready(disk).value_or(end)));
  stream.set_next_offset(offset_of(end));
  stream.set_max_lag(max_lag(queue));
  if (queue.readers) {
    stream.set_catching_up(static_cast<std::uint32_t>(
        std::ranges::count_if(queue.readers->consumers, [&](const auto& entry) {
          return entry.second->in_ring() && entry.second->stream()->next < end;
        })));
  }
  list_readers(queue, "", stream);
}

void add_discards(const DiscardCounts& discards, v1::QueueDescription& description) {
  discards.each([&](const char* reason, const DiscardCounts::Count& count) {
    if (count.total() == 0) return;
    v1::DiscardCount& entry = *description.add_discards();
    entry.set_reason(reason);
    entry.set_dropped(count.dropped);
    entry.set_dead_lettered(count.dead_lettered);
  });
  description.set_dead_letter_dropped(discards[DiscardReason::kUnroutableDeadLetter].dropped +
                                      discards[DiscardReason::kDeadLetterCycle].dropped);
  description.set_expired_total(discards[DiscardReason::kExpired].total());
  description.set_dropped_total(discards[DiscardReason::kMaxlen].total());
  description.set_deduplicated_total(discards[DiscardReason::kDuplicate].dropped);
}

}  // namespace

bool QueueRequests::answer_for_node(const v1::QueueRequest& request, v1::QueueReply& reply) {
  if (request.has_collect_garbage()) {
    collect_garbage(request.collect_garbage(), nullptr, reply);
  } else if (request.has_vhost_bytes()) {
    add_vhost_bytes(request.vhost_bytes(), *reply.mutable_vhost_bytes());
  } else if (request.has_sample_queues()) {
    sampler_.sample(queues_, request.sample_queues(), clock_.now, reply);
  } else if (!request.has_trace()) {
    return false;
  } else if (auto output = queues_.tracer().traces().collect(request.trace(), clock_.now)) {
    *reply.mutable_trace() = *std::move(output);
  } else {
    *reply.mutable_error() = status_error(output.status());
  }
  return true;
}

void QueueRequests::on_request(PeerId peer, const v1::QueueRequest& request) {
  Queue* queue = queues_.find_queue(QueueId{request.queue_id()});
  v1::QueueReply reply;
  reply.set_request_id(request.request_id());
  if (request.queue_id() == 0 && answer_for_node(request, reply))
    return output_.queue_reply(peer, std::move(reply), {});
  if (queue == nullptr || !queue->defined) {
    const std::string id = std::to_string(request.queue_id());
    *reply.mutable_error() = status_error(
        Code::kNotFound, id,
        fmt::format("no queue with id {} on this node; it was deleted or never declared", id));
    return output_.queue_reply(peer, std::move(reply), {});
  }
  if (queue->settings.kind.is_stream() &&
      (request.has_get() || request.has_purge() || request.has_take_messages() ||
       request.has_retry_messages())) {
    *reply.mutable_error() = status_error(
        Code::kNotImplemented, queue->display_name(),
        fmt::format("queue {} is a stream, which {}", queue->display_name(),
                    request.has_get() ? "does not support basic.get; use a consumer"
                                      : "cannot be purged; set x-max-age or x-max-length-bytes"));
    return output_.queue_reply(peer, std::move(reply), {});
  }
  if (queue->awaits_index() && needs_index(request)) {
    *reply.mutable_error() = status_error(
        Code::kShardUnavailable, queue->display_name(),
        fmt::format("queue {} is still indexing its keys; try again", queue->display_name()));
    return output_.queue_reply(peer, std::move(reply), {});
  }
  switch (request.kind_case()) {
    case v1::QueueRequest::kGet:
      return gets_.on_get(peer, request.request_id(), *queue, request.get());
    case v1::QueueRequest::kBrowse:
      return browse_.on_browse(peer, request.request_id(), *queue, request.browse(),
                               shards_.of(*queue).transient_id);
    case v1::QueueRequest::kPurge:
      return purge(peer, request.request_id(), *queue);
    case v1::QueueRequest::kCancelDelayed:
      return cancel_delayed(peer, request, *queue);
    case v1::QueueRequest::kTakeMessages:
      return taker_.on_request(peer, request.request_id(), *queue, request.take_messages());
    case v1::QueueRequest::kRetryMessages:
      return taker_.on_request(peer, request.request_id(), *queue, request.retry_messages());
    case v1::QueueRequest::kChangePosition:
      return change_position(peer, request, *queue);
    case v1::QueueRequest::kStatus:
      if (request.status().declared()) unused_.touch(*queue);
      reply.set_deleting(queue->deleting);
      if (request.status().skip_idle() && queue->ready() + queue->unacked() == 0 &&
          !queue->last_values && queue->traffic->rate(Flow::kRedelivered, clock_.now) == 0 &&
          !oldest_.find_timeout_loop(*queue, disk_))
        break;
      describe(*queue, *reply.mutable_queue());
      if (const std::string& after = request.status().readers_after();
          queue->settings.kind.is_stream() && !after.empty())
        list_readers(*queue, after, *reply.mutable_queue()->mutable_stream());
      if (policies_ != nullptr) policies_->describe(queue->messages.id(), *reply.mutable_queue());
      if (request.status().diagnose() && !request.status().hides_keys()) {
        queue->traffic->keys->describe(clock_.now, *reply.mutable_queue());
        key_scan_.describe(*queue, *reply.mutable_queue());
      }
      return oldest_.send_with_status(peer, *queue, request.status(), disk_,
                                      shards_.of(*queue).settler.failure_reasons(),
                                      std::move(reply));
    case v1::QueueRequest::kCheckDelete:
      check_delete(request.check_delete(), *queue, reply);
      break;
    case v1::QueueRequest::kListSegments:
      list_segments(*queue, request.list_segments(), reply);
      break;
    case v1::QueueRequest::kCollectGarbage:
      collect_garbage(request.collect_garbage(), queue, reply);
      break;
    default:
      *reply.mutable_error() = status_error(Code::kNotImplemented, queue->display_name(),
                                            "this node does not support the queue request type");
      break;
  }
  output_.queue_reply(peer, std::move(reply), {});
}

/// A purge in progress. It covers the messages that were ready or in retry backoff when it began.
/// Those messages become undeliverable immediately, and are then removed in small steps.
struct QueueRequests::Purge {
  struct LaneRanges {
    QueueId id;
    LaneMessages::Purged leaving;
    NumberRange awaited{};  // must leave the memory before the purge continues
    std::uint64_t room = kPurgedPerCommit;
  };
  PeerId peer;
  QueueId queue;
  std::vector<LaneRanges> lanes;
  v1::QueueReply reply{};
  bool logged = false;
};

void QueueRequests::purge(PeerId peer, std::uint64_t request_id, Queue& queue) {
  const auto purge = std::make_shared<Purge>(Purge{peer, queue.messages.id(), {}});
  std::uint64_t purged = 0;
  queue.each_lane([&](Lane& lane) {
    LaneMessages::Purged taken = lane.messages.take_all();
    lane.messages.stats().settled += taken.count;
    purged += taken.count;
    purge->logged = purge->logged || (lane.messages.durable() && !taken.empty());
    purge->lanes.push_back({lane.messages.id(), std::move(taken)});
  });
  shards_.of(queue).settler.count_dropped(queue, DiscardReason::kPurged, purged);
  purge->reply.set_request_id(request_id);
  purge->reply.set_purged(purged);
  tasks_.add([this, purge](std::size_t& budget) { return advance_purge(*purge, budget); });
}

/// Continues a purge. Returns kDone when it is complete and the reply is scheduled.
Step QueueRequests::advance_purge(Purge& purge, std::size_t& budget) {
  for (Purge::LaneRanges& part : purge.lanes) {
    Lane* lane = queues_.find(part.id);
    for (; lane != nullptr && !part.leaving.empty(); --budget) {
      if (budget == 0) return Step::kRetryLater;
      const MessageWindow& window = lane->messages.window();
      if (tasks_.may_wait() && window.find_in_memory(part.awaited)) return Step::kRetryLater;
      // Backoffs go first and one by one, because replicas erase those that a removal spans.
      NumberRange range;
      if (!part.leaving.backoff.find_from(0, &range)) range = part.leaving.ready.front();
      if (const auto run =
              window.messages().first_run(Sequence{range.first}, Sequence{range.last})) {
        range.last = std::min(range.last, run->first.value + part.room - 1);
        part.room -= range.last - run->first.value + 1;
        if (part.room == 0) {
          part.awaited = {run->first.value, run->first.value};
          part.room = kPurgedPerCommit;
          budget = 1;
        }
      }
      part.leaving.backoff.erase(range);
      part.leaving.ready.remove(range);
      shards_.of(*lane).settler.remove(*lane, range, RemovalReason::kPurged);
    }
  }
  Queue* queue = queues_.find_queue(purge.queue);
  if (queue != nullptr) describe(*queue, *purge.reply.mutable_queue());
  if (queue != nullptr && purge.logged) {
    const bool sync = queue->messages.durability() == QueueDurability::kSync;
    shards_.of(*queue).settler.reply_after_removals(
        DeferredQueueReply{purge.peer, std::move(purge.reply)}, sync);
  } else {
    output_.queue_reply(purge.peer, std::move(purge.reply), {});
  }
  return Step::kDone;
}

void QueueRequests::cancel_delayed(PeerId peer, const v1::QueueRequest& request, Queue& queue) {
  DeferredQueueReply answer{peer, {}};
  answer.reply.set_request_id(request.request_id());
  std::uint64_t cancelled = 0;
  Shard& shard = shards_.of(queue);
  for (const v1::Range& positions : request.cancel_delayed().positions()) {
    if (queue.delay_lane == nullptr || positions.first() > positions.last()) continue;
    cancelled +=
        shard.settler.cancel_delayed(*queue.delay_lane, {positions.first(), positions.last()});
  }
  answer.reply.set_purged(cancelled);
  describe(queue, *answer.reply.mutable_queue());
  if (queue.messages.durable() && cancelled > 0) {
    const bool sync = queue.messages.durability() == QueueDurability::kSync;
    shard.settler.reply_after_removals(std::move(answer), sync);
  } else {
    output_.queue_reply(peer, std::move(answer.reply), {});
  }
}

void QueueRequests::change_position(PeerId peer, const v1::QueueRequest& request, Queue& queue) {
  DeferredQueueReply answer{peer, {}};
  answer.reply.set_request_id(request.request_id());
  const v1::ChangePosition& wanted = request.change_position();
  const Sequence position =
      wanted.has_offset() ? std::min(sequence_at(wanted.offset()), queue.messages.window().end())
                          : Sequence{0};
  ShardLeader& leader = shards_.of(queue).leader;
  Status status = check_position_change(queue, wanted.reader());
  if (status) status = leader.change_position(queue, wanted.reader(), position);
  if (!status) *answer.reply.mutable_error() = status_error(status, queue.display_name());
  leader.reply_after_commit(std::move(answer));
}

void QueueRequests::check_delete(const v1::QueueDelete& conditions, Queue& queue,
                                 v1::QueueReply& reply) {
  const std::string name = queue.display_name();
  const std::uint64_t ready = queue.ready();
  const std::uint64_t dead = queue.dead();
  const std::uint64_t delayed = queue.delayed();
  const auto refuse = [&](Cause::Reason reason, std::string text) {
    const Status error(Code::kPreconditionFailed, std::move(text));
    *reply.mutable_error() = status_error(with_cause(error, reason, {"queue " + name}), name);
  };
  if (conditions.if_unused() && queue.consumer_count() > 0) {
    refuse(Cause::IN_USE,
           fmt::format("queue {} is in use: it has {}; cancel them, or delete it without if_unused",
                       name, counted(queue.consumer_count(), "consumer")));
  } else if (conditions.if_empty() && queue.settings.kind.is_stream() && ready + delayed > 0) {
    refuse(Cause::NOT_EMPTY,
           fmt::format("stream {} is not empty; delete it without if_empty", name));
  } else if (conditions.if_empty() && ready + dead + delayed > 0) {
    refuse(Cause::NOT_EMPTY,
           fmt::format("queue {} is not empty: it has {}{}{}; purge "
                       "it{}, or delete it without if_empty",
                       name, counted(ready, "ready message"),
                       dead == 0 ? "" : fmt::format(", and {} dead letters to forward", dead),
                       delayed == 0 ? "" : fmt::format(", and {} delayed messages", delayed),
                       delayed == 0 ? "" : " and cancel the delayed messages"));
  }
  describe(queue, *reply.mutable_queue());
}

void QueueRequests::list_segments(const Queue& queue, const v1::ListSegments& wanted,
                                  v1::QueueReply& reply) const {
  const std::size_t limit = wanted.limit() == 0
                                ? kMaxSegmentsPerPage
                                : std::min<std::size_t>(wanted.limit(), kMaxSegmentsPerPage);
  v1::ListSegmentsOk& list = *reply.mutable_segments();
  std::vector<const Lane*> lanes;
  queue.each_lane([&](const Lane& lane) { lanes.push_back(&lane); });
  for (auto lane = lanes.rbegin(); lane != lanes.rend() && !list.more(); ++lane) {
    const QueueId id = (*lane)->messages.id();
    const std::uint64_t priority = priority_of_lane(id);
    if (priority < wanted.priority()) continue;
    const Sequence after{priority == wanted.priority() ? wanted.after() : 0};
    const std::size_t room = limit - static_cast<std::size_t>(list.segments_size());
    auto found = disk_.segments(id, after, room + 1, (*lane)->messages.expiry().rule());
    list.set_more(found.size() > room);
    if (list.more()) found.pop_back();
    for (const storage::StoredSegment& segment : found) {
      v1::SegmentDescription& description = *list.add_segments();
      fill(segment, description);
      description.set_priority(static_cast<std::uint32_t>(priority));
    }
  }
  const storage::QueueGc collecting = collection_.state_of(queue);
  list.set_paused(collecting.paused);
  list.set_running(collecting.running);
}

void QueueRequests::collect_garbage(const v1::CollectGarbage& wanted, const Queue* queue,
                                    v1::QueueReply& reply) {
  Status result;
  switch (wanted.action()) {
    case v1::CollectGarbage::ACTION_STATUS:
      break;
    case v1::CollectGarbage::ACTION_RUN:
      result = collection_.command(storage::GcCommand::kRun, queue);
      break;
    case v1::CollectGarbage::ACTION_PAUSE:
      result = collection_.command(storage::GcCommand::kPause, queue);
      break;
    case v1::CollectGarbage::ACTION_RESUME:
      result = collection_.command(storage::GcCommand::kResume, queue);
      break;
    default:
      result = Status(Code::kNotImplemented, "this node does not support the GC action");
  }
  if (!result) *reply.mutable_error() = status_error(result, queue ? queue->display_name() : "");
  const storage::DiskStats disk = disk_.stats();
  const storage::GcStats& stats = disk.gc;
  v1::GarbageDescription& garbage = *reply.mutable_garbage();
  garbage.set_paused(stats.paused);
  garbage.set_running(stats.running || collection_.has_waiting_runs());
  garbage.set_debt_bytes(stats.debt_bytes);
  garbage.set_waiting_queues(stats.waiting_queues);
  garbage.set_paused_queues(stats.paused_queues);
  garbage.set_copies(stats.copies);
  garbage.set_failed_copies(stats.failed_copies);
  garbage.set_copied_bytes(stats.copied_bytes);
  garbage.set_reclaimed_bytes(stats.reclaimed_bytes);
  garbage.set_dropped_bytes(stats.dropped_bytes);
  garbage.set_bytes_per_second(stats.bytes_per_second);
  garbage.set_publish_limit_bytes_per_second(stats.publish_limit_bytes_per_second);
  garbage.set_last_pause_us(microseconds(stats.last_pause));
  garbage.set_longest_pause_us(microseconds(stats.longest_pause));
  garbage.set_scrub_bytes_per_second(disk.scrub.bytes_per_second);
  garbage.set_scrubbed_bytes(disk.scrub.bytes);
  garbage.set_scrub_passes(disk.scrub.passes);
  garbage.set_last_scrub_ago_ms(microseconds(disk.scrub.since_last_pass) / 1000);
  garbage.set_scrub_found(disk.scrub.found);
}

void QueueRequests::add_vhost_bytes(const v1::VhostBytes& wanted, v1::VhostBytesOk& bytes) {
  if (clock_.now >= next_measurement_) {
    const auto thousands = static_cast<int>(queues_.measure_overhead(disk_) / 1000);
    next_measurement_ = clock_.now + thousands * kPausePerThousandMeasured;
  }
  for (int i = 0; i < wanted.vhosts_size(); ++i) {
    QueueTotals* const totals = queues_.find_totals(wanted.vhosts(i));
    bytes.add_bytes(totals == nullptr ? 0 : totals->body_bytes);
    bytes.add_overhead_bytes(totals == nullptr ? 0
                                               : totals->overhead_bytes + totals->position_bytes);
    if (totals == nullptr || i >= wanted.allowed_bytes_size()) continue;
    totals->allowed_bytes = wanted.allowed_bytes(i);
    totals->allowed_until = clock_.now + kAllowanceLifetime;
  }
}

QueueStatistics QueueRequests::statistics(const Queue& queue) const {
  QueueStatistics sum{.ready = queue.ready(),
                      .unacked = queue.unacked(),
                      .delayed = queue.delayed(),
                      .dead_lettering = queue.dead(),
                      .consumers = queue.consumer_count(),
                      .paused = queue.settings.paused ? 1u : 0u,
                      .max_lag = max_lag(queue),
                      .published = queue.traffic->total(Flow::kPublished),
                      .delivered = queue.traffic->total(Flow::kDelivered),
                      .acked = queue.traffic->total(Flow::kAcked),
                      .discards = *queue.discards};
  const std::int64_t since_ms = shards_.of(queue).serving_since_ms;
  sum.head_age_ms = queue.head_age_ms(disk_, since_ms, clock_.wall_ms);
  sum.backlog_age_ms = queue.settings.kind.is_stream()
                           ? lag_age_ms(queue, sum.max_lag, since_ms, clock_.wall_ms)
                           : sum.head_age_ms;
  const auto add_sizes = [&](const Lane& lane) {
    const storage::StoredQueue stored = disk_.stored(lane.messages.id());
    sum.body_bytes += stored.body_bytes + lane.messages.window().unstored_bytes();
    sum.disk_bytes += stored.disk_bytes;
    if (queue.messages.durable()) sum.wal_bytes += lane.messages.window().unstored_bytes();
  };
  queue.each_lane(add_sizes);
  if (queue.delay_lane != nullptr) add_sizes(*queue.delay_lane);
  return sum;
}

void QueueRequests::describe(const Queue& queue, v1::QueueDescription& description) const {
  const LaneMessages& messages = queue.messages;
  description.set_name(queue.name);
  description.set_id(messages.id().value);
  description.set_shard(messages.shard().value);
  description.set_durable(messages.durable());
  description.set_auto_delete(queue.auto_delete);
  description.set_available(true);
  description.set_consumers(queue.consumer_count());
  if (queue.dedupe) {
    description.set_dedupe_entries(queue.dedupe->entries());
    description.set_dedupe_bytes(queue.dedupe->bytes());
    description.set_dedupe_shortfall_ms(queue.dedupe->shortfall_ms(clock_.wall_ms));
  }
  description.set_paused(queue.settings.paused);
  if (const std::optional<Duration> left = unused_.time_left(queue))
    description.set_expires_in_ms(static_cast<std::uint64_t>(*left / std::chrono::milliseconds(1)));
  description.set_keys_full(queue.last_values && queue.last_values->is_full());
  description.set_recent_gets(clock_.now.time_since_epoch() <
                              std::chrono::seconds(queue.recent_get_until));
  if (queue.settings.kind.is_stream()) describe_stream(queue, disk_, *description.mutable_stream());
  const QueueStatistics sum = statistics(queue);
  description.set_ready(sum.ready);
  description.set_unacked(sum.unacked);
  description.set_delayed(sum.delayed);
  description.set_dead_lettering(sum.dead_lettering);
  description.set_bytes(sum.body_bytes);
  description.set_disk_bytes(sum.disk_bytes);
  description.set_wal_bytes(sum.wal_bytes);
  description.set_head_age_ms(sum.head_age_ms);
  description.set_head_timestamp_ms(queue.head_timestamp_ms(disk_));
  description.set_ready_bytes(queue.ready_bytes());
  if (queue.readers) description.set_consumer_capacity(queue.readers->capacity(clock_.now));
  add_discards(sum.discards, description);
  queue.traffic->describe(clock_.now, *description.mutable_traffic());
  queue.each_lane([&](const Lane& lane) {
    add_lane_counters(lane.messages, description);
    description.set_in_backoff(description.in_backoff() + lane.messages.in_backoff());
    if (lane.groups) add_groups(*lane.groups, description);
  });
  description.set_strict_order(queue.settings.kind.is_strict);
  description.set_keyless_total(queue.traffic->keyless);
  if (queue.delay_lane != nullptr) add_lane_memory(queue.delay_lane->messages, description);
}

}  // namespace segue::node
