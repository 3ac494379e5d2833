#include "segue/admin.h"

#include <future>
#include <memory>
#include <utility>

#include "client/admin_calls.h"
#include "client/connection_core.h"
#include "client/operator_calls.h"
#include "client/wire/convert.h"
#include "common/messages/message_batch.h"
#include "common/proto_helpers/message_state.h"

namespace segue::client {

namespace {

DeclaredQueue declared(const v1::Reply& reply) {
  const v1::QueueDeclareOk& wire = reply.queue_declare_ok();
  return {wire.name(), wire.ready(),   wire.consumers(), wire.shard(),
          wire.node(), wire.created(), wire.updated()};
}

/// Runs `list` with a RequestSender and a visitor, and returns the objects that it visits.
template <typename Item, typename List>
Result<std::vector<Item>> collect_all(Admin& admin, List list) {
  std::vector<Item> all;
  const auto add = [&](const auto& wire) {
    all.push_back(from_wire(wire));
    return segue::Status();
  };
  const Status listed =
      run_listing(admin, [&](RequestSender& sender) { return list(sender, add); });
  if (!listed) return listed.error();
  return all;
}

}  // namespace

void Admin::set_timeout(std::chrono::milliseconds timeout) {
  core_.set_admin_timeout(timeout);
}

// ---- queues

std::future<Result<DeclaredQueue>> Admin::declare_queue_async(const std::string& name,
                                                              const QueueOptions& options) {
  if (Status valid = check_table(options.arguments); !valid)
    return failed_future<DeclaredQueue>(valid.error());
  v1::Request request;
  v1::QueueDeclare* declare = request.mutable_queue_declare();
  declare->set_name(name);
  declare->set_durable(options.durable);
  declare->set_exclusive(options.exclusive);
  declare->set_auto_delete(options.auto_delete);
  declare->set_update(options.update);
  to_wire(options.arguments, declare->mutable_arguments());
  return send_request<DeclaredQueue>(core_, std::move(request), declared);
}

Result<DeclaredQueue> Admin::declare_queue(const std::string& name, const QueueOptions& options) {
  return wait<DeclaredQueue>([&] { return declare_queue_async(name, options); });
}

Status Admin::pause_queue(const std::string& name, bool paused) {
  v1::Request request;
  request.mutable_queue_declare()->set_name(name);
  request.mutable_queue_declare()->set_paused(paused);
  const auto queue = fetch<DeclaredQueue>(*this, std::move(request), declared);
  return queue ? Status() : Status(queue.error());
}

Result<DeclaredQueue> Admin::find_queue(const std::string& name) {
  v1::Request request;
  request.mutable_queue_declare()->set_name(name);
  request.mutable_queue_declare()->set_passive(true);
  return fetch<DeclaredQueue>(*this, std::move(request), declared);
}

std::future<Result<std::optional<std::uint64_t>>> Admin::delete_queue_async(
    const std::string& name, const DeleteQueueOptions& options) {
  v1::Request request;
  request.mutable_queue_delete()->set_name(name);
  request.mutable_queue_delete()->set_if_unused(options.if_unused);
  request.mutable_queue_delete()->set_if_empty(options.if_empty);
  return send_request<std::optional<std::uint64_t>>(
      core_, std::move(request), [](const v1::Reply& reply) {
        const v1::QueueDeleteOk& deleted = reply.queue_delete_ok();
        return deleted.messages_unknown() ? std::nullopt : std::optional(deleted.messages());
      });
}

Result<std::optional<std::uint64_t>> Admin::delete_queue(const std::string& name,
                                                         const DeleteQueueOptions& options) {
  return wait<std::optional<std::uint64_t>>([&] { return delete_queue_async(name, options); });
}

Result<std::uint64_t> Admin::purge_queue(const std::string& name) {
  v1::Request request;
  request.mutable_queue_purge()->set_name(name);
  return fetch<std::uint64_t>(*this, std::move(request), [](const v1::Reply& reply) {
    return reply.queue_purge_ok().messages();
  });
}

Result<CancelledJobs> Admin::cancel_job(const std::string& queue, const std::string& message_id) {
  if (message_id.empty()) {
    return Error{ErrorCode::kInvalidArgument, "message_id",
                 "message_id is empty: specify the id with which the job was published"};
  }
  v1::Request request;
  v1::CancelJob& cancel = *request.mutable_cancel_job();
  cancel.set_queue(queue);
  cancel.set_message_id(message_id);
  CancelledJobs cancelled;
  do {
    const Result<v1::CancelJobOk> page = fetch<v1::CancelJobOk>(
        *this, request, [](const v1::Reply& reply) { return reply.cancel_job_ok(); });
    if (!page) return page.error();
    cancelled.delayed += page->delayed();
    cancelled.ready += page->ready();
    cancelled.in_backoff += page->in_backoff();
    cancelled.running += page->running();
    cancel.set_cursor(page->cursor());
  } while (!cancel.cursor().empty());
  return cancelled;
}

std::future<Result<QueueDescription>> Admin::queue_status_async(const std::string& name) {
  v1::Request request;
  request.mutable_queue_status()->set_name(name);
  return send_request<QueueDescription>(core_, std::move(request), [](const v1::Reply& reply) {
    return from_wire(reply.queue_status_ok().queue());
  });
}

Result<QueueDescription> Admin::queue_status(const std::string& name) {
  return wait<QueueDescription>([&] { return queue_status_async(name); });
}

// ---- exchanges and bindings

std::future<Status> Admin::declare_exchange_async(const std::string& name,
                                                  const ExchangeOptions& options) {
  if (Status valid = check_table(options.arguments); !valid)
    return failed_future<void>(valid.error());
  v1::Request request;
  v1::ExchangeDeclare* declare = request.mutable_exchange_declare();
  declare->set_name(name);
  declare->set_type(options.type);
  declare->set_durable(options.durable);
  declare->set_auto_delete(options.auto_delete);
  declare->set_internal(options.internal);
  to_wire(options.arguments, declare->mutable_arguments());
  return send_request(core_, std::move(request));
}

Status Admin::declare_exchange(const std::string& name, const ExchangeOptions& options) {
  return wait<void>([&] { return declare_exchange_async(name, options); });
}

Status Admin::find_exchange(const std::string& name) {
  v1::Request request;
  request.mutable_exchange_declare()->set_name(name);
  request.mutable_exchange_declare()->set_passive(true);
  return fetch(*this, std::move(request));
}

Status Admin::delete_exchange(const std::string& name, bool if_unused) {
  v1::Request request;
  request.mutable_exchange_delete()->set_name(name);
  request.mutable_exchange_delete()->set_if_unused(if_unused);
  return fetch(*this, std::move(request));
}

std::future<Status> Admin::bind_async(const Binding& binding) {
  if (Status valid = check_table(binding.arguments); !valid)
    return failed_future<void>(valid.error());
  v1::Request request;
  v1::Bind* bind = request.mutable_bind();
  bind->set_exchange(binding.exchange);
  bind->set_queue(binding.queue);
  bind->set_to_exchange(binding.to_exchange);
  bind->set_routing_key(binding.routing_key);
  to_wire(binding.arguments, bind->mutable_arguments());
  return send_request(core_, std::move(request));
}

Status Admin::bind(const Binding& binding) {
  return wait<void>([&] { return bind_async(binding); });
}

Status Admin::unbind(const Binding& binding) {
  if (Status valid = check_table(binding.arguments); !valid) return valid.error();
  v1::Request request;
  v1::Unbind* unbind = request.mutable_unbind();
  unbind->set_exchange(binding.exchange);
  unbind->set_queue(binding.queue);
  unbind->set_to_exchange(binding.to_exchange);
  unbind->set_routing_key(binding.routing_key);
  to_wire(binding.arguments, unbind->mutable_arguments());
  return fetch(*this, std::move(request));
}

// ---- lists

Result<Admin::QueuePage> Admin::list_queues(const ListOptions& options) {
  v1::Request request;
  v1::ListQueues* list = request.mutable_list_queues();
  list->set_after(options.after);
  list->set_limit(options.limit);
  list->set_names_only(options.names_only);
  return fetch<QueuePage>(*this, std::move(request), [](const v1::Reply& reply) {
    QueuePage page;
    for (const auto& queue : reply.list_queues_ok().queues()) {
      page.queues.push_back(from_wire(queue));
    }
    page.more = reply.list_queues_ok().more();
    return page;
  });
}

Result<std::vector<QueueDescription>> Admin::list_all_queues(bool names_only) {
  v1::ListQueues filter;
  filter.set_names_only(names_only);
  return collect_all<QueueDescription>(*this, [&](RequestSender& sender, const auto& add) {
    return each_queue(sender, filter, add);
  });
}

Result<std::vector<ExchangeDescription>> Admin::list_all_exchanges() {
  return collect_all<ExchangeDescription>(*this, [&](RequestSender& sender, const auto& add) {
    return each_exchange(sender, {}, add);
  });
}

Result<std::vector<BindingDescription>> Admin::list_all_bindings(const std::string& exchange,
                                                                 const std::string& queue) {
  v1::ListBindings filter;
  filter.set_exchange(exchange);
  filter.set_queue(queue);
  return collect_all<BindingDescription>(*this, [&](RequestSender& sender, const auto& add) {
    return each_binding(sender, filter, add);
  });
}

// ---- browsing

namespace {

Result<Admin::BrowsePage> page_of(const v1::BrowseOk& wire, const SharedBytes& bodies) {
  Admin::BrowsePage page;
  page.through = wire.through();
  page.through_key = wire.through_key();
  page.more = wire.more();
  page.corrupt = wire.corrupt();
  if (!wire.has_batch()) return page;
  const auto batch =
      MessageBatch::parse(SharedBytes::from(wire.batch().SerializeAsString()), bodies);
  if (!batch.is_ok()) return from_status(batch.status());
  const MessageBatch& messages = **batch;
  page.messages.reserve(messages.count());
  for (std::uint32_t i = 0; i < messages.count(); ++i) {
    const auto header = static_cast<int>(messages.header_number(i));
    // Defensive check: parse() has already validated the header indexes.
    if (header >= wire.batch().headers_size()) break;
    page.messages.push_back(
        {from_wire(wire.batch().headers(header)), std::string(messages.body(i))});
  }
  for (const v1::Range& range : wire.positions()) {
    for (std::uint64_t position = range.first();
         position <= range.last() && page.positions.size() < page.messages.size(); ++position) {
      page.positions.push_back(position);
    }
  }
  page.due_ms.assign(wire.due_ms().begin(), wire.due_ms().end());
  if (wire.states_size() == wire.batch().sizes_size() &&
      wire.delivery_counts_size() == wire.states_size()) {
    for (int i = 0; i < wire.states_size(); ++i) page.states.push_back(state_name(wire.states(i)));
    page.delivery_counts.assign(wire.delivery_counts().begin(), wire.delivery_counts().end());
  }
  if (page.positions.size() != page.messages.size() ||
      (!page.due_ms.empty() && page.due_ms.size() != page.messages.size())) {
    return Error{ErrorCode::kInternalError,
                 {},
                 "the browse reply lacks a position or due time for some messages"};
  }
  return page;
}

v1::Request browse_request(const std::string& queue, std::uint64_t after, std::uint64_t max_bytes,
                           bool delayed) {
  v1::Request request;
  request.mutable_browse()->set_queue(queue);
  request.mutable_browse()->set_after(after);
  request.mutable_browse()->set_max_bytes(max_bytes);
  request.mutable_browse()->set_delayed(delayed);
  return request;
}

Result<Admin::BrowsePage> browse_page(ConnectionCore& core, v1::Request request) {
  return wait<Admin::BrowsePage>([&] {
    auto promise = std::make_shared<std::promise<Result<Admin::BrowsePage>>>();
    core.request(std::move(request), core.admin_timeout(),
                 [promise](const Result<v1::Reply>& reply, const SharedBytes& bodies) {
                   promise->set_value(reply ? page_of(reply->browse_ok(), bodies)
                                            : Result<Admin::BrowsePage>(reply.error()));
                 });
    return promise->get_future();
  });
}

}  // namespace

Result<Admin::BrowsePage> Admin::browse(const std::string& queue, std::uint64_t after,
                                        std::uint64_t max_bytes) {
  return browse_page(core_, browse_request(queue, after, max_bytes, false));
}

Result<Admin::BrowsePage> Admin::browse_delayed(const std::string& queue, std::uint64_t after,
                                                std::uint64_t max_bytes) {
  return browse_page(core_, browse_request(queue, after, max_bytes, true));
}

Result<Admin::BrowsePage> Admin::browse_keys(const std::string& queue, const std::string& pattern,
                                             const std::string& after_key,
                                             std::uint64_t max_bytes) {
  v1::Request request = browse_request(queue, 0, max_bytes, false);
  request.mutable_browse()->set_key_pattern(pattern);
  request.mutable_browse()->set_after_key(after_key);
  return browse_page(core_, std::move(request));
}

Result<std::uint64_t> Admin::cancel_delayed(const std::string& queue,
                                            const std::vector<PositionRange>& positions) {
  v1::Request request;
  request.mutable_cancel_delayed()->set_queue(queue);
  for (const PositionRange& range : positions) {
    v1::Range& to = *request.mutable_cancel_delayed()->add_positions();
    to.set_first(range.first);
    to.set_last(range.last);
  }
  return fetch<std::uint64_t>(*this, std::move(request), [](const v1::Reply& reply) {
    return reply.cancel_delayed_ok().cancelled();
  });
}

}  // namespace segue::client
