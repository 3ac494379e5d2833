#include "router/publish/publish_quota.h"

#include <algorithm>
#include <set>
#include <utility>

#include "common/names/fence_key.h"
#include "common/proto_helpers/throttle.h"
#include "common/rules/queue_arguments.h"
#include "router/base/errors.h"

namespace segue::router {

namespace {

// The work of refusing one message (see RoutingBudget).
constexpr std::uint64_t kOverQuotaWork = 200;

/// Returns the bytes that a message takes in all its queues together.
std::uint64_t copies_bytes(const IncomingBatch& incoming, std::uint32_t message) {
  const MessageBatch& batch = *incoming.batch;
  return incoming.header_of(message).target_count() *
         (batch.body_size(message) + batch.overhead_per_message());
}

}  // namespace

std::shared_ptr<const Route> PublishQuota::refusal_of(IncomingBatch& incoming,
                                                      const v1::MessageHeader& header,
                                                      const Route& route) const {
  if (route.targets.empty()) return nullptr;
  auto refusal = usage_.refusal(incoming.session.identity().vhost);
  if (refusal == nullptr && stopped_.empty()) return nullptr;
  const Session& session = incoming.session;
  PublishLedger& ledger = *session.ledger();
  if (only_removes_key(header.properties(), route) ||
      is_urgent_publish(ledger.options().producer_id, incoming.batch->bodies().size()))
    return nullptr;
  if (refusal != nullptr) {
    if (action_for(incoming, StallCause::kVhostFull) == StallAction::kHoldOrDrop) {
      incoming.is_held = true;
      return nullptr;
    }
    ledger.report_throttle(v1::THROTTLE_VHOST_QUOTA, context_.time.now);
    return refusal;
  }
  // submit() holds only the parts for a stopped queue, so that other subscribers get theirs.
  if (action_for(incoming, StallCause::kBacklog) == StallAction::kHoldOrDrop) return nullptr;
  const std::optional<QueueId> queue = stopped_.find(session, route);
  if (!queue) return nullptr;
  if (action_for(incoming, cause_for(*queue)) == StallAction::kWait) {
    incoming.awaited_queue = *queue;
    return nullptr;
  }
  ledger.report_throttle(stopped_.throttle(session, *queue), context_.time.now);
  incoming.has_stopped_queue = true;
  auto stopped = std::make_shared<Route>();
  stopped->status = stopped_.refusal(session, *queue);
  return stopped;
}

StallAction PublishQuota::action_for(const IncomingBatch& incoming, StallCause cause) const {
  const Duration waited = context_.time.now - incoming.received.time.now;
  return decide_stall(incoming.received.when_stalled, cause, {waited, waited}, context_.timeout)
      .action;
}

bool PublishQuota::only_removes_key(const v1::Properties& properties, const Route& route) const {
  if (properties.expiration() != "0" || properties.delay_ms() != 0 ||
      properties.deliver_at_ms() != 0 || route.targets.size() != 1 || route.targets[0].delayed)
    return false;
  const v1::QueueDefinition* const queue =
      context_.catalog.state().find_queue(route.targets[0].queue);
  return queue != nullptr && is_set(*queue, kLastValue);
}

void PublishQuota::apply(IncomingBatch& incoming) {
  if (const QueueId queue = incoming.awaited_queue; queue != QueueId()) {
    incoming.session.ledger()->on_vhost_full(context_.time.now);
    incoming.defer(incoming.received, PublishWait::kQuota,
                   "a queue's backlog has nearly filled a disk",
                   stopped_.throttle(incoming.session, queue));
    incoming.rest->stopped_queue = queue;
    incoming.phase = IncomingBatch::Phase::kDone;
    return;
  }
  const std::string& vhost = incoming.session.identity().vhost;
  const bool is_limited = usage_.is_limited(vhost);
  // The batch will be rejected as a whole if its routes are incomplete.
  if (!(is_limited || incoming.has_stopped_queue) ||
      incoming.route_bytes > context_.max_fan_out_bytes)
    return;
  if (is_limited) reserve_space(incoming);
  const StallCause cause = is_limited ? StallCause::kVhostFull : StallCause::kBacklog;
  if (action_for(incoming, cause) == StallAction::kBlock) defer_over_quota(incoming);
}

void PublishQuota::reserve_space(IncomingBatch& incoming) {
  const std::string& vhost = incoming.session.identity().vhost;
  const MessageBatch& batch = *incoming.batch;
  std::uint64_t accepted = 0;
  for (std::uint32_t i = 0; i < batch.count(); ++i) {
    if (!incoming.received.includes(i)) continue;
    const std::size_t copies = incoming.header_of(i).target_count();
    const std::uint64_t bytes = copies_bytes(incoming, i);
    if (Status fits = copies > 1 ? usage_.check_copies(vhost, bytes, accepted) : Status(); fits) {
      accepted += bytes;
    } else if (fits.code() == Code::kResourceError &&
               action_for(incoming, StallCause::kVhostFull) == StallAction::kHoldOrDrop) {
      incoming.is_held = true;
    } else {
      incoming.over_quota.emplace(i, std::move(fits));
    }
  }
  context_.budget.spend(kOverQuotaWork * incoming.over_quota.size());
  if (!incoming.is_held) incoming.quota = usage_.reserve(vhost, accepted);
}

void PublishQuota::defer_over_quota(IncomingBatch& incoming) {
  const MessageBatch& batch = *incoming.batch;
  const auto refusal_at = [&](std::uint32_t message) -> const Status& {
    const auto copies = incoming.over_quota.find(message);
    return copies != incoming.over_quota.end() ? copies->second
                                               : incoming.header_of(message).route->status;
  };
  std::uint32_t first = 0;
  bool has_progress = false;
  for (; first < batch.count(); ++first) {
    if (!incoming.received.includes(first)) continue;
    const Cause* const cause = refusal_at(first).cause();
    if (cause != nullptr &&
        (cause->reason() == Cause::VHOST_FULL || cause->reason() == Cause::QUEUE_STOPPED))
      break;
    has_progress = true;
  }
  PublishLedger& ledger = *incoming.session.ledger();
  if (has_progress) ledger.on_queue_progress();
  if (first == batch.count()) return;
  ledger.on_vhost_full(context_.time.now);

  std::vector<bool>& sent = incoming.received.selected;
  sent.resize(batch.count(), true);
  const Status& refusal = refusal_at(first);
  const bool is_backlog = refusal.cause()->reason() == Cause::QUEUE_STOPPED;
  incoming.defer(incoming.received, PublishWait::kQuota, refusal.message(),
                 make_throttle(is_backlog ? v1::THROTTLE_BACKLOG : v1::THROTTLE_VHOST_QUOTA));
  if (is_backlog)
    incoming.rest->stopped_queue = QueueId(std::stoull(refusal.cause()->arguments(0)));
  std::fill(sent.begin() + first, sent.end(), false);
  std::fill_n(incoming.rest->received.selected.begin(), first, false);
  if (incoming.over_quota.contains(first))
    incoming.rest->needed_bytes = copies_bytes(incoming, first);
  if (!has_progress) incoming.phase = IncomingBatch::Phase::kDone;
}

std::optional<StallAction> PublishQuota::space_stall(IncomingBatch& incoming) const {
  if (incoming.stopped_queue != QueueId()) {
    if (!stopped_.stops(&incoming.session, incoming.stopped_queue)) return std::nullopt;
    *incoming.defer_throttle = stopped_.throttle(incoming.session, incoming.stopped_queue);
    return action_for(incoming, cause_for(incoming.stopped_queue));
  }
  if (!lacks_space(incoming.session.identity().vhost, incoming.needed_bytes)) return std::nullopt;
  return action_for(incoming, StallCause::kVhostFull);
}

bool PublishQuota::lacks_space(const std::string& vhost, std::uint64_t all_copies) const {
  // Copies that exceed a lowered limit can never fit, and go on to be rejected.
  return usage_.refusal(vhost) != nullptr ||
         (all_copies > 0 && usage_.check_copies(vhost, all_copies).code() == Code::kResourceError);
}

void PublishQuota::submit(const IncomingBatch& incoming, std::unique_ptr<PendingPublish> publish) {
  const bool is_held = incoming.is_held ||
                       (action_for(incoming, StallCause::kBacklog) == StallAction::kHoldOrDrop &&
                        (publish->ledger->has_batches_held_for_space(publish->shard()) ||
                         (!stopped_.empty() && stopped_.find(&incoming.session, publish->wire))));
  if (is_held) return hold(std::move(publish));
  forward(std::move(publish));
}

void PublishQuota::forward(std::unique_ptr<PendingPublish> publish) {
  if (!stopped_.empty()) publish->allowance = stopped_.reserve(publish->wire, publish->count);
  partitions_.submit(std::move(publish));
}

void PublishQuota::hold(std::unique_ptr<PendingPublish> publish) {
  if (!held_.has_room(*publish)) {
    const Status full(Code::kResourceError,
                      "the virtual host or a queue is full, and so is the virtual host's memory "
                      "for waiting messages");
    return listener_.on_refused(*publish, make_error(with_cause(full, Cause::VHOST_FULL), ""));
  }
  const bool has_copies = publish->split != nullptr || publish->pairs > publish->count;
  listener_.on_stored(*publish, {});
  held_.hold(*publish);
  publish->quota.reset();
  publish->ledger->add_batch_held_for_space(publish->shard());
  const std::string& vhost = publish->ledger->options().vhost;
  HeldParts& held = held_parts_[vhost];
  held.was_full |= usage_.refusal(vhost) != nullptr;
  held.parts.push_back({std::move(publish), has_copies});
}

void PublishQuota::release_if_freed(const std::string& vhost) {
  const auto found = held_parts_.find(vhost);
  if (found != held_parts_.end() && found->second.was_full) release(vhost, found->second);
}

void PublishQuota::on_tick() {
  for (auto& [vhost, held] : held_parts_) release(vhost, held);
  std::erase_if(held_parts_, [](const auto& entry) { return entry.second.parts.empty(); });
}

void PublishQuota::release(const std::string& vhost, HeldParts& held) {
  held.was_full = usage_.refusal(vhost) != nullptr;
  if (held.was_full) return;
  // A part that must wait holds up only the later messages of its session to its shard.
  std::set<std::pair<SessionId, ShardId>> behind;
  std::uint64_t too_much = UINT64_MAX;
  for (HeldPart& part : std::exchange(held.parts, {})) {
    PendingPublish& publish = *part.publish;
    const std::pair key(publish.ledger->options().session, publish.shard());
    const std::uint64_t bytes =
        (publish.cost + publish.wire.batch().size()) * publish.pairs / publish.count;
    const std::uint64_t needed = part.has_copies ? bytes / publish.count : 0;
    if (needed > 0 && needed < too_much &&
        usage_.check_copies(vhost, needed).code() == Code::kResourceError)
      too_much = needed;
    if (needed >= too_much || behind.contains(key) ||
        (!stopped_.empty() && stopped_.find(nullptr, publish.wire))) {
      behind.insert(key);
      held.parts.push_back(std::move(part));
      continue;
    }
    if (usage_.is_limited(vhost)) publish.quota = usage_.reserve(vhost, bytes);
    publish.ledger->remove_batch_held_for_space(publish.shard());
    forward(std::move(part.publish));
  }
}

void PublishQuota::log_dropped(const Session& session, std::uint64_t count,
                               const Status& reason) const {
  context_.log.loss(LogLevel::kWarn, "blocked_publishes_dropped",
                    {{"vhost", session.identity().vhost},
                     {"user", session.user()},
                     {"client", session.identity().client_name},
                     {"address", session.identity().address},
                     {"messages", count},
                     {"reason", reason.message()}});
}

}  // namespace segue::router
