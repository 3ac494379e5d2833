#include "router/requests/backup_requests.h"

#include <fmt/core.h>

#include <utility>

#include "router/base/errors.h"

namespace segue::router {

void BackupRequests::node_backup(const RequestContext& context, const v1::NodeBackup& request) {
  Node* const node = nodes_.find(request.node());
  if (node == nullptr) {
    return context.fail(
        make_error(Code::kNotFound, request.node(),
                   fmt::format("node {} is not a member of the cluster; see `segue status`",
                               in_quotes(request.node()))));
  }
  v1::QueueRequest query;
  *query.mutable_backup() = request;
  requests_.send(node, node->id, std::move(query), {}, {},
                 [context](v1::QueueReply& node_reply, const SharedBytes&) {
                   if (node_reply.has_error()) return context.fail(node_reply.error());
                   v1::Reply reply;
                   *reply.mutable_node_backup_ok() = std::move(*node_reply.mutable_backup());
                   context.reply(std::move(reply));
                 });
}

}  // namespace segue::router
