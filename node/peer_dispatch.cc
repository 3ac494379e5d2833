#include "node/peer_dispatch.h"

#include <fmt/core.h>

#include "node/base/status_error.h"

namespace segue::node {

void PeerDispatch::on_peer_up(PeerId peer, const PeerIdentity& identity) {
  if (identity.delivery_bytes > 0) parts_.memory.limit_deliveries(peer, identity.delivery_bytes);
  if (identity.kind == v1::PEER_KIND_NODE) nodes_[peer] = identity.id;
  if (parts_.leader != nullptr && identity.kind == v1::PEER_KIND_ROUTER) {
    parts_.leader->router_up(identity.id, identity.incarnation);
  }
}

void PeerDispatch::on_peer_lost(PeerId peer, const PeerIdentity& identity) {
  parts_.memory.on_peer_lost(peer);
  parts_.feed.on_peer_lost(peer);
  nodes_.erase(peer);
  if (parts_.leader != nullptr && identity.kind == v1::PEER_KIND_ROUTER) {
    parts_.leader->router_down(identity.id, parts_.clock.now());
  }
}

Status PeerDispatch::on_peer_frame(PeerId peer, v1::PeerFrame& frame, SharedBytes bodies) {
  if (!bodies.empty() && !frame.has_publishes()) {
    return Status(
        Code::kFrameError,
        fmt::format("{} unexpected body bytes in a frame without publishes", bodies.size()));
  }
  if (!parts_.feed.state().contains(
          {frame.catalog_history(), CatalogIndex(frame.catalog_index()), frame.catalog_epoch()})) {
    return Status(Code::kStaleEpoch,
                  "the catalogs of the peer and this node have diverged: the leader was restored "
                  "from an old copy (docs/how-to/recover-the-catalog.md)");
  }
  switch (frame.body_case()) {
    case v1::PeerFrame::kPublishes:
      return on_publishes(peer, frame.publishes(), bodies);
    case v1::PeerFrame::kConsumers:
      for (const auto& command : frame.consumers().commands()) {
        parts_.memory.on_consumer_command(peer, command);
      }
      if (frame.consumers().resumed()) parts_.memory.on_consumers_resumed(peer);
      return {};
    case v1::PeerFrame::kSettles:
      for (const auto& settle : frame.settles().settles()) parts_.memory.on_settle(peer, settle);
      return {};
    case v1::PeerFrame::kQueueRequests:
      for (const auto& request : frame.queue_requests().requests()) {
        parts_.memory.on_queue_request(peer, request);
      }
      return {};
    case v1::PeerFrame::kCatalogRequests:
      for (auto& request : *frame.mutable_catalog_requests()->mutable_requests()) {
        // The router may not have heard of this node's shortage yet.
        if (const std::string shortage = parts_.memory.memory_shortage(); !shortage.empty()) {
          request.mutable_operation()->set_memory_shortage(
              fmt::format("node {}: {}", parts_.leader_id, shortage));
        }
        on_catalog_request(peer, request);
      }
      return {};
    case v1::PeerFrame::kCatalogFollow:
      on_follow(peer, frame.catalog_follow());
      return {};
    case v1::PeerFrame::kCatalogApplied:
      parts_.feed.on_applied(peer, CatalogIndex(frame.catalog_applied().index()));
      return {};
    case v1::PeerFrame::kHello:
    case v1::PeerFrame::kHeartbeat:
    case v1::PeerFrame::kClose:
    case v1::PeerFrame::BODY_NOT_SET:
      break;
  }
  return Status(Code::kFrameError, "unknown frame type");
}

Status PeerDispatch::on_publishes(PeerId peer, const v1::ShardPublishes& publishes,
                                  const SharedBytes& bodies) {
  // Validate the entire frame before accepting any publish.
  std::size_t remaining = bodies.size();
  for (const v1::ShardPublish& publish : publishes.publishes()) {
    if (publish.body_bytes() > remaining) {
      return Status(Code::kFrameError,
                    "a publish declares more body bytes than its frame contains");
    }
    remaining -= publish.body_bytes();
  }
  if (remaining > 0) {
    return Status(
        Code::kFrameError,
        fmt::format("{} unexpected body bytes after the frame's last publish", remaining));
  }
  std::size_t offset = 0;
  for (const v1::ShardPublish& publish : publishes.publishes()) {
    parts_.memory.on_publish(peer, publish, bodies.slice(offset, publish.body_bytes()));
    offset += publish.body_bytes();
  }
  return {};
}

void PeerDispatch::on_follow(PeerId peer, const v1::CatalogFollow& follow) {
  const CatalogPosition after{follow.history(), CatalogIndex(follow.after_index()), follow.epoch()};
  // The leader sends only durable catalog entries. If another node has a newer catalog, the leader
  // must therefore have lost data. Skip this check for routers, because a router may remember
  // entries that every node has lost.
  const auto node = nodes_.find(peer);
  if (parts_.stale_detector != nullptr && node != nodes_.end()) {
    parts_.stale_detector->on_follow(node->second, after, parts_.feed.state(),
                                     QueueId(follow.highest_queue_id()));
    if (!follow.fetch_only() && parts_.stale_detector->stale_reason().empty()) {
      parts_.leader->node_joined(node->second);
    }
  }
  parts_.feed.follow(peer, after);
}

void PeerDispatch::on_catalog_request(PeerId peer, const v1::CatalogRequest& request) {
  const auto send_reply = [&feed = parts_.feed, peer,
                           id = request.request_id()](const v1::CatalogOutcome& outcome) {
    v1::CatalogReply reply;
    reply.set_request_id(id);
    *reply.mutable_outcome() = outcome;
    feed.reply_when_applied(peer, std::move(reply));
  };
  std::string reason =
      parts_.leader != nullptr
          ? parts_.stale_detector->stale_reason()
          : fmt::format("this node is not the catalog leader; node {} is", parts_.leader_id);
  if (reason.empty() && parts_.feed.has_diverged(peer)) {
    reason =
        "the catalog leader lacks changes that the sender has seen: the leader's data directory "
        "was lost or is an old copy (docs/how-to/recover-the-catalog.md)";
  }
  if (reason.empty()) {
    (void)parts_.leader->submit(request.operation(), send_reply);
    return;
  }
  v1::CatalogOutcome outcome;
  *outcome.mutable_error() = status_error(Status(Code::kCatalogUnavailable, reason));
  send_reply(outcome);
}

}  // namespace segue::node
