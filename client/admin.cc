#include "segue/admin.h"

#include <algorithm>
#include <future>
#include <iterator>
#include <memory>
#include <utility>

#include "client/admin_calls.h"
#include "client/connection_core.h"
#include "client/wire/convert.h"
#include "common/base/utf8.h"
#include "common/catalog/password.h"
#include "common/catalog/user_tags.h"
#include "common/protocol/message_batch.h"
#include "common/rules/queue_arguments.h"

namespace segue::client {

namespace {

DeclaredQueue declared(const v1::Reply& reply) {
  const v1::QueueDeclareOk& wire = reply.queue_declare_ok();
  return {wire.name(), wire.ready(),   wire.consumers(), wire.shard(),
          wire.node(), wire.created(), wire.updated()};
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
  return wait<DeclaredQueue>(core_, [&] { return declare_queue_async(name, options); });
}

std::future<Result<DeclaredQueue>> Admin::find_queue_async(const std::string& name) {
  v1::Request request;
  request.mutable_queue_declare()->set_name(name);
  request.mutable_queue_declare()->set_passive(true);
  return send_request<DeclaredQueue>(core_, std::move(request), declared);
}

Result<DeclaredQueue> Admin::find_queue(const std::string& name) {
  return wait<DeclaredQueue>(core_, [&] { return find_queue_async(name); });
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
  return wait<std::optional<std::uint64_t>>(core_,
                                            [&] { return delete_queue_async(name, options); });
}

std::future<Result<std::uint64_t>> Admin::purge_queue_async(const std::string& name) {
  v1::Request request;
  request.mutable_queue_purge()->set_name(name);
  return send_request<std::uint64_t>(core_, std::move(request), [](const v1::Reply& reply) {
    return reply.queue_purge_ok().messages();
  });
}

Result<std::uint64_t> Admin::purge_queue(const std::string& name) {
  return wait<std::uint64_t>(core_, [&] { return purge_queue_async(name); });
}

std::future<Result<QueueDescription>> Admin::queue_status_async(const std::string& name) {
  v1::Request request;
  request.mutable_queue_status()->set_name(name);
  return send_request<QueueDescription>(core_, std::move(request), [](const v1::Reply& reply) {
    return from_wire(reply.queue_status_ok().queue());
  });
}

Result<QueueDescription> Admin::queue_status(const std::string& name) {
  return wait<QueueDescription>(core_, [&] { return queue_status_async(name); });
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
  return wait<void>(core_, [&] { return declare_exchange_async(name, options); });
}

std::future<Status> Admin::find_exchange_async(const std::string& name) {
  v1::Request request;
  request.mutable_exchange_declare()->set_name(name);
  request.mutable_exchange_declare()->set_passive(true);
  return send_request(core_, std::move(request));
}

Status Admin::find_exchange(const std::string& name) {
  return wait<void>(core_, [&] { return find_exchange_async(name); });
}

std::future<Status> Admin::delete_exchange_async(const std::string& name, bool if_unused) {
  v1::Request request;
  request.mutable_exchange_delete()->set_name(name);
  request.mutable_exchange_delete()->set_if_unused(if_unused);
  return send_request(core_, std::move(request));
}

Status Admin::delete_exchange(const std::string& name, bool if_unused) {
  return wait<void>(core_, [&] { return delete_exchange_async(name, if_unused); });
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
  return wait<void>(core_, [&] { return bind_async(binding); });
}

std::future<Status> Admin::unbind_async(const Binding& binding) {
  if (Status valid = check_table(binding.arguments); !valid)
    return failed_future<void>(valid.error());
  v1::Request request;
  v1::Unbind* unbind = request.mutable_unbind();
  unbind->set_exchange(binding.exchange);
  unbind->set_queue(binding.queue);
  unbind->set_to_exchange(binding.to_exchange);
  unbind->set_routing_key(binding.routing_key);
  to_wire(binding.arguments, unbind->mutable_arguments());
  return send_request(core_, std::move(request));
}

Status Admin::unbind(const Binding& binding) {
  return wait<void>(core_, [&] { return unbind_async(binding); });
}

// ---- lists

std::future<Result<Admin::QueuePage>> Admin::list_queues_async(const ListOptions& options) {
  v1::Request request;
  v1::ListQueues* list = request.mutable_list_queues();
  list->set_after(options.after);
  list->set_limit(options.limit);
  list->set_names_only(options.names_only);
  return send_request<QueuePage>(core_, std::move(request), [](const v1::Reply& reply) {
    QueuePage page;
    for (const auto& queue : reply.list_queues_ok().queues()) {
      page.queues.push_back(from_wire(queue));
    }
    page.more = reply.list_queues_ok().more();
    return page;
  });
}

Result<Admin::QueuePage> Admin::list_queues(const ListOptions& options) {
  return wait<QueuePage>(core_, [&] { return list_queues_async(options); });
}

Result<std::vector<QueueDescription>> Admin::list_all_queues(bool names_only) {
  return all_pages(*this, &Admin::list_queues, &QueuePage::queues,
                   {.after = {}, .limit = 0, .names_only = names_only});
}

std::future<Result<Admin::ExchangePage>> Admin::list_exchanges_async(const ListOptions& options) {
  v1::Request request;
  request.mutable_list_exchanges()->set_after(options.after);
  request.mutable_list_exchanges()->set_limit(options.limit);
  return send_request<ExchangePage>(core_, std::move(request), [](const v1::Reply& reply) {
    ExchangePage page;
    for (const auto& exchange : reply.list_exchanges_ok().exchanges()) {
      page.exchanges.push_back(from_wire(exchange));
    }
    page.more = reply.list_exchanges_ok().more();
    return page;
  });
}

Result<Admin::ExchangePage> Admin::list_exchanges(const ListOptions& options) {
  return wait<ExchangePage>(core_, [&] { return list_exchanges_async(options); });
}

Result<std::vector<ExchangeDescription>> Admin::list_all_exchanges() {
  return all_pages(*this, &Admin::list_exchanges, &ExchangePage::exchanges);
}

std::future<Result<Admin::BindingPage>> Admin::list_bindings_async(
    const ListBindingsOptions& options) {
  v1::Request request;
  v1::ListBindings* list = request.mutable_list_bindings();
  list->set_exchange(options.exchange);
  list->set_queue(options.queue);
  list->set_to_exchange(options.to_exchange);
  list->set_after_number(options.after_number);
  list->set_limit(options.limit);
  return send_request<BindingPage>(core_, std::move(request), [](const v1::Reply& reply) {
    BindingPage page;
    for (const auto& binding : reply.list_bindings_ok().bindings()) {
      page.bindings.push_back(from_wire(binding));
    }
    page.more = reply.list_bindings_ok().more();
    return page;
  });
}

Result<Admin::BindingPage> Admin::list_bindings(const ListBindingsOptions& options) {
  return wait<BindingPage>(core_, [&] { return list_bindings_async(options); });
}

Result<std::vector<BindingDescription>> Admin::list_all_bindings(const std::string& exchange,
                                                                 const std::string& queue) {
  std::vector<BindingDescription> all;
  ListBindingsOptions options;
  options.exchange = exchange;
  options.queue = queue;
  while (true) {
    Result<BindingPage> page = list_bindings(options);
    if (!page) return page.error();
    std::move(page->bindings.begin(), page->bindings.end(), std::back_inserter(all));
    if (!page->more || page->bindings.empty()) return all;
    options.after_number = all.back().number;
  }
}

// ---- segments and garbage collection

std::future<Result<Admin::SegmentPage>> Admin::list_segments_async(
    const ListSegmentsOptions& options) {
  v1::Request request;
  v1::ListSegments* list = request.mutable_list_segments();
  list->set_queue(options.queue);
  list->set_after(options.after);
  list->set_priority(options.priority);
  list->set_limit(options.limit);
  return send_request<SegmentPage>(core_, std::move(request), [](const v1::Reply& reply) {
    return SegmentPage{from_wire(reply.list_segments_ok()), reply.list_segments_ok().more()};
  });
}

Result<Admin::SegmentPage> Admin::list_segments(const ListSegmentsOptions& options) {
  return wait<SegmentPage>(core_, [&] { return list_segments_async(options); });
}

Result<QueueSegments> Admin::list_all_segments(const std::string& queue) {
  QueueSegments all;
  ListSegmentsOptions options;
  options.queue = queue;
  while (true) {
    Result<SegmentPage> page = list_segments(options);
    if (!page) return page.error();
    std::vector<SegmentDescription> before = std::move(all.segments);
    all = std::move(page->files);
    all.segments.insert(all.segments.begin(), std::make_move_iterator(before.begin()),
                        std::make_move_iterator(before.end()));
    if (!page->more || all.segments.empty()) return all;
    options.after = all.segments.back().first;
    options.priority = all.segments.back().priority;
  }
}

std::future<Result<std::vector<GarbageDescription>>> Admin::collect_garbage_async(
    GarbageAction action, const std::string& queue) {
  v1::Request request;
  v1::CollectGarbage* collect = request.mutable_collect_garbage();
  collect->set_action(to_wire(action));
  collect->set_queue(queue);
  return send_request<std::vector<GarbageDescription>>(
      core_, std::move(request), [](const v1::Reply& reply) {
        std::vector<GarbageDescription> nodes;
        for (const auto& node : reply.collect_garbage_ok().nodes()) {
          nodes.push_back(from_wire(node));
        }
        return nodes;
      });
}

Result<std::vector<GarbageDescription>> Admin::collect_garbage(GarbageAction action,
                                                               const std::string& queue) {
  return wait<std::vector<GarbageDescription>>(
      core_, [&] { return collect_garbage_async(action, queue); });
}

std::future<Result<ClusterDescription>> Admin::cluster_status_async() {
  v1::Request request;
  request.mutable_cluster_status();
  return send_request<ClusterDescription>(core_, std::move(request), [](const v1::Reply& reply) {
    return from_wire(reply.cluster_status_ok());
  });
}

Result<ClusterDescription> Admin::cluster_status() {
  return wait<ClusterDescription>(core_, [&] { return cluster_status_async(); });
}

std::future<Result<ClusterDescription>> Admin::shard_status_async() {
  v1::Request request;
  request.mutable_shard_status();
  return send_request<ClusterDescription>(core_, std::move(request), [](const v1::Reply& reply) {
    return from_wire(reply.cluster_status_ok());
  });
}

Result<ClusterDescription> Admin::shard_status() {
  return wait<ClusterDescription>(core_, [&] { return shard_status_async(); });
}

std::future<Result<std::vector<PlannedMove>>> Admin::change_cluster_async(
    const ClusterChange& change) {
  v1::Request request;
  *request.mutable_change_cluster() = to_wire(change);
  return send_request<std::vector<PlannedMove>>(
      core_, std::move(request),
      [](const v1::Reply& reply) { return from_wire(reply.change_cluster_ok()); });
}

Result<std::vector<PlannedMove>> Admin::change_cluster(const ClusterChange& change) {
  return wait<std::vector<PlannedMove>>(core_, [&] { return change_cluster_async(change); });
}

Status Admin::force_leader(std::uint32_t shard, const std::string& node) {
  v1::Request request;
  request.mutable_override_placement()->set_node(printable(node));
  request.mutable_override_placement()->set_force_leader(shard);
  return wait<void>(core_, [&] { return send_request(core_, std::move(request)); });
}

Status Admin::restore_placement(const std::string& node, const std::vector<std::string>& records) {
  v1::Request request;
  request.mutable_override_placement()->set_node(printable(node));
  for (const std::string& record : records) {
    if (request.mutable_override_placement()->add_restore()->ParseFromString(record)) continue;
    return Error{ErrorCode::kPreconditionFailed, {}, "a record was not returned by shard_status()"};
  }
  return wait<void>(core_, [&] { return send_request(core_, std::move(request)); });
}

namespace {

Result<Admin::BrowsePage> page_of(const v1::BrowseOk& wire, const SharedBytes& bodies) {
  Admin::BrowsePage page;
  page.through = wire.through();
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
  for (const v1::Range& range : wire.places()) {
    for (std::uint64_t position = range.first();
         position <= range.last() && page.places.size() < page.messages.size(); ++position) {
      page.places.push_back(position);
    }
  }
  page.due_ms.assign(wire.due_ms().begin(), wire.due_ms().end());
  if (page.places.size() != page.messages.size() ||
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

std::future<Result<Admin::BrowsePage>> browse_page(ConnectionCore& core, v1::Request request) {
  auto promise = std::make_shared<std::promise<Result<Admin::BrowsePage>>>();
  core.request(std::move(request), true, core.admin_timeout(),
               [promise](const Result<v1::Reply>& reply, const SharedBytes& bodies) {
                 promise->set_value(reply ? page_of(reply->browse_ok(), bodies)
                                          : Result<Admin::BrowsePage>(reply.error()));
               });
  return promise->get_future();
}

}  // namespace

// ---- backups and browsing

std::future<Result<BackupDescription>> Admin::node_backup_async(BackupAction action,
                                                                const std::string& node,
                                                                const std::string& target) {
  v1::Request request;
  request.mutable_node_backup()->set_action(to_wire(action));
  request.mutable_node_backup()->set_node(node);
  request.mutable_node_backup()->set_target(target);
  return send_request<BackupDescription>(core_, std::move(request), [](const v1::Reply& reply) {
    return from_wire(reply.node_backup_ok());
  });
}

Result<BackupDescription> Admin::node_backup(BackupAction action, const std::string& node,
                                             const std::string& target) {
  return wait<BackupDescription>(core_, [&] { return node_backup_async(action, node, target); });
}

std::future<Result<Admin::BrowsePage>> Admin::browse_async(const std::string& queue,
                                                           std::uint64_t after,
                                                           std::uint64_t max_bytes) {
  return browse_page(core_, browse_request(queue, after, max_bytes, false));
}

std::future<Result<Admin::BrowsePage>> Admin::browse_delayed_async(const std::string& queue,
                                                                   std::uint64_t after,
                                                                   std::uint64_t max_bytes) {
  return browse_page(core_, browse_request(queue, after, max_bytes, true));
}

Result<Admin::BrowsePage> Admin::browse_delayed(const std::string& queue, std::uint64_t after,
                                                std::uint64_t max_bytes) {
  return wait<BrowsePage>(core_, [&] { return browse_delayed_async(queue, after, max_bytes); });
}

std::future<Result<std::uint64_t>> Admin::cancel_delayed_async(
    const std::string& queue, const std::vector<PositionRange>& positions) {
  v1::Request request;
  request.mutable_cancel_delayed()->set_queue(queue);
  for (const PositionRange& range : positions) {
    v1::Range& to = *request.mutable_cancel_delayed()->add_places();
    to.set_first(range.first);
    to.set_last(range.last);
  }
  return send_request<std::uint64_t>(core_, std::move(request), [](const v1::Reply& reply) {
    return reply.cancel_delayed_ok().cancelled();
  });
}

Result<std::uint64_t> Admin::cancel_delayed(const std::string& queue,
                                            const std::vector<PositionRange>& positions) {
  return wait<std::uint64_t>(core_, [&] { return cancel_delayed_async(queue, positions); });
}

Result<Admin::BrowsePage> Admin::browse(const std::string& queue, std::uint64_t after,
                                        std::uint64_t max_bytes) {
  return wait<BrowsePage>(core_, [&] { return browse_async(queue, after, max_bytes); });
}

// ---- policies

std::future<Status> Admin::set_policy_async(const PolicyDescription& policy) {
  if (Status valid = check_table(policy.definition); !valid)
    return failed_future<void>(valid.error());
  v1::Request request;
  v1::PolicyDefinition* wire = request.mutable_set_policy();
  wire->set_name(policy.name);
  wire->set_pattern(policy.pattern);
  wire->set_apply_to(policy.apply_to);
  wire->set_priority(policy.priority);
  wire->set_no_inherit(!policy.inherit);
  wire->set_is_operator(policy.is_operator);
  to_wire(policy.definition, wire->mutable_definition());
  return send_request(core_, std::move(request));
}

Status Admin::set_policy(const PolicyDescription& policy) {
  return wait<void>(core_, [&] { return set_policy_async(policy); });
}

std::future<Status> Admin::delete_policy_async(const std::string& name, bool is_operator) {
  v1::Request request;
  request.mutable_delete_policy()->set_name(name);
  request.mutable_delete_policy()->set_is_operator(is_operator);
  return send_request(core_, std::move(request));
}

Status Admin::delete_policy(const std::string& name, bool is_operator) {
  return wait<void>(core_, [&] { return delete_policy_async(name, is_operator); });
}

std::future<Result<Admin::PolicyPage>> Admin::list_policies_async(const ListOptions& options) {
  v1::Request request;
  request.mutable_list_policies()->set_after(options.after);
  request.mutable_list_policies()->set_limit(options.limit);
  request.mutable_list_policies()->set_is_operator(options.operator_policies);
  return send_request<PolicyPage>(core_, std::move(request), [options](const v1::Reply& reply) {
    PolicyPage page;
    for (const auto& policy : reply.list_policies_ok().policies()) {
      // An older router answers a request for operator policies
      // with the ordinary ones.
      if (policy.is_operator() != options.operator_policies) continue;
      page.policies.push_back(from_wire(policy));
    }
    page.more = reply.list_policies_ok().more();
    return page;
  });
}

Result<Admin::PolicyPage> Admin::list_policies(const ListOptions& options) {
  return wait<PolicyPage>(core_, [&] { return list_policies_async(options); });
}

Result<std::vector<PolicyDescription>> Admin::list_all_policies(bool is_operator) {
  return all_pages(*this, &Admin::list_policies, &PolicyPage::policies,
                   {.after = {}, .operator_policies = is_operator});
}

// ---- users and permissions

namespace {

UserDescription describe(const v1::UserDescription& wire) {
  UserDescription user;
  user.name = wire.definition().name();
  user.password_hash = wire.definition().password_hash();
  user.administrator = wire.definition().administrator();
  user.tags = user_tags(wire.definition());
  if (wire.definition().has_max_connections())
    user.max_connections = wire.definition().max_connections();
  if (wire.definition().has_max_channels()) user.max_channels = wire.definition().max_channels();
  for (const v1::PermissionDefinition& permission : wire.permissions()) {
    user.permissions[permission.vhost()] = {permission.configure(), permission.write(),
                                            permission.read()};
  }
  return user;
}

}  // namespace

std::future<Status> Admin::set_user_async(const std::string& name, const UserOptions& options) {
  if (!options.password.empty()) {
    if (const segue::Status valid = check_password(options.password); !valid) {
      return failed_future<void>(
          Error{ErrorCode::kInvalidArgument, "password", "the password " + valid.message()});
    }
  }
  v1::Request request;
  v1::UserChange* user = request.mutable_set_user();
  user->set_name(name);
  user->set_password_hash(options.password.empty() ? options.password_hash
                                                   : hash_password(options.password));
  if (options.administrator) user->set_administrator(*options.administrator);
  if (options.max_connections) user->set_max_connections(*options.max_connections);
  if (options.max_channels) user->set_max_channels(*options.max_channels);
  if (options.tags) {
    if (!std::ranges::all_of(*options.tags, [](const std::string& tag) { return is_utf8(tag); })) {
      return failed_future<void>(
          Error{ErrorCode::kInvalidArgument, "tags", "a tag is not valid UTF-8"});
    }
    user->mutable_tags()->mutable_tags()->Assign(options.tags->begin(), options.tags->end());
  }
  return send_request(core_, std::move(request));
}

Status Admin::set_user(const std::string& name, const UserOptions& options) {
  return wait<void>(core_, [&] { return set_user_async(name, options); });
}

std::future<Status> Admin::delete_user_async(const std::string& name) {
  v1::Request request;
  request.mutable_delete_user()->set_name(name);
  return send_request(core_, std::move(request));
}

Status Admin::delete_user(const std::string& name) {
  return wait<void>(core_, [&] { return delete_user_async(name); });
}

std::future<Status> Admin::set_permission_async(const std::string& user,
                                                const Permission& permission,
                                                const std::string& vhost) {
  v1::Request request;
  v1::PermissionDefinition* wire = request.mutable_set_permission();
  wire->set_vhost(vhost);
  wire->set_user(user);
  wire->set_configure(permission.configure);
  wire->set_write(permission.write);
  wire->set_read(permission.read);
  return send_request(core_, std::move(request));
}

Status Admin::set_permission(const std::string& user, const Permission& permission,
                             const std::string& vhost) {
  return wait<void>(core_, [&] { return set_permission_async(user, permission, vhost); });
}

std::future<Status> Admin::delete_permission_async(const std::string& user,
                                                   const std::string& vhost) {
  v1::Request request;
  request.mutable_delete_permission()->set_vhost(vhost);
  request.mutable_delete_permission()->set_user(user);
  return send_request(core_, std::move(request));
}

Status Admin::delete_permission(const std::string& user, const std::string& vhost) {
  return wait<void>(core_, [&] { return delete_permission_async(user, vhost); });
}

std::future<Result<Admin::UserPage>> Admin::list_users_async(const ListOptions& options) {
  v1::Request request;
  request.mutable_list_users()->set_after(options.after);
  request.mutable_list_users()->set_limit(options.limit);
  return send_request<UserPage>(core_, std::move(request), [](const v1::Reply& reply) {
    UserPage page;
    for (const auto& user : reply.list_users_ok().users()) page.users.push_back(describe(user));
    page.more = reply.list_users_ok().more();
    return page;
  });
}

Result<Admin::UserPage> Admin::list_users(const ListOptions& options) {
  return wait<UserPage>(core_, [&] { return list_users_async(options); });
}

Result<std::vector<UserDescription>> Admin::list_all_users() {
  return all_pages(*this, &Admin::list_users, &UserPage::users);
}

// ---- sessions and consumers

namespace {

SessionDescription describe(const v1::SessionDescription& wire) {
  return {wire.id(),
          wire.client_name(),
          wire.user(),
          wire.vhost(),
          wire.address(),
          wire.protocol(),
          Timestamp(std::chrono::milliseconds(wire.opened_ms())),
          wire.consumers(),
          wire.unconfirmed(),
          wire.published(),
          wire.delivered()};
}

ConsumerDescription describe(const v1::ConsumerDescription& wire) {
  return {wire.id(),        describe(wire.session()),
          wire.queue(),     wire.prefetch_count(),
          wire.no_ack(),    wire.exclusive(),
          wire.priority(),  wire.active(),
          wire.delivered(), wire.unacked()};
}

/// Fetches every page of a list that is paged by id, and concatenates the pages' `items`.
template <typename Page, typename Item, typename List>
Result<std::vector<Item>> all_pages_by_id(std::vector<Item> Page::*items, List list) {
  std::vector<Item> all;
  while (true) {
    Result<Page> page = list(all.empty() ? 0 : all.back().id);
    if (!page) return page.error();
    std::vector<Item>& found = (*page).*items;
    std::move(found.begin(), found.end(), std::back_inserter(all));
    if (!page->more || found.empty()) return all;
  }
}

}  // namespace

std::future<Result<Admin::SessionPage>> Admin::list_sessions_async(std::uint64_t after,
                                                                   std::uint32_t limit) {
  v1::Request request;
  request.mutable_list_sessions()->set_after(after);
  request.mutable_list_sessions()->set_limit(limit);
  return send_request<SessionPage>(core_, std::move(request), [](const v1::Reply& reply) {
    SessionPage page;
    for (const auto& session : reply.list_sessions_ok().sessions()) {
      page.sessions.push_back(describe(session));
    }
    page.more = reply.list_sessions_ok().more();
    return page;
  });
}

Result<Admin::SessionPage> Admin::list_sessions(std::uint64_t after, std::uint32_t limit) {
  return wait<SessionPage>(core_, [&] { return list_sessions_async(after, limit); });
}

Result<std::vector<SessionDescription>> Admin::list_all_sessions() {
  return all_pages_by_id(&SessionPage::sessions,
                         [&](std::uint64_t after) { return list_sessions(after); });
}

std::future<Status> Admin::close_session_async(std::uint64_t id, const std::string& reason) {
  v1::Request request;
  request.mutable_close_session()->set_session(id);
  request.mutable_close_session()->set_reason(reason);
  return send_request(core_, std::move(request));
}

Status Admin::close_session(std::uint64_t id, const std::string& reason) {
  return wait<void>(core_, [&] { return close_session_async(id, reason); });
}

std::future<Result<Admin::ConsumerPage>> Admin::list_consumers_async(const std::string& queue,
                                                                     std::uint64_t after,
                                                                     std::uint32_t limit) {
  v1::Request request;
  v1::ListConsumers* list = request.mutable_list_consumers();
  list->set_queue(queue);
  list->set_after(after);
  list->set_limit(limit);
  return send_request<ConsumerPage>(core_, std::move(request), [](const v1::Reply& reply) {
    ConsumerPage page;
    for (const auto& consumer : reply.list_consumers_ok().consumers()) {
      page.consumers.push_back(describe(consumer));
    }
    page.more = reply.list_consumers_ok().more();
    return page;
  });
}

Result<Admin::ConsumerPage> Admin::list_consumers(const std::string& queue, std::uint64_t after,
                                                  std::uint32_t limit) {
  return wait<ConsumerPage>(core_, [&] { return list_consumers_async(queue, after, limit); });
}

Result<std::vector<ConsumerDescription>> Admin::list_all_consumers(const std::string& queue) {
  return all_pages_by_id(&ConsumerPage::consumers,
                         [&](std::uint64_t after) { return list_consumers(queue, after); });
}

// ---- virtual hosts

namespace {

VhostDescription describe(const v1::VhostDescription& wire) {
  const v1::VhostDefinition& limits = wire.definition();
  VhostDescription vhost;
  vhost.name = limits.name();
  if (limits.has_max_queues()) vhost.max_queues = limits.max_queues();
  if (limits.has_max_sessions()) vhost.max_sessions = limits.max_sessions();
  if (limits.has_max_bytes()) vhost.max_bytes = limits.max_bytes();
  if (limits.has_max_exchanges()) vhost.max_exchanges = limits.max_exchanges();
  if (limits.has_max_bindings()) vhost.max_bindings = limits.max_bindings();
  vhost.queues = wire.queues();
  vhost.exchanges = wire.exchanges();
  vhost.bindings = wire.bindings();
  vhost.stored_bytes = wire.stored_bytes();
  vhost.sessions = wire.sessions();
  vhost.bytes = wire.bytes();
  vhost.closing = limits.closing();
  vhost.default_queue_type = default_queue_type(limits);
  return vhost;
}

}  // namespace

std::future<Status> Admin::declare_vhost_async(const std::string& name,
                                               const VhostOptions& options) {
  v1::Request request;
  v1::VhostDeclare* declare = request.mutable_vhost_declare();
  declare->set_update(options.update);
  v1::VhostDefinition* vhost = declare->mutable_vhost();
  vhost->set_name(name);
  if (options.max_queues) vhost->set_max_queues(*options.max_queues);
  if (options.max_sessions) vhost->set_max_sessions(*options.max_sessions);
  if (options.max_bytes) vhost->set_max_bytes(*options.max_bytes);
  if (!options.default_queue_type.empty())
    set_default_queue_type(*vhost, options.default_queue_type);
  if (options.max_exchanges) vhost->set_max_exchanges(*options.max_exchanges);
  if (options.max_bindings) vhost->set_max_bindings(*options.max_bindings);
  return send_request(core_, std::move(request));
}

Status Admin::declare_vhost(const std::string& name, const VhostOptions& options) {
  return wait<void>(core_, [&] { return declare_vhost_async(name, options); });
}

std::future<Status> Admin::delete_vhost_async(const std::string& name) {
  v1::Request request;
  request.mutable_vhost_delete()->set_name(name);
  return send_request(core_, std::move(request));
}

Status Admin::delete_vhost(const std::string& name) {
  return wait<void>(core_, [&] { return delete_vhost_async(name); });
}

std::future<Result<Admin::VhostPage>> Admin::list_vhosts_async(const ListOptions& options) {
  v1::Request request;
  request.mutable_list_vhosts()->set_after(options.after);
  request.mutable_list_vhosts()->set_limit(options.limit);
  return send_request<VhostPage>(core_, std::move(request), [](const v1::Reply& reply) {
    VhostPage page;
    for (const auto& vhost : reply.list_vhosts_ok().vhosts()) {
      page.vhosts.push_back(describe(vhost));
    }
    page.more = reply.list_vhosts_ok().more();
    return page;
  });
}

Result<Admin::VhostPage> Admin::list_vhosts(const ListOptions& options) {
  return wait<VhostPage>(core_, [&] { return list_vhosts_async(options); });
}

Result<std::vector<VhostDescription>> Admin::list_all_vhosts() {
  return all_pages(*this, &Admin::list_vhosts, &VhostPage::vhosts);
}

}  // namespace segue::client
