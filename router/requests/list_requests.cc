#include "router/requests/list_requests.h"

#include <algorithm>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/catalog/catalog_memory.h"
#include "router/base/errors.h"

namespace segue::router {

namespace {

constexpr std::size_t kMaxPage = 1000;
// A page ends once it exceeds this size, even if the client asked for more entries.
constexpr std::size_t kMaxPageBytes = 4 << 20;
constexpr std::size_t kMaxConcurrentPages = 4;

// The number of objects examined in one step. The extra one shows whether a full page is the last.
constexpr std::size_t kSearchStep = kMaxPage + 1;
constexpr int kSearchStepsPerTick = 16;
// A step also ends once its permission checks have taken this much work, about 3 ms.
constexpr std::uint64_t kSearchStepWork = 300'000;
constexpr std::uint64_t kSearchTickWork = 5 * kSearchStepWork;

/// Calls `add`, which returns the entry's size, for the objects that are `shown` until the page is
/// full. Returns true if more objects may follow. If `shown` becomes too expensive, removes the
/// unexamined objects from `found`.
template <typename Object, typename Shown, typename Add>
bool fill_page(const RoutingBudget& budget, std::vector<const Object*>& found, std::uint32_t limit,
               Shown shown, Add add) {
  std::size_t room = limit == 0 ? kMaxPage : std::min<std::size_t>(limit, kMaxPage);
  std::size_t bytes = 0;
  const std::uint64_t work_limit = budget.spent() + kSearchStepWork;
  for (std::size_t i = 0; i < found.size(); ++i) {
    if (budget.spent() > work_limit) {
      found.resize(i);
      return true;
    }
    const Object* object = found[i];
    if (!shown(*object)) continue;
    if (room == 0 || bytes > kMaxPageBytes) return true;
    bytes += add(*object);
    --room;
  }
  return found.size() == kSearchStep;
}

/// Returns the size with which a queue, exchange or binding counts towards kMaxPageBytes. Parsed
/// values take far more memory than their serialized size.
template <typename Description>
std::size_t listed_bytes(const Description& description) {
  constexpr std::size_t kParsedValueBytes = 64;
  return description.ByteSizeLong() + cost_of(&description).values * kParsedValueBytes;
}

/// Returns the result of looking up one name, in the form of a search result.
template <typename Object>
std::vector<const Object*> listed(const Object* object) {
  return object == nullptr ? std::vector<const Object*>() : std::vector{object};
}

/// Returns the next queues that may match the request.
std::vector<const v1::QueueDefinition*> candidate_queues(const CatalogState& state,
                                                         const std::string& vhost,
                                                         const v1::ListQueues& request,
                                                         const std::string& position) {
  if (request.names().empty()) return state.list_queues(vhost, position, kSearchStep);
  std::vector<const v1::QueueDefinition*> found;
  for (int i = 0; i < std::min<int>(request.names_size(), kMaxPage); ++i) {
    if (const auto* queue = state.find_queue(vhost, request.names(i))) found.push_back(queue);
  }
  return found;
}

/// Returns the next bindings that may match the request's filters.
std::vector<const v1::BindingDefinition*> candidate_bindings(const CatalogState& state,
                                                             const std::string& vhost,
                                                             const v1::ListBindings& request) {
  const std::set<std::uint64_t>& numbers =
      !request.queue().empty()         ? state.bindings_to(vhost, request.queue())
      : !request.to_exchange().empty() ? state.bindings_to_exchange(vhost, request.to_exchange())
      : !request.exchange().empty()    ? state.bindings_from(vhost, request.exchange())
                                       : state.objects_in(vhost).bindings;
  std::vector<const v1::BindingDefinition*> found;
  for (auto number = numbers.upper_bound(request.after_number());
       number != numbers.end() && found.size() < kSearchStep; ++number) {
    found.push_back(state.find_binding(*number));
  }
  return found;
}

}  // namespace

Visibility ListRequests::visibility(const RequestContext& context) const {
  return {lookup_.catalog().state(), sessions_.find(context.session())->principal(),
          context.vhost(), &budget_};
}

bool ListRequests::shows_queue(const RequestContext& context, const std::string& name) const {
  if (visibility(context).queue(name)) return true;
  if (!name.starts_with(kGeneratedNamePrefix)) return false;
  // A generated name is no secret to the session that owns the queue.
  const auto queue = lookup_.usable(context, name);
  return queue.is_ok() && queue.value()->exclusive();
}

void ListRequests::run_next(Backlog& backlog) {
  auto next = backlog.steps.upper_bound(backlog.last_served);
  if (next == backlog.steps.end()) next = backlog.steps.begin();
  backlog.last_served = next->first;
  const auto step = backlog.steps.extract(next);
  if (sessions_.contains(step.key())) step.mapped()();
}

void ListRequests::on_tick() {
  const auto abandoned = [&](const auto& step) { return !sessions_.contains(step.first); };
  std::erase_if(searches_.steps, abandoned);
  std::erase_if(waiting_.steps, abandoned);
  const std::uint64_t work_limit = budget_.spent() + kSearchTickWork;
  for (int i = 0; i < kSearchStepsPerTick && !searches_.steps.empty(); ++i) {
    if (budget_.spent() <= work_limit) run_next(searches_);
  }
}

void ListRequests::end_iteration() {
  for (std::size_t i = running_; i < kMaxConcurrentPages && !waiting_.steps.empty(); ++i) {
    run_next(waiting_);
  }
}

void ListRequests::queues(const RequestContext& context, const v1::ListQueues& request) {
  // The point at which a step ends reveals how many hidden queues follow its start. A step never
  // starts at a guessed generated name, or a client could find a reply queue's name by bisection.
  const bool guessed =
      request.after().starts_with(kGeneratedNamePrefix) &&
      lookup_.catalog().state().find_queue(context.vhost(), request.after()) == nullptr;
  search_queues(context, request, guessed ? std::string(kGeneratedNamePrefix) : request.after());
}

void ListRequests::search_queues(const RequestContext& context, const v1::ListQueues& request,
                                 const std::string& position) {
  if (!request.names_only() && running_ == kMaxConcurrentPages) {
    waiting_.steps.emplace(context.session(), [this, context, request, position] {
      search_queues(context, request, position);
    });
    return;
  }
  const CatalogState& state = lookup_.catalog().state();
  auto found = candidate_queues(state, context.vhost(), request, position);
  auto page = std::make_shared<PendingPage>(PendingPage{context, {}, 0});
  const auto shown = [&](const v1::QueueDefinition& queue) {
    return (!request.names().empty() || queue.name() > request.after()) &&
           shows_queue(context, queue.name());
  };
  page->list.set_more(fill_page(budget_, found, request.limit(), shown, [&](const auto& queue) {
    return listed_bytes(*page->list.add_queues() = lookup_.describe(queue));
  }));
  if (page->list.more() && page->list.queues().empty()) {
    v1::ListQueues rest = request;
    auto& names = *rest.mutable_names();
    const auto examined = std::find(names.begin(), names.end(), found.back()->name());
    if (examined != names.end()) names.erase(names.begin(), examined + 1);
    searches_.steps.emplace(context.session(), [this, context, rest, last = found.back()->name()] {
      search_queues(context, rest, last);
    });
    return;
  }
  if (request.names_only() || page->list.queues().empty()) {
    v1::Reply reply;
    *reply.mutable_list_queues_ok() = std::move(page->list);
    return context.reply(std::move(reply));
  }
  fetch_counts(page);
}

void ListRequests::fetch_counts(const std::shared_ptr<PendingPage>& page) {
  ++running_;
  // The extra 1 keeps `pending` above zero until the finish_one() after the loop. Otherwise a
  // synchronous callback could send the page while the loop is still reading it.
  page->pending = static_cast<std::size_t>(page->list.queues_size()) + 1;
  for (int i = 0; i < page->list.queues_size(); ++i) {
    const QueueId id(page->list.queues(i).id());
    const v1::QueueDefinition* queue = lookup_.catalog().state().find_queue(id);
    v1::QueueRequest query;
    query.mutable_status();
    nodes_.send(*queue, std::move(query), lookup_.catalog().required_index_for(id), {},
                [this, page, i](v1::QueueReply& node_reply, const SharedBytes&) {
                  if (!node_reply.has_error()) {
                    QueueLookup::add_counts(*node_reply.mutable_queue(),
                                            *page->list.mutable_queues(i));
                  } else if (is_not_found(node_reply.error())) {
                    // The queue has just been deleted. List it as empty rather than as down. It
                    // stays on the page, because the last name of a page is the client's cursor.
                    page->list.mutable_queues(i)->set_available(true);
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
}

void ListRequests::exchanges(const RequestContext& context, const v1::ListExchanges& request) {
  const CatalogState& state = lookup_.catalog().state();
  auto found = request.has_name()
                   ? listed(state.find_exchange(context.vhost(), request.name()))
                   : state.list_exchanges(context.vhost(), request.after(), kSearchStep);
  const auto shown = [visible = visibility(context)](const auto& exchange) {
    return visible.exchange(exchange.name());
  };
  v1::Reply reply;
  v1::ListExchangesOk& list = *reply.mutable_list_exchanges_ok();
  list.set_more(fill_page(budget_, found, request.limit(), shown, [&](const auto& exchange) {
    v1::ExchangeDescription& description = *list.add_exchanges();
    description.set_name(exchange.name());
    description.set_type(exchange.type());
    description.set_durable(exchange.durable());
    description.set_auto_delete(exchange.auto_delete());
    description.set_internal(exchange.internal());
    description.set_bindings(state.bindings_from(exchange.vhost(), exchange.name()).size());
    *description.mutable_arguments() = exchange.arguments();
    return listed_bytes(description);
  }));
  if (!list.more() || !list.exchanges().empty()) return context.reply(std::move(reply));
  v1::ListExchanges rest = request;
  rest.set_after(found.back()->name());
  searches_.steps.emplace(context.session(), [this, context, rest] { exchanges(context, rest); });
}

void ListRequests::bindings(const RequestContext& context, const v1::ListBindings& request) {
  const CatalogState& state = lookup_.catalog().state();
  auto found = candidate_bindings(state, context.vhost(), request);
  const Visibility visible = visibility(context);
  const auto shown = [&](const v1::BindingDefinition& binding) {
    return (request.exchange().empty() || binding.exchange() == request.exchange()) &&
           (request.to_exchange().empty() || binding.to_exchange() == request.to_exchange()) &&
           visible.exchange(binding.exchange()) &&
           (binding.queue().empty() ? visible.exchange(binding.to_exchange())
                                    : shows_queue(context, binding.queue()));
  };
  v1::Reply reply;
  v1::ListBindingsOk& list = *reply.mutable_list_bindings_ok();
  list.set_more(fill_page(budget_, found, request.limit(), shown, [&](const auto& binding) {
    v1::BindingDescription& description = *list.add_bindings();
    description.set_exchange(binding.exchange());
    description.set_queue(binding.queue());
    description.set_to_exchange(binding.to_exchange());
    description.set_routing_key(binding.routing_key());
    description.set_number(binding.number());
    *description.mutable_arguments() = binding.arguments();
    return listed_bytes(description);
  }));
  if (!list.more() || !list.bindings().empty()) return context.reply(std::move(reply));
  v1::ListBindings rest = request;
  rest.set_after_number(found.back()->number());
  searches_.steps.emplace(context.session(), [this, context, rest] { bindings(context, rest); });
}

void ListRequests::policies(const RequestContext& context, const v1::ListPolicies& request) {
  v1::Reply reply;
  v1::ListPoliciesOk& list = *reply.mutable_list_policies_ok();
  if (!visibility(context).policies()) return context.reply(std::move(reply));
  const CatalogState& state = lookup_.catalog().state();
  const Policies& policies = state.policies();
  auto found =
      request.has_name()
          ? listed(policies.find(context.vhost(), request.name(), request.is_operator()))
          : policies.list(context.vhost(), request.after(), kSearchStep, request.is_operator());
  const auto all = [](const auto&) { return true; };
  list.set_more(fill_page(budget_, found, request.limit(), all, [&](const auto& policy) {
    return (*list.add_policies() = policy).ByteSizeLong();
  }));
  context.reply(std::move(reply));
}

void ListRequests::vhosts(const RequestContext& context, const v1::ListVhosts& request) {
  const CatalogState& state = lookup_.catalog().state();
  auto found = request.has_name() ? listed(state.find_vhost(request.name()))
                                  : state.list_vhosts(request.after(), kSearchStep);
  const auto shown = [visible = visibility(context)](const auto& vhost) {
    return visible.vhost(vhost.name());
  };
  auto list = std::make_shared<v1::ListVhostsOk>();
  std::vector<std::string> names;
  list->set_more(fill_page(budget_, found, request.limit(), shown, [&](const auto& vhost) {
    v1::VhostDescription& description = *list->add_vhosts();
    *description.mutable_definition() = vhost;
    const VhostObjects& objects = state.objects_in(vhost.name());
    description.set_queues(objects.queues);
    description.set_exchanges(objects.exchanges);
    description.set_bindings(objects.bindings.size());
    description.set_sessions(sessions_.size(vhost.name()));
    names.push_back(vhost.name());
    return description.ByteSizeLong();
  }));
  if (list->more() && names.empty()) {
    v1::ListVhosts rest = request;
    rest.set_after(found.back()->name());
    searches_.steps.emplace(context.session(), [this, context, rest] { vhosts(context, rest); });
    return;
  }
  if (request.names_only()) names.clear();
  usage_.measure(names, [list, context](const std::vector<VhostUsage::Bytes>& bytes) {
    v1::Reply reply;
    *reply.mutable_list_vhosts_ok() = std::move(*list);
    for (std::size_t i = 0; i < bytes.size(); ++i) {
      auto& vhost = *reply.mutable_list_vhosts_ok()->mutable_vhosts(static_cast<int>(i));
      vhost.set_bytes(bytes[i].bodies);
      vhost.set_stored_bytes(bytes[i].stored);
    }
    context.reply(std::move(reply));
  });
}

void ListRequests::users(const RequestContext& context, const v1::ListUsers& request) {
  const Users& users = lookup_.catalog().state().users();
  auto found = request.has_name() ? listed(users.find(request.name()))
                                  : users.list(request.after(), kSearchStep);
  const auto all = [](const auto&) { return true; };
  v1::Reply reply;
  v1::ListUsersOk& list = *reply.mutable_list_users_ok();
  list.set_more(fill_page(budget_, found, request.limit(), all, [&](const auto& user) {
    v1::UserDescription& description = *list.add_users();
    *description.mutable_definition() = user;
    for (const v1::PermissionDefinition* permission : users.permissions_of(user.name())) {
      *description.add_permissions() = *permission;
    }
    return description.ByteSizeLong();
  }));
  context.reply(std::move(reply));
}

}  // namespace segue::router
