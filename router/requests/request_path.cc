#include "router/requests/request_path.h"

#include <fmt/core.h>

#include "common/protocol/reply_queue.h"
#include "router/base/errors.h"
#include "router/catalog/access.h"
#include "router/requests/audit.h"

namespace segue::router {

void RequestPath::on_request(Session& session, v1::Request& request) {
  const auto pending = in_flight_.find(session.id());
  const bool too_many = pending != in_flight_.end() && pending->second >= max_in_flight_;
  const RequestPool::Reservation memory = pool_.reserve(session.id(), request);
  const Status allowed =
      check_request(catalog_.state().users(), session.user(), session.identity().vhost, request);
  const RequestContext context = begin(session, memory, request, allowed.is_ok());
  if (too_many) {
    return context.fail(make_error(
        Code::kResourceError, "",
        fmt::format("the session has reached its limit of {} pending requests; wait for replies",
                    max_in_flight_)));
  }
  if (memory == nullptr) {
    return context.fail(make_error(Code::kResourceError, "",
                                   "the router has no memory for more requests from this session; "
                                   "wait for replies or send smaller requests"));
  }
  if (!allowed) return context.fail(make_error(allowed, ""));
  audit_read(audit_, session, request);
  dispatch(context, session, request);
}

RequestContext RequestPath::begin(const Session& session, const RequestPool::Reservation& memory,
                                  const v1::Request& request, bool allowed) {
  ++in_flight_[session.id()];
  // Auditing starts with the creation of the first user. A permitted Get needs no record, which
  // would cost time for each message.
  const bool audited =
      (audit_.enabled() || request.has_set_user()) && !(allowed && request.has_get());
  const auto audit =
      audited ? AuditRecord::of(session, request, catalog_.state().users()) : nullptr;
  return RequestContext(session.id(), session.identity().vhost, session.provisional_login(),
                        [this, id = session.id(), memory, audit, request_id = request.request_id()](
                            v1::Reply& reply, const SharedBytes& body, bool with_bodies) {
                          if (audit) audit->write(audit_, sessions_.find(id), reply.error());
                          send_reply(id, request_id, reply, body, with_bodies);
                        });
}

void RequestPath::send_reply(SessionId session_id, std::uint64_t request_id, v1::Reply& reply,
                             const SharedBytes& body, bool with_bodies) {
  const auto pending = in_flight_.find(session_id);
  if (pending != in_flight_.end() && --pending->second == 0) in_flight_.erase(pending);
  Session* session = sessions_.find(session_id);
  if (session == nullptr) return;
  reply.set_request_id(request_id);
  v1::RouterFrame frame;
  *frame.mutable_reply() = std::move(reply);
  session->send(frame, with_bodies ? std::vector<SharedBytes>{body} : std::vector<SharedBytes>{},
                with_bodies);
}

void RequestPath::dispatch(const RequestContext& context, Session& session, v1::Request& request) {
  switch (request.operation_case()) {
    case v1::Request::kExchangeDeclare:
      return topology_.exchange_declare(context, *request.mutable_exchange_declare());
    case v1::Request::kExchangeDelete:
      return topology_.exchange_delete(context, request.exchange_delete());
    case v1::Request::kQueueDeclare:
      return topology_.queue_declare(context, *request.mutable_queue_declare());
    case v1::Request::kQueueDelete:
      return topology_.queue_delete(context, request.queue_delete());
    case v1::Request::kBind:
      return topology_.bind(context, *request.mutable_bind());
    case v1::Request::kUnbind:
      return topology_.unbind(context, *request.mutable_unbind());
    case v1::Request::kQueuePurge:
      return queues_.purge(context, request.queue_purge());
    case v1::Request::kQueueStatus:
      return queues_.status(context, request.queue_status());
    case v1::Request::kConsume:
      if (is_reply_queue(request.consume().queue())) {
        return replies_.consume(context, session, *request.mutable_consume());
      }
      return queues_.consume(context, session, request.consume(), request.consume().queue());
    case v1::Request::kCancel:
      return queues_.cancel(context, session, request.cancel());
    case v1::Request::kQos:
      return queues_.qos(context, session, request.qos());
    case v1::Request::kGet:
      return queues_.get(context, session, request.get());
    case v1::Request::kListQueues:
      return lists_.queues(context, request.list_queues());
    case v1::Request::kListExchanges:
      return lists_.exchanges(context, request.list_exchanges());
    case v1::Request::kListBindings:
      return lists_.bindings(context, request.list_bindings());
    case v1::Request::kListSegments:
      return garbage_.segments(context, request.list_segments());
    case v1::Request::kCollectGarbage:
      return garbage_.collect(context, request.collect_garbage());
    case v1::Request::kNodeBackup:
      return backups_.node_backup(context, request.node_backup());
    case v1::Request::kBrowse:
      return queues_.browse(context, request.browse());
    case v1::Request::kSetPolicy:
      return topology_.set_policy(context, *request.mutable_set_policy());
    case v1::Request::kDeletePolicy:
      return topology_.delete_policy(context, request.delete_policy());
    case v1::Request::kListPolicies:
      return lists_.policies(context, request.list_policies());
    case v1::Request::kVhostDeclare:
      return topology_.vhost_declare(context, *request.mutable_vhost_declare());
    case v1::Request::kVhostDelete:
      return topology_.vhost_delete(context, request.vhost_delete());
    case v1::Request::kListVhosts:
      return lists_.vhosts(context, request.list_vhosts());
    case v1::Request::kSetUser:
      return topology_.set_user(context, *request.mutable_set_user());
    case v1::Request::kDeleteUser:
      return topology_.delete_user(context, request.delete_user());
    case v1::Request::kListUsers:
      return lists_.users(context, request.list_users());
    case v1::Request::kSetPermission:
      return topology_.set_permission(context, *request.mutable_set_permission());
    case v1::Request::kDeletePermission:
      return topology_.delete_permission(context, request.delete_permission());
    case v1::Request::kCancelDelayed:
      return queues_.cancel_delayed(context, request.cancel_delayed());
    case v1::Request::kChangeCluster:
      return placement_.change_cluster(context, request.change_cluster());
    case v1::Request::kOverridePlacement:
      return placement_.override_placement(context, request.override_placement());
    case v1::Request::kShardStatus:
      return placement_.shard_status(context);
    case v1::Request::kListSessions:
      return connections_.list(context, request.list_sessions());
    case v1::Request::kCloseSession:
      return connections_.close(context, request.close_session());
    case v1::Request::kListConsumers:
      return connections_.list_consumers(context, request.list_consumers());
    case v1::Request::kClusterStatus: {
      v1::Reply reply;
      *reply.mutable_cluster_status_ok() = cluster_.report();
      return context.reply(std::move(reply));
    }
    case v1::Request::OPERATION_NOT_SET:
      break;
  }
  context.fail(make_error(Code::kNotImplemented, "",
                          "unknown operation; this router supports protocol version 1"));
}

}  // namespace segue::router
