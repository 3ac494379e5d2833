#include "router/monitoring/trace_requests.h"

#include <algorithm>
#include <map>
#include <set>
#include <utility>

#include "common/catalog/user_tags.h"
#include "common/names/mqtt_topics.h"
#include "common/proto_helpers/listing.h"

namespace segue::router {

v1::Reply TraceRequests::answer(const v1::Trace& terms) {
  v1::Reply reply;
  if (auto output = local_.collect(terms, time_.now)) {
    *reply.mutable_trace_ok() = *std::move(output);
  } else {
    *reply.mutable_error() = make_error(output.status(), "");
  }
  return reply;
}

bool TraceRequests::is_running(const v1::Trace& terms, const std::string& vhost) const {
  return std::ranges::any_of(local_.all(), [&](const TraceTable::Entry& trace) {
    return trace.terms.id() == terms.id() && trace.terms.vhost() == vhost;
  });
}

void TraceRequests::Collection::add(const std::string& member, const v1::Error& error,
                                    v1::TraceOk& output) {
  if (is_new && code_from_number(error.code()) == Code::kResourceError)
    *reply.mutable_error() = error;
  v1::TraceOk& sum = *reply.mutable_trace_ok();
  if (error.code() != 0 || (output.started() && !is_new)) sum.add_incomplete(member);
  sum.set_dropped(sum.dropped() + output.dropped());
  sum.set_unexamined(sum.unexamined() + output.unexamined());
  for (v1::TraceEvent& event : *output.mutable_events())
    (*sum.add_events() = std::move(event)).set_member(member);
}

void TraceRequests::collect(const RequestContext& context, const v1::Trace& request) {
  constexpr std::size_t kMaxTermBytes = 2048;
  if (request.message_id().empty() && !request.has_routing_key() && request.header_name().empty() &&
      request.topic_filter().empty())
    return context.fail(Code::kPreconditionFailed, "",
                        "a trace needs a message id, a routing key, a topic or a header");
  if (!request.topic_filter().empty()) {
    if (const Status valid = check_topic_filter(request.topic_filter()); !valid)
      return context.fail(valid, "");
  }
  if (request.ByteSizeLong() > kMaxTermBytes)
    return context.fail(Code::kPreconditionFailed, "",
                        "the terms of a trace may have at most 2,048 bytes");
  v1::Request for_routers;
  v1::Trace& terms = *for_routers.mutable_trace() = request;
  terms.set_vhost(context.vhost());
  terms.set_topic_exchange(mqtt_exchange_);
  const Principal& user = sessions_.find(context.session())->principal();
  const bool is_administrator = Rights(catalog_.state().users(), user).has_role(kAdministratorTag);
  terms.set_owner(is_administrator ? "" : user.key());
  if (terms.id() == 0) terms.set_id(random_.next_u64() | 1);
  v1::QueueRequest for_nodes;
  *for_nodes.mutable_trace() = terms;
  const auto collection = std::make_shared<Collection>(Collection{context, request.id() == 0});
  collection->reply.mutable_trace_ok()->set_id(terms.id());
  requests_.send_to_all(nodes_, for_nodes, [this, collection](NodeRequests::Replies& replies) {
    for (auto& [node, reply] : replies)
      collection->add(node, reply.error(), *reply.mutable_trace());
    finish_one(collection);
  });
  peers_.gather(context, std::move(for_routers),
                [this, collection](RouterPeers::Replies& replies, const v1::Reply& result) {
                  for (auto& [router, reply] : replies)
                    collection->add(router, reply.error(), *reply.mutable_trace_ok());
                  collection->reply.mutable_trace_ok()->mutable_incomplete()->MergeFrom(
                      result.missing_routers());
                  finish_one(collection);
                });
}

void TraceRequests::finish_one(const std::shared_ptr<Collection>& collection) {
  if (--collection->missing > 0 || !sessions_.contains(collection->context.session())) return;
  if (collection->reply.has_error()) return collection->context.fail(collection->reply.error());
  v1::TraceOk& output = *collection->reply.mutable_trace_ok();
  hide_forbidden(collection->context, output);
  // Within a millisecond, a publish precedes its consequences, and each node keeps its own order.
  std::stable_sort(output.mutable_events()->pointer_begin(), output.mutable_events()->pointer_end(),
                   [](const v1::TraceEvent* one, const v1::TraceEvent* other) {
                     return std::pair(one->time_ms(), !one->queue().empty()) <
                            std::pair(other->time_ms(), !other->queue().empty());
                   });
  std::set<std::uint64_t> unnamed;
  for (v1::TraceEvent& event : *output.mutable_events()) {
    if (event.kind() == v1::TraceEvent::KIND_PUBLISH) event.set_router(event.member());
    if (event.session() != 0 && event.client().empty() && unnamed.size() < 1000)
      unnamed.insert(event.session());
  }
  if (unnamed.empty()) return collection->context.reply(std::move(collection->reply));
  v1::Request request;
  request.mutable_list_sessions()->mutable_ids()->Add(unnamed.begin(), unnamed.end());
  peers_.gather(
      collection->context, std::move(request),
      [collection](RouterPeers::Replies& replies, const v1::Reply&) {
        std::map<std::uint64_t, std::pair<std::string, std::string>> names;  // router and client
        for (const auto& [router, reply] : replies) {
          for (const v1::SessionDescription& session : reply.list_sessions_ok().sessions())
            names[session.id()] = {router, client_text(session)};
        }
        for (v1::TraceEvent& event : *collection->reply.mutable_trace_ok()->mutable_events()) {
          if (!event.client().empty()) continue;
          event.set_router(names[event.session()].first);
          event.set_client(names[event.session()].second);
        }
        collection->context.reply(std::move(collection->reply));
      });
}

void TraceRequests::hide_forbidden(const RequestContext& context, v1::TraceOk& output) const {
  // An expensive permission pattern must not stall the router, so the remaining events are dropped.
  RoutingBudget budget(2'000'000);
  const Rights user(catalog_.state().users(), sessions_.find(context.session())->principal(),
                    &budget);
  const std::string& vhost = context.vhost();
  const auto is_forbidden = [&](const v1::TraceEvent& event) {
    if (budget.exhausted()) {
      output.set_dropped(output.dropped() + 1);
      return true;
    }
    if (event.kind() != v1::TraceEvent::KIND_PUBLISH)
      return !user.may(vhost, Users::Right::kRead, event.queue());
    // These rights would let the user receive the message.
    if (event.exchange().empty()) return !user.may(vhost, Users::Right::kRead, event.routing_key());
    return !user.may(vhost, Users::Right::kRead, event.exchange()) ||
           !user.may_use_topic(vhost, Users::Right::kRead, event.exchange(), event.routing_key());
  };
  auto& events = *output.mutable_events();
  events.erase(std::remove_if(events.begin(), events.end(), is_forbidden), events.end());
}

}  // namespace segue::router
