#include "router/requests/request_path.h"

#include <fmt/format.h>

#include "common/names/reply_queue.h"
#include "router/base/errors.h"
#include "router/catalog/access.h"
#include "router/requests/audit.h"

namespace segue::router {

void RequestPath::on_request(Session& session, v1::Request& request, std::uint64_t end_seq) {
  const auto pending = in_flight_.find(session.id());
  const bool too_many = pending != in_flight_.end() && pending->second >= max_in_flight_;
  const RequestPool::Reservation memory = pool_.reserve(session.id(), request);
  const Status allowed = check_request(catalog_.state(), session.principal(),
                                       session.identity().vhost, request, budget_);
  const RequestContext context = begin(session, memory, request, allowed.is_ok());
  if (too_many) {
    return context.fail(
        Code::kResourceError, "",
        fmt::format("the session has reached its limit of {} pending requests; wait for replies",
                    max_in_flight_));
  }
  if (memory == nullptr) {
    return context.fail(Code::kResourceError, "",
                        "the router has no memory for more requests from this session; "
                        "wait for replies or send smaller requests");
  }
  if (!allowed) return context.fail(allowed, "");
  const v1::UserDefinition* const account =
      request.has_set_user() ? Rights(catalog_.state().users(), session.principal()).account()
                             : nullptr;
  if (account != nullptr && !account->administrator()) {
    // Users who change their own password must not undo their deletion or an administrator's change
    // that this router has not seen yet.
    request.mutable_set_user()->set_expected_password_hash(account->password_hash());
  }
  if (!request.has_trace() || !handlers_.traces.is_running(request.trace(), context.vhost()))
    audit_read(audit_, session, request);
  dispatch(context, session, request, end_seq);
}

RequestContext RequestPath::begin(Session& session, const RequestPool::Reservation& memory,
                                  const v1::Request& request, bool allowed) {
  ++in_flight_[session.id()];
  // Auditing starts with the creation of the first user. A permitted Get needs no record, which
  // would cost time for each message.
  const bool audited =
      (audit_.enabled() || request.has_set_user()) && !(allowed && request.has_get());
  const auto audit = audited || is_audited_change(request)
                         ? AuditRecord::of(session, request, catalog_.state(), audited)
                         : nullptr;
  const bool creates_user =
      request.has_set_user() && session.user().empty() && !session.provisional_login();
  if (creates_user) ++session.user_creations();
  return RequestContext(
      session.id(), session.identity().vhost, session.provisional_login(), session.fence(),
      [this, id = session.id(), memory, audit, creates_user, request_id = request.request_id()](
          v1::Reply& reply, const SharedBytes* body) {
        if (creates_user && reply.has_error() && sessions_.contains(id))
          --sessions_.find(id)->user_creations();
        if (audit) record(*audit, id, reply);
        send_reply(id, request_id, reply, body);
      });
}

void RequestPath::record(const AuditRecord& audit, SessionId session, const v1::Reply& reply) {
  const std::optional<std::uint64_t> removed = audit.removed_by(reply);
  if (audit.is_step && removed) return removals_.add(audit, *removed);
  audit.write(audit_, sessions_.find(session), reply.error(), removed);
  const bool has_effect = !reply.has_error() && reply.catalog_index() > audit.index_before;
  if (audit.is_event && has_effect) handlers_.history.add(audit.event(removed));
}

void RequestPath::send_reply(SessionId session_id, std::uint64_t request_id, v1::Reply& reply,
                             const SharedBytes* body) {
  const auto pending = in_flight_.find(session_id);
  if (pending != in_flight_.end() && --pending->second == 0) in_flight_.erase(pending);
  Session* session = sessions_.find(session_id);
  if (session == nullptr) return;
  reply.set_request_id(request_id);
  v1::RouterFrame frame;
  *frame.mutable_reply() = std::move(reply);
  if (body == nullptr) return session->send(frame);
  const std::vector<SharedBytes> parts{*body};
  session->send(frame, &parts);
}

void RequestPath::dispatch(const RequestContext& context, Session& session, v1::Request& request,
                           std::uint64_t end_seq) {
  switch (request.operation_case()) {
    case v1::Request::kExchangeDeclare:
      return handlers_.topology.exchange_declare(context, *request.mutable_exchange_declare());
    case v1::Request::kQueueDeclare:
      return handlers_.topology.queue_declare(context, *request.mutable_queue_declare());
    case v1::Request::kQueueDelete:
      return handlers_.topology.queue_delete(context, request.queue_delete());
    case v1::Request::kExchangeDelete:
    case v1::Request::kBind:
    case v1::Request::kUnbind:
    case v1::Request::kSetPolicy:
    case v1::Request::kDeletePolicy:
    case v1::Request::kVhostDeclare:
    case v1::Request::kVhostDelete:
    case v1::Request::kSetUser:
    case v1::Request::kDeleteUser:
    case v1::Request::kSetPermission:
    case v1::Request::kDeletePermission:
      return handlers_.topology.forward(context, request);
    case v1::Request::kQueuePurge:
      return handlers_.queues.purge(context, request.queue_purge());
    case v1::Request::kQueueStatus:
      return handlers_.queues.status(context, session, request.queue_status());
    case v1::Request::kConsume:
      if (is_reply_queue(request.consume().queue())) {
        return replies_.consume(context, session, *request.mutable_consume());
      }
      return handlers_.queues.consume(context, session, request.consume(),
                                      request.consume().queue());
    case v1::Request::kCancel:
      return handlers_.delivery.cancel(context, session, request.cancel());
    case v1::Request::kQos:
      return handlers_.delivery.qos(context, session, request.qos());
    case v1::Request::kGet:
      return handlers_.gets.get(context, session, request.get(), end_seq);
    case v1::Request::kListQueues:
      return handlers_.lists.queues(context, request.list_queues());
    case v1::Request::kListAttention:
      return handlers_.attention.list(context, request.list_attention());
    case v1::Request::kListExchanges:
      return handlers_.lists.exchanges(context, request.list_exchanges());
    case v1::Request::kListBindings:
      return handlers_.lists.bindings(context, request.list_bindings());
    case v1::Request::kListSegments:
      return handlers_.queues.segments(context, request.list_segments());
    case v1::Request::kCollectGarbage:
      if (request.collect_garbage().queue().empty())
        return handlers_.cluster.collect_garbage(context, request.collect_garbage());
      return handlers_.queues.collect_garbage(context, request.collect_garbage());
    case v1::Request::kNodeBackup:
      return handlers_.cluster.node_backup(context, request.node_backup());
    case v1::Request::kBrowse:
      return handlers_.queues.browse(context, request.browse());
    case v1::Request::kListPolicies:
      return handlers_.lists.policies(context, request.list_policies());
    case v1::Request::kListVhosts:
      return handlers_.lists.vhosts(context, request.list_vhosts());
    case v1::Request::kListUsers:
      return handlers_.lists.users(context, request.list_users());
    case v1::Request::kCancelDelayed:
      return handlers_.queues.cancel_delayed(context, request.cancel_delayed());
    case v1::Request::kChangeCluster:
      return handlers_.cluster.change_cluster(context, request.change_cluster());
    case v1::Request::kOverridePlacement:
      return handlers_.cluster.override_placement(context, request.override_placement());
    case v1::Request::kShardStatus:
      return handlers_.cluster.shard_status(context);
    case v1::Request::kListSessions:
      return handlers_.sessions.list_sessions(context, request);
    case v1::Request::kCloseSession:
      return handlers_.sessions.close_session(context, request);
    case v1::Request::kListConsumers:
      return handlers_.sessions.list_consumers(context, request);
    case v1::Request::kListPublishers:
      return handlers_.sessions.list_publishers(context, request);
    case v1::Request::kListExchangeRates:
      return handlers_.sessions.list_exchange_rates(context, request);
    case v1::Request::kClusterStatus:
      if (request.cluster_status().all_routers())
        return handlers_.sessions.cluster_status(context, request);
      return handlers_.cluster.cluster_status(context);
    case v1::Request::kReadHistory:
      return handlers_.history.read(context, request.read_history());
    case v1::Request::kExplainRoute:
      return handlers_.routes.explain(context, request.explain_route());
    case v1::Request::kTrace:
      return handlers_.traces.collect(context, request.trace());
    case v1::Request::kRemoveMessage:
      return handlers_.takes.remove_one(context, request.remove_message());
    case v1::Request::kTakeMessages:
      return handlers_.takes.take(context, request.take_messages());
    case v1::Request::kCancelJob:
      return handlers_.jobs.cancel(context, request.cancel_job());
    case v1::Request::kCheckAccess: {
      const Status allowed = check_request(catalog_.state(), session.principal(), context.vhost(),
                                           request.check_access(), budget_);
      v1::Reply reply;
      v1::CheckAccessOk& result = *reply.mutable_check_access_ok();
      if (!allowed) *result.mutable_refusal() = make_error(allowed, "");
      return context.reply(std::move(reply));
    }
    case v1::Request::kCheckPublish: {
      v1::Reply reply;
      *reply.mutable_check_publish_ok() = check_publish(
          catalog_, session.principal(), context.vhost(), request.check_publish(), budget_);
      return context.reply(std::move(reply));
    }
    case v1::Request::kChangePosition:
      return handlers_.queues.change_position(context, request.change_position());
    case v1::Request::OPERATION_NOT_SET:
      break;
  }
  context.fail(Code::kNotImplemented, "",
               "unknown operation; this router supports protocol version 1");
}

}  // namespace segue::router
