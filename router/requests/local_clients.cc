#include "router/requests/local_clients.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <tuple>
#include <vector>

#include "common/base/utf8.h"
#include "common/catalog/catalog_memory.h"
#include "common/monitoring/cluster_health.h"
#include "common/proto_helpers/error_cause.h"
#include "common/proto_helpers/throttle.h"
#include "common/rules/queue_arguments.h"
#include "common/rules/queue_policies.h"

namespace segue::router {

namespace {

constexpr std::size_t kMaxSessionPage = 1000;
constexpr int kMaxDetailsPerPage = 4000;
// Limits the matching of policies for one page to about 20 ms.
constexpr std::uint64_t kMaxPolicyWorkPerPage = 2'000'000;

/// Returns the queue's consumer timeout in milliseconds, or 0. Adds its cost to `work`.
std::uint64_t consumer_timeout_of(const v1::QueueDefinition& queue, const Policies& policies,
                                  std::uint64_t& work) {
  Policies::Matches matches;
  policies.match(policy_target(queue), queue.vhost(), queue.name(), matches);
  work += policies.size(queue.vhost()).steps * queue.name().size() +
          static_cast<std::uint64_t>(matches.work.total);
  return static_cast<std::uint64_t>(
      number_of(with_policies(queue, matches), kConsumerTimeout).value_or(0));
}

bool may_close(const v1::RouterQuery& query, const Session& session) {
  return query.is_administrator() || session.principal().key() == query.principal();
}

/// Reduces `found` to the first page in id order. Returns true if it removed any.
template <typename Object, typename Id>
bool keep_first_page(std::vector<const Object*>& found, std::uint32_t limit, Id id) {
  const std::size_t wanted = limit == 0 ? kMaxSessionPage : limit;
  const std::size_t size = std::min({wanted, kMaxSessionPage, found.size()});
  std::ranges::partial_sort(found, found.begin() + static_cast<std::ptrdiff_t>(size), {}, id);
  const bool more = found.size() > size;
  found.resize(size);
  return more;
}

template <typename Entry>
void keep_busiest_entries(google::protobuf::RepeatedPtrField<Entry>& entries, int limit) {
  std::stable_sort(
      entries.pointer_begin(), entries.pointer_end(), [](const Entry* one, const Entry* other) {
        return std::pair(one->published().per_second(), one->published().messages()) >
               std::pair(other->published().per_second(), other->published().messages());
      });
  if (entries.size() > limit) entries.DeleteSubrange(limit, entries.size() - limit);
}

}  // namespace

void keep_busiest(v1::ListPublishersOk& list) {
  keep_busiest_entries(*list.mutable_publishers(), 100);
}

void keep_busiest(v1::ListExchangeRatesOk& list) {
  keep_busiest_entries(*list.mutable_exchanges(), 500);
}

v1::Reply LocalClients::answer(const v1::RouterQuery& query) {
  if (!query.holders_of().empty()) return longest_holders(query);
  const v1::Request& request = query.request();
  v1::Reply reply;
  switch (request.operation_case()) {
    case v1::Request::kListSessions:
      *reply.mutable_list_sessions_ok() = list_sessions(query);
      break;
    case v1::Request::kListConsumers:
      *reply.mutable_list_consumers_ok() = list_consumers(query);
      break;
    case v1::Request::kQueueStatus:
      *reply.mutable_list_consumers_ok() = longest_holder(query);
      break;
    case v1::Request::kCloseSession:
      if (const Status closed = close(query); !closed)
        *reply.mutable_error() = make_error(closed, "");
      break;
    case v1::Request::kListPublishers:
      keep_busiest(*reply.mutable_list_publishers_ok() = publishes_.list(
                       query.vhost(), request.list_publishers(), [&](const std::string& principal) {
                         return query.sees_all() || principal == query.principal();
                       }));
      break;
    case v1::Request::kListExchangeRates:
      keep_busiest(*reply.mutable_list_exchange_rates_ok() =
                       publishes_.list(query.vhost(), request.list_exchange_rates()));
      break;
    case v1::Request::kClusterStatus: {
      v1::RouterDescription& router = *reply.mutable_cluster_status_ok()->add_routers();
      report_.add_statistics(router);
      router.set_stalled_consumers(stalled_consumers(query));
      add_client_load(query, router);
      add_blocked_sessions(query, router);
      *router.mutable_memory_holders() = holders_in_long_wait(query);
      break;
    }
    default:
      *reply.mutable_error() =
          make_error(Code::kNotImplemented, "", "this router does not support the query");
  }
  return reply;
}

bool LocalClients::shows(const v1::RouterQuery& query, const Session* session) {
  return session != nullptr && session->open() && !session->ended() &&
         !session->identity().management &&
         (query.sees_all() || session->principal().key() == query.principal());
}

v1::SessionDescription LocalClients::describe(const Session& session) const {
  v1::SessionDescription description = session.describe();
  description.set_channels(static_cast<std::uint32_t>(session.output().channel_count()));
  description.set_consumers(static_cast<std::uint32_t>(delivery_.consumer_count(session)));
  const PublishLedger& ledger = *session.ledger();
  description.set_unconfirmed(ledger.may_block() ? ledger.unanswered() : ledger.unconfirmed());
  if (v1::Throttle throttle = session.ledger()->throttle(time_.now);
      throttle.reason() != v1::THROTTLE_NONE)
    *description.mutable_throttle() = std::move(throttle);
  description.set_client_has_left(session.has_left());
  description.set_published(session.ledger()->published());
  description.set_delivered(session.delivered());
  return description;
}

v1::ListSessionsOk LocalClients::list_sessions(const v1::RouterQuery& query) const {
  const v1::ListSessions& request = query.request().list_sessions();
  std::vector<const Session*> found;
  const auto add = [&](const Session* session) {
    if (!shows(query, session) || session->id().value <= request.after()) return;
    const Session::Identity& client = session->identity();
    if (request.mqtt_client().empty() ||
        (client.client_id == request.mqtt_client() && client.vhost == query.vhost()))
      found.push_back(session);
  };
  for (const std::uint64_t id : request.ids()) add(sessions_.find(SessionId(id)));
  if (request.ids().empty()) sessions_.for_each([&](const Session& session) { add(&session); });
  v1::ListSessionsOk page;
  page.set_more(keep_first_page(found, request.limit(), &Session::id));
  int details = 0;
  for (const Session* session : found) {
    if (details >= kMaxDetailsPerPage) {
      page.set_more(true);
      break;
    }
    v1::SessionDescription& description = *page.add_sessions() = describe(*session);
    description.set_mechanism(session->identity().mechanism);
    description.set_movable(mover_.is_movable(*session));
    description.set_message_rate(static_cast<float>(session->message_rate()));
    description.set_is_protected(!may_close(query, *session));
    description.set_container_id(session->identity().container_id);
    if (!request.mqtt_client().empty()) {
      session->output().describe_mqtt(*description.mutable_mqtt());
    } else if (request.with_channels()) {
      session->output().describe_channels(description);
    } else {
      (void)description.mutable_client_properties()->ParseFromString(
          session->identity().client_properties);
    }
    // A property or a subscription costs about as much time and memory as a channel.
    details += description.channel_details_size() + description.mqtt().subscriptions_size() +
               static_cast<int>(cost_of(&description.client_properties()).values);
  }
  return page;
}

Status LocalClients::close(const v1::RouterQuery& query) {
  const v1::CloseSession& request = query.request().close_session();
  Session* const session = sessions_.find(SessionId(request.session()));
  if (!shows(query, session))
    return Status(Code::kNotFound,
                  fmt::format("there is no connection {}; it may have closed", request.session()));
  if (!may_close(query, *session))
    return Status(Code::kAccessRefused,
                  "closing another user's connection requires an administrator");
  const std::string comment = printable(request.reason());
  if (request.reconnect()) {
    if (!mover_.is_movable(*session)) {
      return Status(Code::kPreconditionFailed,
                    fmt::format("connection {} cannot move to another router", request.session()));
    }
    mover_.ask_to_move(*session, comment);
    return {};
  }
  session->set_interrupted();
  const Status closed(Code::kConnectionForced, fmt::format("closed by an operator{}{}",
                                                           comment.empty() ? "" : ": ", comment));
  session->close(with_cause(closed, Cause::CLOSED_BY_OPERATOR, {comment}));
  return {};
}

void LocalClients::add_blocked_sessions(const v1::RouterQuery& query,
                                        v1::RouterDescription& router) const {
  using Key = std::tuple<v1::ThrottleReason, std::string, std::string, std::string>;
  std::map<Key, std::uint32_t> counts;
  sessions_.for_each_active([&](const Session& session) {
    const PublishLedger& ledger = *session.ledger();
    // A message may also wait in its socket.
    const bool has_unread = ledger.may_block() && ledger.is_waiting(time_.now);
    if ((ledger.unconfirmed() == 0 && !has_unread) || !shows(query, &session)) return;
    const v1::Throttle cause = session.ledger()->throttle(time_.now);
    if (!is_blocking(cause)) return;
    const bool is_in_vhost =
        cause.reason() == v1::THROTTLE_VHOST_QUOTA || cause.reason() == v1::THROTTLE_BACKLOG;
    const std::string vhost = is_in_vhost ? session.identity().vhost : "";
    ++counts[{cause.reason(), cause.node(), vhost, cause.queue()}];
  });
  for (const auto& [key, count] : counts) {
    const auto& [reason, node, vhost, queue] = key;
    v1::BlockedSessions& blocked = *router.add_blocked_sessions();
    *blocked.mutable_cause() = make_throttle(reason, node);
    blocked.mutable_cause()->set_queue(queue);
    blocked.set_vhost(vhost);
    blocked.set_count(count);
  }
}

void LocalClients::add_client_load(const v1::RouterQuery& query,
                                   v1::RouterDescription& router) const {
  double rate = 0;
  double movable_rate = 0;
  sessions_.for_each([&](const Session& session) {
    if (!shows(query, &session)) return;
    const double own_rate = session.message_rate();
    rate += own_rate;
    if (!mover_.is_movable(session)) return;
    movable_rate += own_rate;
    router.set_movable_sessions(router.movable_sessions() + 1);
  });
  router.set_message_rate(static_cast<float>(rate));
  router.set_movable_message_rate(static_cast<float>(movable_rate));
}

std::uint64_t LocalClients::held_ms(const Consumer& consumer) const {
  return static_cast<std::uint64_t>(consumer.held_for(time_.now) / std::chrono::milliseconds(1));
}

v1::ConsumerDescription LocalClients::describe(const Consumer& consumer) const {
  const v1::Subscribe& settings = consumer.first().terms;
  v1::ConsumerDescription description;
  description.set_id(consumer_base_ + consumer.id().value);
  description.set_consumer(consumer.number);
  description.set_tag(consumer.tag);
  description.set_destination(consumer.destination);
  description.set_channel(consumer.channel);
  (void)description.mutable_arguments()->ParseFromString(consumer.arguments);
  *description.mutable_session() = describe(*sessions_.find(consumer.session));
  description.set_queue(catalog_.queue_name(consumer.queue()));
  description.set_prefetch_count(consumer.prefetch_count);
  description.set_no_ack(settings.no_ack());
  description.set_exclusive(settings.exclusive());
  description.set_priority(settings.priority());
  description.set_active(consumer.first().state == Subscription::State::kSubscribed);
  description.set_delivered(consumer.last_tag());
  description.set_unacked(consumer.unsettled());
  description.set_held_ms(held_ms(consumer));
  description.set_timeout_ms(settings.ack_timeout_ms());
  return description;
}

std::vector<const Consumer*> LocalClients::consumers_of(const std::string& vhost,
                                                        const std::string& queue) const {
  if (queue.empty()) return delivery_.consumers(std::nullopt);
  const v1::QueueDefinition* const found = catalog_.state().find_queue(vhost, queue);
  return found == nullptr ? std::vector<const Consumer*>()
                          : delivery_.consumers(QueueId(found->id()));
}

v1::ListConsumersOk LocalClients::list_consumers(const v1::RouterQuery& query) const {
  const v1::ListConsumers& request = query.request().list_consumers();
  std::vector<const Consumer*> found = consumers_of(query.vhost(), request.queue());
  std::erase_if(found, [&](const Consumer* consumer) {
    return consumer_base_ + consumer->id().value <= request.after() ||
           (request.session() != 0 && consumer->session.value != request.session()) ||
           catalog_.state().find_queue(consumer->queue()) == nullptr ||
           !shows(query, sessions_.find(consumer->session));
  });
  v1::ListConsumersOk page;
  page.set_more(keep_first_page(found, request.limit(), &Consumer::id));
  std::uint64_t work = 0;
  for (const Consumer* consumer : found) {
    if (work >= kMaxPolicyWorkPerPage) {
      page.set_more(true);
      break;
    }
    v1::ConsumerDescription& description = *page.add_consumers() = describe(*consumer);
    if (description.timeout_ms() != 0) continue;
    description.set_timeout_ms(consumer_timeout_of(*catalog_.state().find_queue(consumer->queue()),
                                                   catalog_.state().policies(), work));
  }
  return page;
}

v1::ListConsumersOk LocalClients::longest_holder(const v1::RouterQuery& query) const {
  const std::vector<const Consumer*> found =
      consumers_of(query.vhost(), query.request().queue_status().name());
  v1::ListConsumersOk page;
  delivery_.oversized_headers().describe(query.vhost(), query.request().queue_status().name(),
                                         page);
  for (const std::uint64_t id : query.request().queue_status().holding_sessions()) {
    const SessionId blocking(id);
    const Session* const session = sessions_.find(blocking);
    if (!shows(query, session)) continue;
    const auto own = std::ranges::max_element(found, {}, [&](const Consumer* one) {
      return std::pair(one->session == blocking, held_ms(*one));
    });
    // A session that has fetched the message with a get has no consumer.
    v1::ConsumerDescription& blocker = *page.add_consumers();
    if (own != found.end() && (*own)->session == blocking) blocker = describe(**own);
    *blocker.mutable_session() = describe(*session);
  }
  const v1::QueueDefinition* const queue =
      catalog_.state().find_queue(query.vhost(), query.request().queue_status().name());
  if (queue != nullptr && delivery_.waits_for_memory(QueueId(queue->id()))) {
    v1::ConsumerDescription& waiter = *page.add_consumers();
    waiter.set_waits_for_memory(true);
    *waiter.mutable_memory_holders() = memory_holders(query, /*of_uploads=*/false);
  }
  if (found.empty()) return page;
  const Consumer& holder =
      *std::ranges::max(found, {}, [this](const Consumer* one) { return held_ms(*one); });
  v1::ConsumerDescription& longest = *page.add_consumers() = describe(holder);
  if (!shows(query, sessions_.find(holder.session))) longest.clear_session();
  return page;
}

LocalClients::MemoryHolders LocalClients::memory_holders(const v1::RouterQuery& query,
                                                         bool of_uploads) const {
  constexpr std::size_t kListedHolders = 3;
  // A session with less has only its consumers and buffers.
  constexpr std::uint64_t kMinHeldBytes = 4 << 10;
  std::vector<std::pair<std::uint64_t, SessionId>> holders;
  std::map<SessionId, std::uint64_t> uploads = memory_.uploads().awaited_bytes();
  sessions_.for_each([&](const Session& session) {
    // A session that has no output to read holds no delivery.
    if (!shows(query, &session) || (!of_uploads && !session.output().read_position())) return;
    const std::uint64_t bytes =
        of_uploads ? uploads[session.id()] : memory_.awaited_bytes_of(session);
    if (bytes >= kMinHeldBytes) holders.emplace_back(bytes, session.id());
  });
  std::ranges::sort(holders, std::greater());
  holders.resize(std::min(holders.size(), kListedHolders));
  MemoryHolders largest;
  for (const auto& [bytes, id] : holders) {
    v1::MemoryHolder& holder = *largest.Add();
    *holder.mutable_session() = sessions_.find(id)->describe();
    holder.mutable_session()->set_router(report_.router_id());
    holder.set_bytes(bytes);
  }
  return largest;
}

LocalClients::MemoryHolders LocalClients::holders_in_long_wait(const v1::RouterQuery& query) const {
  if (memory_.longest_wait() < std::chrono::milliseconds(kLongMemoryWaitMs)) return {};
  return memory_holders(query, memory_.upload_waits_longest());
}

v1::Reply LocalClients::longest_holders(const v1::RouterQuery& query) const {
  v1::Reply reply;
  for (const std::uint64_t queue : query.holders_of()) {
    v1::ConsumerDescription& longest = *reply.mutable_list_consumers_ok()->add_consumers();
    longest.set_waits_for_memory(delivery_.waits_for_memory(QueueId(queue)));
    for (const Consumer* consumer : delivery_.consumers(QueueId(queue))) {
      if (held_ms(*consumer) <= longest.held_ms()) continue;
      longest.set_held_ms(held_ms(*consumer));
      longest.set_unacked(consumer->unsettled());
    }
  }
  return reply;
}

std::uint64_t LocalClients::stalled_consumers(const v1::RouterQuery& query) const {
  return static_cast<std::uint64_t>(
      std::ranges::count_if(delivery_.consumers(std::nullopt), [&](const Consumer* consumer) {
        return held_ms(*consumer) >= kStalledConsumerMs &&
               shows(query, sessions_.find(consumer->session));
      }));
}

}  // namespace segue::router
