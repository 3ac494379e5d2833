#include "router/publish/publish_path.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/proto_helpers/throttle.h"
#include "common/text/number_format.h"

namespace segue::router {

namespace {

// Limits the memory for headers and other metadata of a session's unconfirmed batches. The limit is
// this factor times limits.publish_credit_bytes.
constexpr std::uint64_t kBatchBytesPerCredit = 4;

}  // namespace

PublishLedger::Options PublishPath::ledger_options(const Session::Identity& identity) const {
  PublishLedger::Options options;
  options.session = identity.id;
  options.vhost = identity.vhost;
  options.resends_in_order = identity.dialect.resends_in_order;
  options.credit_bytes = context_.limits.publish_credit_bytes;
  options.max_unconfirmed = context_.limits.max_unconfirmed;
  options.max_batch_bytes = kBatchBytesPerCredit * context_.limits.publish_credit_bytes;
  return options;
}

void PublishPath::on_publish(Session& session, v1::RawPublish& publish, SharedBytes bodies,
                             PublishOptions options) {
  const std::size_t body_bytes = bodies.size();
  auto batch = MessageBatch::parse(SharedBytes::from(std::move(*publish.mutable_batch())),
                                   std::move(bodies));
  if (!batch) return session.close(Code::kFrameError, batch.status().message());
  const std::uint32_t count = batch.value()->count();
  if (count > context_.limits.max_batch_messages) {
    return session.close(
        Code::kFrameError,
        fmt::format("publish: the batch has {}; the limit is {}", counted(count, "message"),
                    context_.limits.max_batch_messages));
  }
  const std::uint64_t cost = body_bytes + kMessageCost * count;
  const Status admitted =
      session.ledger()->admit(publish.first_seq(), count, cost, batch.value()->serialized().size());
  if (!admitted) return session.close(admitted);
  confirms_.count_received(count);
  shards().count_client_publishes(count);
  if (options.when_stalled == WhenStalled::kBlock) session.ledger()->on_blockable_publish();

  ReceivedBatch received{*std::move(batch), publish.first_seq(), publish.settled_below(),
                         context_.time,     options.skips_sync,  options.when_stalled};
  if (options.retained_copies.empty()) return queues_.add(session, std::move(received));
  queues_.add_retained(session, std::move(received), std::move(options.retained_copies));
}

Step PublishPath::admit_body(Session& session, AnnouncedPublish& publish, bool is_worker,
                             RoutingBudget& budget) {
  if (publish.memory != nullptr) return Step::kDone;
  PublishLedger& ledger = *session.ledger();
  const TimePoint now = context_.time.now;
  const std::optional<Stall> stall = forecast_.find(session, publish.header, publish.bytes, budget);
  // A publish also waits behind earlier ones of its session, wherever it goes.
  const bool is_behind =
      ledger.is_waiting(now) &&
      (!ledger.has_room(1, 0, 0) || queues_.has_batch_before(session.id(), ledger.admitted_end()));
  if (!stall && !is_behind) return Step::kDone;
  const std::uint64_t bytes = publish.bytes > 0 ? publish.bytes : context_.limits.max_message_bytes;
  publish.memory = waiting_.reserve(session.identity().vhost, bytes, is_worker);
  if (publish.memory != nullptr) return Step::kDone;
  if (!stall) return Step::kRetryLater;
  session.wake();
  ledger.on_blockable_publish();
  ledger.report_throttle(stall->throttle, now);
  report_stall(ledger, stall->plan.action, now);
  if (!std::exchange(publish.has_sent_blocked, true))
    confirms_.on_waiting(session.id(), kUnreadBody, stall->reason);
  return Step::kRetryLater;
}

void PublishPath::on_body_resumed(const Session& session) {
  session.ledger()->end_wait_if_idle();
  confirms_.on_resumed(session.id(), kUnreadBody);
}

PublishWait PublishPath::advance(IncomingBatch& incoming) {
  using Phase = IncomingBatch::Phase;
  if (incoming.phase == Phase::kNew) {
    quota_.release_if_freed(incoming.session.identity().vhost);
    const PublishWait cause = incoming.deferred_for;
    if (cause != PublishWait::kNone) {
      const std::optional<StallAction> action =
          cause == PublishWait::kCatalog
              ? router_.catalog_stall(incoming.received.when_stalled, incoming.received.time)
              : quota_.space_stall(incoming);
      if (action == StallAction::kWait || action == StallAction::kBlock) {
        report_stall(*incoming.session.ledger(), *action, context_.time.now);
        return cause;
      }
    }
    if (context_.budget.exhausted()) return PublishWait::kCpuTime;
  }
  if (incoming.phase != Phase::kSubmitting) {
    const Result<Step> routed = router_.route(incoming);
    if (!routed) {
      incoming.session.close(routed.status());
      return PublishWait::kNone;
    }
    if (*routed == Step::kRetryLater) return PublishWait::kCpuTime;
    if (incoming.phase != Phase::kDone) quota_.apply(incoming);
    if (incoming.phase == Phase::kDone || !submitter_.prepare(incoming)) return PublishWait::kNone;
    router_.report_routes(incoming);
    incoming.phase = Phase::kSubmitting;
  }
  return submitter_.submit_chunks(incoming);
}

bool PublishPath::is_publishing(const Session& session, const v1::QueueDefinition& queue,
                                std::uint64_t mark) const {
  const PublishLedger& ledger = *session.ledger();
  if (!ledger.has_pending_batches()) return false;
  const auto is_pending = [&](const auto& part) {
    return shards().has_pending_for(ledger, ShardId(static_cast<std::uint16_t>(part.shard())),
                                    QueueId(part.id()), mark);
  };
  return is_pending(queue) || std::ranges::any_of(queue.partitions(), is_pending);
}

bool PublishPath::stalls_only_elsewhere(const Session& session, const v1::QueueDefinition& queue,
                                        std::uint64_t end_seq) const {
  const PublishLedger& ledger = *session.ledger();
  const auto is_earlier = [end_seq](std::uint64_t seq) { return seq < end_seq; };
  return ledger.is_waiting(context_.time.now) && ledger.admitted_end() >= end_seq &&
         !dependence().exists(session, {.queue = queue.name()}, is_earlier, context_.budget);
}

void PublishPath::end_session(Session& session) {
  if (const PublishLedger& ledger = *session.ledger();
      ledger.may_block() && ledger.unanswered() > 0 &&
      (session.has_left() || is_blocking(ledger.throttle(context_.time.now)))) {
    confirms_.count_dropped(ledger.unanswered());
    quota_.log_dropped(session, ledger.unanswered(), session.end_reason());
  }
  stats_.end_session(session);
  session.ledger()->close();
  queues_.forget(session);
  partitions_.forget(*session.ledger());
}

void PublishPath::end_iteration() {
  queues_.release_retained();
  partitions_.end_iteration();
  confirms_.end_iteration();
}

void PublishPath::on_tick() {
  router_.on_tick();
  quota_.on_tick();
  shards().on_tick();
  held_.on_tick();
}

std::uint64_t PublishPath::unconfirmed() const {
  std::uint64_t count = 0;
  context_.sessions.for_each_active(
      [&](Session& session) { count += session.ledger()->unconfirmed(); });
  return count;
}

std::map<v1::ThrottleReason, std::uint64_t> PublishPath::throttled_sessions() const {
  std::map<v1::ThrottleReason, std::uint64_t> counts;
  context_.sessions.for_each(
      [&](Session& session) { ++counts[session.ledger()->throttle(context_.time.now).reason()]; });
  return counts;
}

}  // namespace segue::router
