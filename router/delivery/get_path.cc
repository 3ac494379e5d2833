#include "router/delivery/get_path.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/catalog/partitions.h"
#include "router/base/errors.h"

namespace segue::router {

namespace {

/// The most ticks that a Get waits for the new partitions of a queue to open.
constexpr int kMaxGetRetries = 20;
/// The maximum number of unsettled Get deliveries per session.
constexpr std::size_t kMaxUnsettledGets = 65536;
/// A session fetches no large message while this much of the earlier ones waits in the router.
constexpr std::uint64_t kMaxUnreadBytes = 6 << 20;

}  // namespace

void GetPath::get(const RequestContext& context, const v1::QueueDefinition& queue, bool no_ack) {
  const std::size_t unsettled = deliveries_[context.session()].unsettled();
  if (unsettled >= kMaxUnsettledGets) {
    return context.fail(
        Code::kResourceError, queue.name(),
        fmt::format("{} messages fetched with Get are unsettled; settle some first", unsettled));
  }
  if (!is_partitioned(queue)) return send({context, no_ack, {QueueId(queue.id())}});
  get_from_partitions({context, no_ack, {}, QueueId(queue.id()), kMaxGetRetries});
}

void GetPath::get_from_partitions(Get get) {
  const v1::QueueDefinition* const found = catalog_.state().find_queue(get.partitioned);
  if (found == nullptr) return get.context.fail(Code::kNotFound, "", "the queue was deleted");
  const v1::QueueDefinition& queue = *found;
  if (std::ranges::none_of(queue.partitions(), &v1::Partition::waits)) get.retries = 0;
  const std::uint32_t count = partition_count(queue);
  const std::uint64_t turn = turn_++;
  for (int i = 0; i < queue.partitions_size(); ++i) {
    // The sealed partitions have the oldest messages, so they are tried first.
    const auto at = static_cast<std::uint32_t>(i);
    const v1::Partition& partition =
        queue.partitions(at < count ? static_cast<int>((turn + at) % count) : i);
    const ShardRoute& route = routes_.of(ShardId(static_cast<std::uint16_t>(partition.shard())));
    if (route.node != nullptr && route.node->up) get.queues.emplace_back(partition.id());
  }
  if (get.queues.empty()) get.queues.emplace_back(queue.partitions(0).id());
  send(std::move(get));
}

void GetPath::send(Get get) {
  const QueueId id = get.queues.back();
  get.queues.pop_back();
  const v1::QueueDefinition* const queue = catalog_.state().find_queue(id);
  const Session* const session = sessions_.find(get.context.session());
  if (session == nullptr) return;
  if (queue == nullptr) {  // the partition has just been deleted
    v1::QueueReply empty;
    return on_reply(get, id, empty, {});
  }
  GetDeliveries& gets = deliveries_[session->id()];
  const ShardRoute& route = routes_.of(*queue);
  v1::QueueRequest request;
  request.set_queue_id(id.value);
  request.mutable_get()->set_no_ack(get.no_ack);
  request.mutable_get()->set_session(session->id().value);
  // A lone Get needs no turn, which saves a round trip for its large message.
  const bool is_alone = gets.pending_requests.empty() && gets.waiting_requests == 0 &&
                        session->reply_bytes() < kMaxUnreadBytes;
  request.mutable_get()->set_small_only(!is_alone && !get.has_large_turn);
  if (route.node != nullptr) {
    Subscription* subscription = gets.find(id);
    if (subscription == nullptr)
      subscription = &gets.add(session->id(), id, ConsumerId(next_id_++), route);
    subscriptions_.try_emplace(subscription->id, subscription);
    request.mutable_get()->set_consumer(subscription->id.value);
  }
  NodeRequests::Options options;
  options.wait_for_node = true;
  options.no_timeout = true;
  const std::uint64_t number =
      requests_.send(route, std::move(request), catalog_.required_index_for(id), options,
                     [this, get, id, is_partition = queue->partition_of() != 0](
                         v1::QueueReply& reply, const SharedBytes& body) {
                       if (is_partition && is_not_found(reply.error())) reply.clear_error();
                       on_reply(get, id, reply, body);
                     });
  // send() returns 0 if the request failed immediately.
  if (number != 0) gets.pending_requests.insert(number);
}

void GetPath::on_reply(Get get, QueueId queue, v1::QueueReply& reply, const SharedBytes& body) {
  const SessionId session = get.context.session();
  const auto state = deliveries_.find(session);
  if (state == deliveries_.end()) return;
  state->second.pending_requests.erase(reply.request_id());
  if (std::exchange(get.has_large_turn, false)) large_.at(session).is_fetching = false;
  if (reply.too_large()) {
    get.queues.push_back(queue);
    large_[session].waiting.push_back(std::move(get));
    ++state->second.waiting_requests;
  } else {
    complete(get, queue, reply, body);
  }
  fetch_large(session);
}

void GetPath::fetch_large(SessionId id) {
  const auto found = large_.find(id);
  if (found == large_.end() || found->second.is_fetching) return;
  LargeGets& large = found->second;
  if (large.waiting.empty()) {
    large_.erase(found);
    return;
  }
  const Session* const session = sessions_.find(id);
  if (session == nullptr || session->reply_bytes() >= kMaxUnreadBytes) return;
  Get get = std::move(large.waiting.front());
  large.waiting.pop_front();
  --deliveries_.at(id).waiting_requests;
  large.is_fetching = get.has_large_turn = true;
  send(std::move(get));
}

void GetPath::complete(const Get& get, QueueId queue, v1::QueueReply& reply,
                       const SharedBytes& body) {
  const RequestContext& context = get.context;
  GetDeliveries& gets = deliveries_.at(context.session());
  if (!reply.has_error() && !reply.has_delivery() && !get.queues.empty()) return send(get);
  if (reply.has_error()) return context.fail(reply.error());
  v1::Reply answer;
  v1::GetOk& result = *answer.mutable_get_ok();
  result.set_remaining(reply.remaining());
  result.set_found(reply.has_delivery());
  if (result.found() && !result.mutable_batch()->ParseFromString(reply.delivery().batch())) {
    return context.fail(Code::kInternalError, "", "cannot parse the node's reply");
  }
  if (result.found()) {
    Subscription& source = *gets.find(queue);
    if (reply.delivery().first_number() <= source.delivered)
      return context.fail(Code::kInternalError, "", "the node has repeated a delivery number");
    result.set_tag(gets.delivered(source, reply.delivery(), get.no_ack, time_.now));
  }
  if (get.partitioned != QueueId()) return finish_partitioned(get, std::move(answer), body);
  context.reply(std::move(answer), reply.has_delivery() ? &body : nullptr);
}

void GetPath::finish_partitioned(Get get, v1::Reply answer, SharedBytes body) {
  const QueueId id = get.partitioned;
  auto counted = [this, get = std::move(get), answer = std::move(answer), body = std::move(body)](
                     const v1::QueueReply& status, const SharedBytes&) mutable {
    if (answer.get_ok().found()) {
      if (status.has_queue()) answer.mutable_get_ok()->set_remaining(status.queue().ready());
      return get.context.reply(std::move(answer), &body);
    }
    // New partitions open a moment after the old ones have drained or reported their keys. A client
    // that gets messages until the queue is empty must not stop in between.
    const v1::QueueDefinition* const queue = catalog_.state().find_queue(get.partitioned);
    const auto is_busy_parent = [&](const v1::PartitionDescription& part) {
      const std::uint64_t messages = part.ready() + part.unacked();
      const bool reports_soon = messages <= kMaxRemainingKeys &&
                                find_remaining_keys(*queue, part.partition().id()) == nullptr;
      return !is_open(*queue, part.partition().id()) && messages > 0 && !reports_soon;
    };
    if (queue == nullptr || get.retries == 0 || status.queue().ready() == 0 ||
        std::ranges::any_of(status.queue().partitions(), is_busy_parent))
      return get.context.reply(std::move(answer));
    --get.retries;
    deferred_.push_back(std::move(get));
  };
  const v1::QueueDefinition* const queue = catalog_.state().find_queue(id);
  if (queue == nullptr) return counted({}, {});
  v1::QueueRequest request;
  // Only the queue itself can expire, so it must learn that it is in use.
  request.mutable_status()->set_declared(true);
  requests_.send(*queue, std::move(request), {}, {}, std::move(counted));
}

void GetPath::on_tick() {
  for (Get& get : std::exchange(deferred_, {})) get_from_partitions(std::move(get));
  // fetch_large() may erase entries.
  std::vector<SessionId> waiting;
  for (const auto& [session, large] : large_) waiting.push_back(session);
  for (const SessionId session : waiting) fetch_large(session);
}

void GetPath::end_session(SessionId session) {
  large_.erase(session);
  const auto gets = deliveries_.extract(session);
  if (gets.empty()) return;
  // The nodes do not reply once the subscriptions have ended.
  for (const std::uint64_t request : gets.mapped().pending_requests) requests_.forget(request);
  for (const auto& [queue, subscription] : gets.mapped().subscriptions())
    subscriptions_.erase(subscription.id);
}

const GetDeliveries* GetPath::find(SessionId session) const {
  const auto found = deliveries_.find(session);
  return found == deliveries_.end() ? nullptr : &found->second;
}

}  // namespace segue::router
