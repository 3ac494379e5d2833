#include "router/requests/session_requests.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <utility>

#include "common/rules/catalog_checks.h"
#include "router/base/errors.h"
#include "router/catalog/access.h"
#include "router/requests/local_clients.h"

namespace segue::router {

namespace {

constexpr std::size_t kMaxCloseReasonBytes = 200;
constexpr int kMaxMergedPage = 1000;

RouterPeers::Reach reach_of(bool all_routers) {
  return all_routers ? RouterPeers::Reach::kAllRouters : RouterPeers::Reach::kThisRouter;
}

/// Merges the routers' pages into one in id order. `end` is the lowest id after which some router
/// has more entries, which must be fetched before higher ids are listed. Returns true if more
/// follow.
template <typename Entry>
bool merge_page(google::protobuf::RepeatedPtrField<Entry>& entries, std::uint64_t end,
                std::uint32_t limit) {
  std::sort(entries.pointer_begin(), entries.pointer_end(),
            [](const Entry* one, const Entry* other) { return one->id() < other->id(); });
  const int size = entries.size();
  const auto most = static_cast<int>(
      std::min<std::uint32_t>(limit == 0 ? kMaxMergedPage : limit, kMaxMergedPage));
  while (entries.size() > most || (!entries.empty() && entries.rbegin()->id() > end))
    entries.RemoveLast();
  return entries.size() < size || end != UINT64_MAX;
}

void add_rate(const v1::MessageRate& rate, v1::MessageRate& sum) {
  sum.set_messages(sum.messages() + rate.messages());
  sum.set_per_second(sum.per_second() + rate.per_second());
}

}  // namespace

void SessionRequests::list_sessions(const RequestContext& context, const v1::Request& request) {
  if (request.list_sessions().ids_size() > kMaxMergedPage)
    return context.fail(Code::kPreconditionFailed, "", "a request may name at most 1,000 sessions");
  const auto merge = [context, limit = request.list_sessions().limit()](
                         RouterPeers::Replies& replies, v1::Reply result) {
    v1::ListSessionsOk& page = *result.mutable_list_sessions_ok();
    std::uint64_t end = UINT64_MAX;
    for (auto& [router, reply] : replies) {
      auto& sessions = *reply.mutable_list_sessions_ok()->mutable_sessions();
      if (reply.list_sessions_ok().more() && !sessions.empty())
        end = std::min(end, sessions.rbegin()->id());
      for (v1::SessionDescription& session : sessions)
        (*page.add_sessions() = std::move(session)).set_router(router);
      const v1::ListSessionsOk& own = reply.list_sessions_ok();
      if (own.has_refusal() &&
          (!page.has_refusal() || own.refusal().age_ms() < page.refusal().age_ms()))
        *page.mutable_refusal() = own.refusal();
    }
    page.set_more(merge_page(*page.mutable_sessions(), end, limit));
    context.reply(std::move(result));
  };
  peers_.gather(context, request, merge, reach_of(request.list_sessions().all_routers()));
}

void SessionRequests::list_consumers(const RequestContext& context, const v1::Request& request) {
  const auto merge = [context, limit = request.list_consumers().limit()](
                         RouterPeers::Replies& replies, v1::Reply result) {
    v1::ListConsumersOk& page = *result.mutable_list_consumers_ok();
    std::uint64_t end = UINT64_MAX;
    for (auto& [router, reply] : replies) {
      auto& consumers = *reply.mutable_list_consumers_ok()->mutable_consumers();
      if (reply.list_consumers_ok().more() && !consumers.empty())
        end = std::min(end, consumers.rbegin()->id());
      for (v1::ConsumerDescription& consumer : consumers)
        (*page.add_consumers() = std::move(consumer)).mutable_session()->set_router(router);
    }
    page.set_more(merge_page(*page.mutable_consumers(), end, limit));
    context.reply(std::move(result));
  };
  peers_.gather(context, request, merge, reach_of(request.list_consumers().all_routers()));
}

void SessionRequests::close_session(const RequestContext& context, const v1::Request& request) {
  const SessionId target(request.close_session().session());
  if (request.close_session().reason().size() > kMaxCloseReasonBytes) {
    return context.fail(Code::kPreconditionFailed, "",
                        fmt::format("the reason is longer than {} bytes", kMaxCloseReasonBytes));
  }
  // A session that closes itself could not receive the reply afterwards.
  const bool is_own = target == context.session() && !sessions_.find(target)->identity().management;
  if (is_own) context.done();
  const auto merge = [context, is_own](RouterPeers::Replies& replies, const v1::Reply& result) {
    if (is_own) return;
    for (auto& [router, reply] : replies) {
      if (!is_not_found(reply.error())) return context.reply(std::move(reply));
    }
    if (result.missing_routers().empty()) return context.fail(replies.begin()->second.error());
    context.fail(Code::kShardUnavailable, "",
                 fmt::format("router {} did not answer, and may have the connection; try again",
                             result.missing_routers(0)));
  };
  peers_.gather(context, request, merge, reach_of(!sessions_.contains(target)));
}

void SessionRequests::list_publishers(const RequestContext& context, const v1::Request& request) {
  const v1::ListPublishers& wanted = request.list_publishers();
  if (wanted.has_queue() && catalog_.state().find_queue(context.vhost(), wanted.queue()) == nullptr)
    return context.fail(no_such_object("queue", wanted.queue()), wanted.queue());
  if (wanted.has_exchange() &&
      catalog_.state().find_exchange(context.vhost(), wanted.exchange()) == nullptr)
    return context.fail(no_such_object("exchange", wanted.exchange()), wanted.exchange());
  peers_.gather(context, request, [this, context](RouterPeers::Replies& replies, v1::Reply result) {
    const Principal& user = sessions_.find(context.session())->principal();
    v1::ListPublishersOk& list = *result.mutable_list_publishers_ok();
    for (auto& [router, reply] : replies) {
      for (v1::PublisherDescription& publisher :
           *reply.mutable_list_publishers_ok()->mutable_publishers()) {
        // An exchange can route a user's messages to queues whose names the user may not see.
        if (publisher.has_queue() &&
            !Visibility(catalog_.state(), user, publisher.session().vhost(), &budget_)
                 .queue(publisher.queue()))
          continue;
        (*list.add_publishers() = std::move(publisher)).mutable_session()->set_router(router);
      }
    }
    keep_busiest(list);
    context.reply(std::move(result));
  });
}

void SessionRequests::list_exchange_rates(const RequestContext& context,
                                          const v1::Request& request) {
  peers_.gather(context, request, [this, context](RouterPeers::Replies& replies, v1::Reply result) {
    std::map<std::string, v1::ExchangeRates> sums;
    for (const auto& [router, reply] : replies) {
      for (const v1::ExchangeRates& rates : reply.list_exchange_rates_ok().exchanges()) {
        v1::ExchangeRates& sum = sums[rates.name()];
        add_rate(rates.published(), *sum.mutable_published());
        add_rate(rates.routed(), *sum.mutable_routed());
        add_rate(rates.unroutable(), *sum.mutable_unroutable());
      }
    }
    const Visibility visible(catalog_.state(), sessions_.find(context.session())->principal(),
                             context.vhost(), &budget_);
    v1::ListExchangeRatesOk& list = *result.mutable_list_exchange_rates_ok();
    for (auto& [name, sum] : sums) {
      if (visible.exchange(name.empty() ? "amq.default" : name))
        (*list.add_exchanges() = std::move(sum)).set_name(name);
    }
    keep_busiest(list);
    context.reply(std::move(result));
  });
}

void SessionRequests::cluster_status(const RequestContext& context, const v1::Request& request) {
  peers_.gather(context, request, [this, context](RouterPeers::Replies& replies, v1::Reply result) {
    v1::ClusterStatusOk& status = *result.mutable_cluster_status_ok() =
        report_.report_for(context.session());
    for (v1::RouterDescription& router : *status.mutable_routers()) {
      for (const v1::RouterDescription& statistics :
           replies[router.id()].cluster_status_ok().routers()) {
        router.clear_listeners();
        router.MergeFrom(statistics);
      }
    }
    context.reply(std::move(result));
  });
}

}  // namespace segue::router
