#include "router/requests/cluster_requests.h"

#include <fmt/format.h>

#include <cstddef>
#include <utility>

#include "common/rules/member_rules.h"

namespace segue::router {

namespace {

void add_replica_reports(const google::protobuf::Map<std::string, v1::ShardReports>& reports,
                         v1::ClusterStatusOk& status) {
  for (const v1::NodeDescription& node : status.nodes()) {
    const auto found = reports.find(node.id());
    if (found == reports.end()) continue;
    for (const v1::ReplicaReport& report : found->second.replicas()) {
      if (report.shard() >= status.shard_count()) continue;
      v1::ShardDescription& shard = *status.mutable_shards(static_cast<int>(report.shard()));
      v1::ReplicaReport& added = *shard.add_replicas() = report;
      added.set_node(node.id());
      // A leader announces itself before it serves.
      if (node.id() != shard.node() || report.serving()) continue;
      shard.set_available(false);
      if (shard.problem().empty()) shard.set_problem(report.problem());
    }
  }
}

}  // namespace

void ClusterRequests::cluster_status(const RequestContext& context) {
  v1::Reply reply;
  *reply.mutable_cluster_status_ok() = cluster_.report_for(context.session());
  context.reply(std::move(reply));
}

void ClusterRequests::shard_status(const RequestContext& context) {
  balancer_.collect([this, context](const v1::ChangeClusterOp& collected) {
    const auto& reports = collected.reports();
    v1::Reply reply;
    v1::ClusterStatusOk& status = *reply.mutable_cluster_status_ok();
    status = cluster_.report_for(context.session());
    for (const auto& [node, of_node] : reports) {
      for (const v1::ShardReport& report : of_node.shards()) {
        if (report.shard() >= status.shard_count()) continue;
        v1::ShardDescription& shard = *status.mutable_shards(static_cast<int>(report.shard()));
        if (shard.node() != node) continue;
        *shard.mutable_report() = report;
        if (report.serving() || report.problem().empty()) continue;
        shard.set_available(false);
        shard.set_blocked_reason(report.problem());
      }
    }
    add_replica_reports(reports, status);
    const Session* const session = sessions_.find(context.session());
    balancer_.describe(collected, session != nullptr ? &session->principal() : nullptr, status);
    context.reply(std::move(reply));
  });
}

void ClusterRequests::collect_garbage(const RequestContext& context,
                                      const v1::CollectGarbage& request) {
  v1::QueueRequest query;
  *query.mutable_collect_garbage() = request;
  requests_.send_to_all(nodes_, query, [context](NodeRequests::Replies& answers) {
    v1::Reply reply;
    v1::CollectGarbageOk& all = *reply.mutable_collect_garbage_ok();
    for (const auto& [node, answer] : answers) {
      v1::GarbageDescription& entry = *all.add_nodes() = answer.garbage();
      entry.set_node(node);
      if (answer.has_error()) *entry.mutable_error() = answer.error();
    }
    context.reply(std::move(reply));
  });
}

void ClusterRequests::forward(const RequestContext& context, const std::string& id,
                              v1::QueueRequest query) {
  Node* const node = nodes_.find(id);
  if (node == nullptr) {
    return context.fail(Code::kNotFound, id,
                        fmt::format("node {} is not a member of the cluster; see `segue node list`",
                                    in_quotes(id)));
  }
  const bool is_backup = query.has_backup();
  requests_.send(*node, std::move(query),
                 [context, is_backup](v1::QueueReply& answer, const SharedBytes&) {
                   if (answer.has_error()) return context.fail(answer.error());
                   v1::Reply reply;
                   if (is_backup) *reply.mutable_node_backup_ok() = answer.backup();
                   context.reply(std::move(reply));
                 });
}

void ClusterRequests::node_backup(const RequestContext& context, const v1::NodeBackup& request) {
  v1::QueueRequest query;
  *query.mutable_backup() = request;
  forward(context, request.node(), std::move(query));
}

void ClusterRequests::override_placement(const RequestContext& context,
                                         const v1::OverridePlacement& request) {
  v1::QueueRequest query;
  *query.mutable_override_placement() = request;
  forward(context, request.node(), std::move(query));
}

void ClusterRequests::change_cluster(const RequestContext& context,
                                     const v1::ClusterChange& change) {
  if (!change.remove_router().empty()) return remove_router(context, change);
  for (const v1::NodeMember& node : change.add()) {
    if (const Status valid = check_node_address(node); !valid) return context.fail(valid, "");
  }
  const auto shared = std::make_shared<const v1::ClusterChange>(change);
  // A plan may name nodes that do not run yet. An unverified session is refused by submit(), and
  // must not make the router open connections first.
  if (change.dry_run() || context.provisional_login()) return submit(context, shared);
  probe(context, shared, 0);
}

void ClusterRequests::remove_router(const RequestContext& context,
                                    const v1::ClusterChange& change) {
  const std::string& id = change.remove_router();
  v1::ClusterChange others = change;
  others.clear_remove_router();
  if (others.ByteSizeLong() > 0) {
    return context.fail(Code::kPreconditionFailed, id,
                        "the removal of a router cannot be combined with other fields");
  }
  if (!catalog_.routers().endpoints().contains(id)) {
    return context.fail(
        Code::kNotFound, id,
        fmt::format("the cluster has no router {}; see `segue status`", in_quotes(id)));
  }
  if (nodes_.any_reaches_router(id)) return context.fail(router_is_connected(id), id);
  v1::CatalogOperation operation;
  operation.mutable_router_gone()->set_router(id);
  topology_.change(context, std::move(operation), [context](const v1::CatalogOutcome& outcome) {
    v1::Reply reply;
    reply.set_catalog_index(outcome.index());
    reply.mutable_change_cluster_ok();
    context.reply(std::move(reply));
  });
}

void ClusterRequests::probe(const RequestContext& context, const SharedChange& change, int next) {
  while (next < change->add_size() && check_is_member(catalog_.members(), change->add(next).id()))
    ++next;
  if (next == change->add_size()) return submit(context, change);
  probes_.check(change->add(next).id(), change->add(next).endpoint(),
                [this, context, change, next](const Status& status) {
                  if (!status) return context.fail(status, change->add(next).id());
                  probe(context, change, next + 1);
                });
}

void ClusterRequests::submit(const RequestContext& context, const SharedChange& change) {
  const auto send = [this, context, change](v1::ChangeClusterOp& collected) {
    *collected.mutable_change() = *change;
    v1::CatalogOperation operation;
    *operation.mutable_change_cluster() = std::move(collected);
    topology_.change(context, std::move(operation), [context](const v1::CatalogOutcome& outcome) {
      v1::Reply reply;
      reply.set_catalog_index(outcome.index());
      *reply.mutable_change_cluster_ok() = outcome.plan();
      context.reply(std::move(reply));
    });
  };
  if (change->rebalance() && !change->keeps_placement()) return balancer_.collect_measured(send);
  balancer_.collect(send);
}

}  // namespace segue::router
