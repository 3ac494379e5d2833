#include "router/requests/list_requests.h"

#include <algorithm>
#include <memory>
#include <string>
#include <utility>
#include <vector>

namespace segue::router {

namespace {

constexpr std::size_t kMaxPage = 1000;
// A page ends once it exceeds this size, even if the client asked for more entries.
constexpr std::size_t kMaxPageBytes = 4 << 20;
constexpr std::size_t kMaxConcurrentPages = 4;

std::size_t page_limit(std::uint32_t requested) {
  return requested == 0 ? kMaxPage : std::min<std::size_t>(requested, kMaxPage);
}

}  // namespace

void ListRequests::queues(const RequestContext& context, const v1::ListQueues& request) {
  const CatalogState& state = lookup_.catalog().state();
  const std::size_t limit = page_limit(request.limit());
  const auto found = state.list_queues(context.vhost(), request.after(), limit + 1);
  auto page = std::make_shared<PendingPage>(PendingPage{context, {}, 0});
  std::size_t bytes = 0;
  for (const v1::QueueDefinition* queue : found) {
    if (static_cast<std::size_t>(page->list.queues_size()) == limit || bytes > kMaxPageBytes) {
      page->list.set_more(true);
      break;
    }
    v1::QueueDescription& description = *page->list.add_queues();
    description = lookup_.describe(*queue);
    bytes += description.ByteSizeLong();
  }
  if (request.names_only() || page->list.queues().empty()) {
    v1::Reply reply;
    *reply.mutable_list_queues_ok() = std::move(page->list);
    return context.reply(std::move(reply));
  }
  if (running_ < kMaxConcurrentPages) {
    fetch_counts(page);
  } else {
    waiting_.push_back(page);
  }
}

void ListRequests::fetch_counts(const std::shared_ptr<PendingPage>& page) {
  ++running_;
  // The extra 1 keeps `pending` above zero until the finish_one() after the loop. Otherwise a
  // synchronous callback could send the page while the loop is still reading it.
  page->pending = static_cast<std::size_t>(page->list.queues_size()) + 1;
  for (int i = 0; i < page->list.queues_size(); ++i) {
    const QueueId id(page->list.queues(i).id());
    const v1::QueueDefinition* queue = lookup_.catalog().state().find_queue(id);
    if (queue == nullptr) {  // deleted while the list request was pending
      finish_one(page);
      continue;
    }
    v1::QueueRequest query;
    query.set_queue_id(id.value);
    query.mutable_status();
    nodes_.send(lookup_.node(*queue), lookup_.node_id(*queue), std::move(query),
                lookup_.catalog().required_index_for(id), {},
                [this, page, i](v1::QueueReply& node_reply, const SharedBytes&) {
                  if (!node_reply.has_error()) {
                    QueueLookup::add_counts(node_reply.queue(), *page->list.mutable_queues(i));
                  }
                  finish_one(page);
                });
  }
  finish_one(page);
}

void ListRequests::finish_one(const std::shared_ptr<PendingPage>& page) {
  if (--page->pending > 0) return;
  --running_;
  v1::Reply reply;
  *reply.mutable_list_queues_ok() = std::move(page->list);
  page->context.reply(std::move(reply));
  if (running_ < kMaxConcurrentPages && !waiting_.empty()) {
    const std::shared_ptr<PendingPage> next = waiting_.front();
    waiting_.pop_front();
    fetch_counts(next);
  }
}

void ListRequests::exchanges(const RequestContext& context, const v1::ListExchanges& request) {
  const CatalogState& state = lookup_.catalog().state();
  const std::size_t limit = page_limit(request.limit());
  v1::Reply reply;
  v1::ListExchangesOk& list = *reply.mutable_list_exchanges_ok();
  for (const auto* exchange : state.list_exchanges(context.vhost(), request.after(), limit + 1)) {
    if (static_cast<std::size_t>(list.exchanges_size()) == limit) {
      list.set_more(true);
      break;
    }
    v1::ExchangeDescription& description = *list.add_exchanges();
    description.set_name(exchange->name());
    description.set_type(exchange->type());
    description.set_durable(exchange->durable());
    description.set_auto_delete(exchange->auto_delete());
    description.set_internal(exchange->internal());
    description.set_bindings(state.bindings_from(exchange->vhost(), exchange->name()).size());
    *description.mutable_arguments() = exchange->arguments();
  }
  context.reply(std::move(reply));
}

void ListRequests::bindings(const RequestContext& context, const v1::ListBindings& request) {
  const CatalogState& state = lookup_.catalog().state();
  const std::size_t limit = page_limit(request.limit());
  v1::Reply reply;
  v1::ListBindingsOk& list = *reply.mutable_list_bindings_ok();
  std::size_t bytes = 0;
  const auto add = [&](const v1::BindingDefinition& binding) {
    if (binding.vhost() != context.vhost()) return true;
    if (!request.exchange().empty() && binding.exchange() != request.exchange()) return true;
    if (!request.queue().empty() && binding.queue() != request.queue()) return true;
    if (!request.to_exchange().empty() && binding.to_exchange() != request.to_exchange()) {
      return true;
    }
    if (static_cast<std::size_t>(list.bindings_size()) == limit || bytes > kMaxPageBytes) {
      list.set_more(true);
      return false;
    }
    v1::BindingDescription& description = *list.add_bindings();
    description.set_exchange(binding.exchange());
    description.set_queue(binding.queue());
    description.set_to_exchange(binding.to_exchange());
    description.set_routing_key(binding.routing_key());
    description.set_number(binding.number());
    *description.mutable_arguments() = binding.arguments();
    bytes += description.ByteSizeLong();
    return true;
  };
  if (!request.exchange().empty() || !request.queue().empty() || !request.to_exchange().empty()) {
    const auto numbers = !request.queue().empty()
                             ? state.bindings_to(context.vhost(), request.queue())
                         : !request.to_exchange().empty()
                             ? state.bindings_to_exchange(context.vhost(), request.to_exchange())
                             : state.bindings_from(context.vhost(), request.exchange());
    for (const std::uint64_t number : numbers) {
      if (number > request.after_number() && !add(*state.find_binding(number))) break;
    }
    return context.reply(std::move(reply));
  }
  std::uint64_t after = request.after_number();
  for (bool more = true; more;) {
    const auto found = state.list_bindings(after, kMaxPage);
    for (const v1::BindingDefinition* binding : found) {
      after = binding->number();
      if (!(more = add(*binding))) break;
    }
    more = more && found.size() == kMaxPage;
  }
  context.reply(std::move(reply));
}

void ListRequests::policies(const RequestContext& context, const v1::ListPolicies& request) {
  const std::size_t limit = page_limit(request.limit());
  v1::Reply reply;
  v1::ListPoliciesOk& list = *reply.mutable_list_policies_ok();
  std::size_t bytes = 0;
  for (const auto* policy :
       lookup_.catalog().state().policies().list(context.vhost(), request.after(), limit + 1)) {
    if (static_cast<std::size_t>(list.policies_size()) == limit || bytes > kMaxPageBytes) {
      list.set_more(true);
      break;
    }
    *list.add_policies() = *policy;
    bytes += policy->ByteSizeLong();
  }
  context.reply(std::move(reply));
}

void ListRequests::vhosts(const RequestContext& context, const v1::ListVhosts& request) {
  const CatalogState& state = lookup_.catalog().state();
  const std::size_t limit = page_limit(request.limit());
  auto list = std::make_shared<v1::ListVhostsOk>();
  std::vector<std::string> names;
  for (const v1::VhostDefinition* vhost : state.list_vhosts(request.after(), limit + 1)) {
    if (names.size() == limit) {
      list->set_more(true);
      break;
    }
    v1::VhostDescription& description = *list->add_vhosts();
    *description.mutable_definition() = *vhost;
    description.set_queues(state.queue_count(vhost->name()));
    description.set_sessions(sessions_.size(vhost->name()));
    names.push_back(vhost->name());
  }
  usage_.measure(names, [list, context](const std::vector<std::uint64_t>& bytes) {
    v1::Reply reply;
    *reply.mutable_list_vhosts_ok() = std::move(*list);
    for (std::size_t i = 0; i < bytes.size(); ++i) {
      reply.mutable_list_vhosts_ok()->mutable_vhosts(static_cast<int>(i))->set_bytes(bytes[i]);
    }
    context.reply(std::move(reply));
  });
}

void ListRequests::users(const RequestContext& context, const v1::ListUsers& request) {
  const Users& users = lookup_.catalog().state().users();
  const std::size_t limit = page_limit(request.limit());
  v1::Reply reply;
  v1::ListUsersOk& list = *reply.mutable_list_users_ok();
  std::size_t bytes = 0;
  for (const v1::UserDefinition* user : users.list(request.after(), limit + 1)) {
    if (static_cast<std::size_t>(list.users_size()) == limit || bytes > kMaxPageBytes) {
      list.set_more(true);
      break;
    }
    v1::UserDescription& description = *list.add_users();
    *description.mutable_definition() = *user;
    for (const v1::PermissionDefinition* permission : users.permissions_of(user->name())) {
      *description.add_permissions() = *permission;
    }
    bytes += description.ByteSizeLong();
  }
  context.reply(std::move(reply));
}

}  // namespace segue::router
