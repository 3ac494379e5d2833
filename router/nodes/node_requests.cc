#include "router/nodes/node_requests.h"

#include <fmt/core.h>

#include <utility>
#include <vector>

#include "router/base/errors.h"

namespace segue::router {

void NodeRequests::fail(std::uint64_t id, const Callback& callback, Code code, std::string text) {
  v1::QueueReply reply;
  reply.set_request_id(id);
  *reply.mutable_error() = make_error(code, "", std::move(text));
  callback(reply, {});
}

std::uint64_t NodeRequests::send(Node* node, const std::string& node_id, v1::QueueRequest request,
                                 CatalogIndex required_index, Options options, Callback callback) {
  if (node == nullptr) {
    fail(0, callback, Code::kShardUnavailable,
         fmt::format("node {} is not in this router's configuration", in_quotes(node_id)));
    return 0;
  }
  if (!node->up && !options.wait_for_node) {
    fail(0, callback, Code::kShardUnavailable, node->unreachable());
    return 0;
  }
  const std::uint64_t id = next_id_++;
  request.set_request_id(id);
  if (node->up) node->outbox.queue_request(request, required_index);
  pending_.emplace(id, Pending{node, std::move(request), required_index, options,
                               std::move(callback), time_.now + timeout_, node->up});
  return id;
}

Status NodeRequests::on_replies(Node& node, v1::QueueReplies& replies, const SharedBytes& bodies) {
  std::uint64_t offset = 0;
  for (v1::QueueReply& reply : *replies.mutable_replies()) {
    const std::uint64_t size = reply.delivery().body_bytes();
    if (size > bodies.size() - offset) {
      return Status(Code::kFrameError, "replies declare more body bytes than the frame contains");
    }
    on_reply(node, reply, bodies.slice(offset, size));
    offset += size;
  }
  return Status::ok();
}

void NodeRequests::on_reply(Node& node, v1::QueueReply& reply, SharedBytes bodies) {
  const auto found = pending_.find(reply.request_id());
  if (found == pending_.end() || found->second.node != &node || !found->second.sent) return;
  const Callback callback = std::move(found->second.callback);
  pending_.erase(found);
  callback(reply, std::move(bodies));
}

void NodeRequests::on_node_up(Node& node) {
  for (auto& [id, pending] : pending_) {
    if (pending.node != &node || pending.sent) continue;
    pending.sent = true;
    node.outbox.queue_request(pending.request, pending.required_index);
  }
}

void NodeRequests::on_node_down(Node& node) {
  std::vector<std::pair<std::uint64_t, Callback>> lost;
  for (auto at = pending_.begin(); at != pending_.end();) {
    Pending& pending = at->second;
    if (pending.node != &node || !pending.sent) {
      ++at;
    } else if (pending.options.idempotent && pending.options.wait_for_node) {
      pending.sent = false;
      ++at;
    } else {
      lost.emplace_back(at->first, std::move(pending.callback));
      at = pending_.erase(at);
    }
  }
  for (const auto& [id, callback] : lost) {
    fail(id, callback, Code::kShardUnavailable,
         fmt::format("node {} disconnected before it replied: {}", node.id, node.why_down()));
  }
}

void NodeRequests::on_tick() {
  struct Expired {
    std::uint64_t id;
    Callback callback;
    std::string text;
  };
  std::vector<Expired> expired;
  for (auto at = pending_.begin(); at != pending_.end();) {
    Pending& pending = at->second;
    if (pending.deadline > time_.now || (pending.sent && pending.options.no_timeout) ||
        pending.node->channel->congested()) {
      ++at;
      continue;
    }
    const std::string& node = pending.node->id;
    expired.push_back({at->first, std::move(pending.callback),
                       pending.sent ? fmt::format("node {} did not reply in time", node)
                                    : pending.node->unreachable()});
    at = pending_.erase(at);
  }
  for (Expired& request : expired) {
    fail(request.id, request.callback, Code::kShardUnavailable, std::move(request.text));
  }
}

}  // namespace segue::router
