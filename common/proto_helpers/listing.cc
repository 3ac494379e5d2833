#include "common/proto_helpers/listing.h"

#include <algorithm>
#include <utility>

#include "common/base/utf8.h"

namespace segue {

namespace {

/// Repeats `request` until its list ends. `page_of` extracts the page from a reply, `items_of` the
/// objects from a page, and `advance` moves the request's cursor past an object.
template <typename Object, typename Page, typename Advance>
Status visit_pages(RequestSender& session, const v1::Request& request,
                   const Page& (v1::Reply::*page_of)() const,
                   const google::protobuf::RepeatedPtrField<Object>& (Page::*items_of)() const,
                   const Visit<Object>& visit, Advance advance) {
  while (true) {
    SEGUE_ASSIGN_OR_RETURN(reply, session.request(request));
    const Page& page = (reply.*page_of)();
    const auto& items = (page.*items_of)();
    for (const Object& item : items) SEGUE_RETURN_IF_ERROR(visit(item));
    if (!page.more() || items.empty()) return {};
    advance(*items.rbegin());
  }
}

}  // namespace

Status each_vhost(RequestSender& session, const OnlyName& name,
                  const Visit<v1::VhostDescription>& visit) {
  v1::Request request;
  v1::ListVhosts& next = *request.mutable_list_vhosts();
  next.set_names_only(true);
  if (name) next.set_name(*name);
  const Visit<v1::VhostDescription> unless_closing = [&](const v1::VhostDescription& vhost) {
    return vhost.definition().closing() ? Status() : visit(vhost);
  };
  return visit_pages(session, request, &v1::Reply::list_vhosts_ok, &v1::ListVhostsOk::vhosts,
                     unless_closing,
                     [&](const auto& last) { next.set_after(last.definition().name()); });
}

Status each_user(RequestSender& session, const OnlyName& name,
                 const Visit<v1::UserDescription>& visit) {
  v1::Request request;
  v1::ListUsers& next = *request.mutable_list_users();
  if (name) next.set_name(*name);
  return visit_pages(session, request, &v1::Reply::list_users_ok, &v1::ListUsersOk::users, visit,
                     [&](const auto& last) { next.set_after(last.definition().name()); });
}

Status each_session(RequestSender& session, v1::ListSessions filter,
                    const Visit<v1::SessionDescription>& visit) {
  v1::Request request;
  v1::ListSessions& next = *request.mutable_list_sessions() = std::move(filter);
  next.set_all_routers(true);
  return visit_pages(session, request, &v1::Reply::list_sessions_ok, &v1::ListSessionsOk::sessions,
                     visit, [&](const auto& last) { next.set_after(last.id()); });
}

Status each_consumer(RequestSender& session, v1::ListConsumers filter,
                     const Visit<v1::ConsumerDescription>& visit) {
  v1::Request request;
  v1::ListConsumers& next = *request.mutable_list_consumers() = std::move(filter);
  next.set_all_routers(true);
  return visit_pages(session, request, &v1::Reply::list_consumers_ok,
                     &v1::ListConsumersOk::consumers, visit,
                     [&](const auto& last) { next.set_after(last.id()); });
}

Status each_queue(RequestSender& session, v1::ListQueues filter,
                  const Visit<v1::QueueDescription>& visit) {
  v1::Request request;
  v1::ListQueues& next = *request.mutable_list_queues() = std::move(filter);
  return visit_pages(session, request, &v1::Reply::list_queues_ok, &v1::ListQueuesOk::queues, visit,
                     [&](const auto& last) {
                       next.set_after(last.name());
                       auto& names = *next.mutable_names();
                       const auto listed = std::find(names.begin(), names.end(), last.name());
                       if (listed != names.end()) names.erase(names.begin(), listed + 1);
                     });
}

Status each_exchange(RequestSender& session, const OnlyName& name,
                     const Visit<v1::ExchangeDescription>& visit) {
  v1::Request request;
  v1::ListExchanges& next = *request.mutable_list_exchanges();
  if (name) next.set_name(*name);
  return visit_pages(session, request, &v1::Reply::list_exchanges_ok,
                     &v1::ListExchangesOk::exchanges, visit,
                     [&](const auto& last) { next.set_after(last.name()); });
}

Status each_exchange_rate(RequestSender& session, const OnlyName& name,
                          const Visit<v1::ExchangeRates>& visit) {
  v1::Request request;
  v1::ListExchangeRates& wanted = *request.mutable_list_exchange_rates();
  if (name) wanted.set_name(*name);
  SEGUE_ASSIGN_OR_RETURN(reply, session.request(request));
  for (const v1::ExchangeRates& rates : reply.list_exchange_rates_ok().exchanges())
    SEGUE_RETURN_IF_ERROR(visit(rates));
  return {};
}

Status each_binding(RequestSender& session, v1::ListBindings filter,
                    const Visit<v1::BindingDescription>& visit) {
  v1::Request request;
  v1::ListBindings& next = *request.mutable_list_bindings() = std::move(filter);
  return visit_pages(session, request, &v1::Reply::list_bindings_ok, &v1::ListBindingsOk::bindings,
                     visit, [&](const auto& last) { next.set_after_number(last.number()); });
}

Status each_policy(RequestSender& session, bool is_operator, const OnlyName& name,
                   const Visit<v1::PolicyDefinition>& visit) {
  v1::Request request;
  v1::ListPolicies& next = *request.mutable_list_policies();
  next.set_is_operator(is_operator);
  if (name) next.set_name(*name);
  return visit_pages(session, request, &v1::Reply::list_policies_ok, &v1::ListPoliciesOk::policies,
                     visit, [&](const auto& last) { next.set_after(last.name()); });
}

std::string short_connection_id(const std::string& router, std::uint64_t session) {
  if (router.empty()) return std::to_string(session);
  return router + "/" + std::to_string(session % (std::uint64_t{1} << kSessionNumberBits));
}

Result<std::uint64_t> find_session(RequestSender& session, const std::string& id,
                                   std::uint64_t number) {
  if (number >> kSessionNumberBits != 0) return number;
  std::uint64_t found = 0;
  SEGUE_RETURN_IF_ERROR(each_session(session, {}, [&](const v1::SessionDescription& one) {
    if (short_connection_id(one.router(), one.id()) == id) found = one.id();
    return Status();
  }));
  return found;
}

std::string client_text(const v1::SessionDescription& session) {
  const std::string origin =
      (session.user().empty() ? "" : session.user() + " at ") + session.address();
  return printable(session.client_name().empty() ? origin
                                                 : session.client_name() + " (" + origin + ")");
}

v1::ListQueues queue_definitions(const OnlyName& name) {
  v1::ListQueues filter;
  filter.set_names_only(true);
  if (name) filter.add_names(*name);
  return filter;
}

}  // namespace segue
