#include "router/nodes/node_requests.h"

#include <fmt/format.h>

#include <memory>
#include <utility>
#include <vector>

#include "common/catalog/partitions.h"
#include "common/proto_helpers/request_properties.h"
#include "router/base/errors.h"
#include "router/nodes/partition_requests.h"

namespace segue::router {

namespace {

constexpr const char* kMayHaveRun = "; the request may have been executed";

}  // namespace

void NodeRequests::fail(std::uint64_t id, const Callback& callback, std::string text) {
  v1::QueueReply reply;
  reply.set_request_id(id);
  *reply.mutable_error() = make_error(Code::kShardUnavailable, "", std::move(text));
  callback(reply, {});
}

void NodeRequests::send(Node& node, v1::QueueRequest request, Callback callback) {
  add({&node, nullptr, std::move(request), {}, {}, std::move(callback)});
}

void NodeRequests::send_to_all(NodeTable& nodes, const v1::QueueRequest& request,
                               std::function<void(Replies&)> done) {
  const auto replies = std::make_shared<Replies>();
  if (nodes.all().empty()) return done(*replies);
  const auto finish = std::make_shared<decltype(done)>(std::move(done));
  for (const auto& [id, node] : nodes.all()) {
    send(*node, request,
         [replies, finish, name = id, count = nodes.all().size()](v1::QueueReply& reply,
                                                                  const SharedBytes&) {
           (*replies)[name] = std::move(reply);
           if (replies->size() == count) (*finish)(*replies);
         });
  }
}

std::uint64_t NodeRequests::send(const ShardRoute& route, v1::QueueRequest request,
                                 CatalogIndex required_index, Options options, Callback callback) {
  request.set_shard(route.shard.value);
  return add(
      {route.node, &route, std::move(request), required_index, options, std::move(callback)});
}

void NodeRequests::send(const v1::QueueDefinition& queue, v1::QueueRequest request,
                        CatalogIndex required_index, Options options, Callback callback) {
  if (is_partitioned(queue))
    return send_to_partitions(*this, routes_, queue, request, required_index, options,
                              std::move(callback));
  request.set_queue_id(queue.id());
  send(routes_.of(queue), std::move(request), required_index, options, std::move(callback));
}

std::uint64_t NodeRequests::add(Pending pending) {
  if (pending.node == nullptr ||
      (!pending.node->up && !pending.options.wait_for_node && !awaits_route(pending))) {
    fail(0, pending.callback, pending.problem());
    return 0;
  }
  const std::uint64_t id = next_id_++;
  pending.request.set_request_id(id);
  pending.deadline = time_.now + timeout_;
  send_if_possible(pending);
  pending_.emplace(id, std::move(pending));
  return id;
}

void NodeRequests::send_if_possible(Pending& pending) {
  if (pending.sent || !pending.node->up) return;
  if (pending.route != nullptr && pending.route->paused()) return;
  pending.sent = true;
  pending.node->outbox.queue_request(pending.request, pending.required_index);
}

void NodeRequests::on_reply(Node& node, v1::QueueReply& reply, SharedBytes bodies) {
  if (routes_.take_reply(node, reply)) return;
  const auto found = pending_.find(reply.request_id());
  if (found == pending_.end() || found->second.node != &node || !found->second.sent) return;
  if (reply.not_leader() && found->second.route != nullptr) {
    found->second.sent = false;
    return routes_.on_not_leader(*found->second.route);
  }
  // The fetched message has been requeued. on_node_down() follows, and repeats the request.
  const v1::QueueRequest& request = found->second.request;
  if (node.link_expired && request.has_get() && !request.get().no_ack()) return;
  const Callback callback = std::move(found->second.callback);
  pending_.erase(found);
  callback(reply, std::move(bodies));
}

void NodeRequests::send_waiting() {
  for (auto& [id, pending] : pending_) send_if_possible(pending);
}

void NodeRequests::on_route_switched(const ShardRoute& route) {
  std::vector<std::pair<std::uint64_t, Callback>> lost;
  for (auto& [id, pending] : pending_) {
    if (pending.route != &route) continue;
    if (pending.sent &&
        !route.leadership().may_resend(pending.request, Interruption::kLeaderChanged)) {
      lost.emplace_back(id, std::move(pending.callback));
    }
    pending.sent = false;
    pending.node = route.node;
  }
  for (const auto& [id, callback] : lost) pending_.erase(id);
  for (const auto& [id, callback] : lost) {
    fail(id, callback,
         fmt::format("the leader of shard {} was replaced before it replied{}", route.shard.value,
                     kMayHaveRun));
  }
}

void NodeRequests::on_node_down(Node& node) {
  std::vector<std::pair<std::uint64_t, Callback>> lost;
  for (auto at = pending_.begin(); at != pending_.end();) {
    Pending& pending = at->second;
    if (pending.node != &node || !pending.sent) {
      ++at;
    } else if ((pending.options.wait_for_node && is_resendable(pending.request)) ||
               (pending.route != nullptr &&
                pending.route->leadership().may_resend(pending.request, Interruption::kLinkLost))) {
      pending.sent = false;
      ++at;
    } else {
      lost.emplace_back(at->first, std::move(pending.callback));
      at = pending_.erase(at);
    }
  }
  for (const auto& [id, callback] : lost) {
    fail(id, callback,
         fmt::format("node {} disconnected before it replied: {}{}", node.id, node.down_reason,
                     kMayHaveRun));
  }
}

bool NodeRequests::awaits_route(const Pending& pending) const {
  const ShardRoute* route = pending.route;
  if (route == nullptr) return false;
  // The request waits only for the pause of a move or a failover. A much longer pause counts as an
  // outage.
  const TimePoint since = route->paused() ? route->paused_at : pending.node->last_frame_at;
  return time_.now < since + route->leadership().request_wait(*pending.node, timeout_);
}

bool NodeRequests::has_expired(const Pending& pending) const {
  const Options& options = pending.options;
  if (pending.node->channel->congested()) return false;
  if (pending.sent) return !options.no_timeout && time_.now >= pending.deadline;
  if (options.wait_for_node) return time_.now >= pending.deadline;
  return !(options.no_timeout && pending.node->up) && !awaits_route(pending);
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
    if (!has_expired(pending)) {
      ++at;
      continue;
    }
    const std::string& node = pending.node->id;
    expired.push_back(
        {at->first, std::move(pending.callback),
         pending.sent ? fmt::format("node {} did not reply in time", node) : pending.problem()});
    at = pending_.erase(at);
  }
  for (Expired& request : expired) {
    fail(request.id, request.callback, std::move(request.text));
  }
}

}  // namespace segue::router
