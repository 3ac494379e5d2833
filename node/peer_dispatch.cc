#include "node/peer_dispatch.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/rules/member_rules.h"
#include "node/base/status_error.h"

namespace segue::node {

void PeerDispatch::on_peer_up(PeerId peer, const PeerIdentity& identity) {
  parts_.memory.on_peer_up(peer, identity);
  parts_.catalog.on_peer_up(peer, identity);
  parts_.replicator.on_peer_up(peer, identity);
}

void PeerDispatch::on_peer_lost(PeerId peer, const PeerIdentity& identity) {
  parts_.memory.on_peer_lost(peer, identity.ending);
  parts_.placement.incoming().forget(peer);
  parts_.replicator.on_peer_lost(peer);
  parts_.catalog.on_peer_lost(peer, identity);
}

void PeerDispatch::on_peer_deferred(PeerId peer, bool deferred) {
  parts_.memory.on_peer_deferred(peer, deferred);
}

Step PeerDispatch::prepare(const v1::PeerFrame& frame) {
  LocalQueues& queues = parts_.catalog.local_queues();
  if (!queues.has_stale_queues()) return Step::kDone;
  const auto ready = [&](const auto& use) {
    return queues.try_catch_up(QueueId{use.queue_id()}) == Step::kDone;
  };
  const bool all_ready =
      std::ranges::all_of(
          frame.publishes().publishes(),
          [&](const auto& publish) { return std::ranges::all_of(publish.targets(), ready); }) &&
      std::ranges::all_of(frame.consumers().commands(),
                          [&](const auto& command) { return ready(command.subscribe()); }) &&
      std::ranges::all_of(frame.queue_requests().requests(), ready);
  return all_ready ? Step::kDone : Step::kRetryLater;
}

Status PeerDispatch::on_peer_frame(PeerId peer, v1::PeerFrame& frame, SharedBytes bodies) {
  if (!bodies.empty() && !frame.has_publishes() && !frame.has_transfer() &&
      !frame.has_replication()) {
    return Status(
        Code::kFrameError,
        fmt::format("{} unexpected body bytes in a frame without publishes", bodies.size()));
  }
  if (!parts_.catalog.state().contains(
          {frame.catalog_id(), CatalogIndex(frame.catalog_index()), frame.catalog_epoch()})) {
    return Status(Code::kStaleEpoch,
                  "the catalogs of the peer and this node have diverged: the leader was restored "
                  "from an old copy (docs/how-to/recover-the-catalog.md)");
  }
  switch (frame.body_case()) {
    case v1::PeerFrame::kPublishes:
      return on_publishes(peer, frame.publishes(), bodies);
    case v1::PeerFrame::kConsumers:
      for (const auto& command : frame.consumers().commands()) on_consumer_command(peer, command);
      for (const auto& grant : frame.consumers().grants()) parts_.memory.on_grant(peer, grant);
      for (const auto& recall : frame.consumers().recalls()) parts_.memory.on_recall(peer, recall);
      if (frame.consumers().resumed()) on_router_resumed(peer, frame.consumers());
      return {};
    case v1::PeerFrame::kSettles:
      for (const auto& settle : frame.settles().settles()) parts_.memory.on_settle(peer, settle);
      return {};
    case v1::PeerFrame::kQueueRequests:
      for (const auto& request : frame.queue_requests().requests()) {
        on_queue_request(peer, request);
      }
      return {};
    case v1::PeerFrame::kCatalogRequests:
      for (const auto& request : frame.catalog_requests().requests()) {
        on_catalog_request(peer, request);
      }
      return {};
    case v1::PeerFrame::kCatalogFollow:
      on_follow(peer, frame.catalog_follow());
      return {};
    case v1::PeerFrame::kCatalogApplied:
      parts_.catalog.feed().on_applied(peer, CatalogIndex(frame.catalog_applied().index()));
      if (frame.catalog_applied().has_reported_index())
        parts_.catalog.on_index_reported(CatalogIndex(frame.catalog_applied().reported_index()));
      return {};
    case v1::PeerFrame::kTransfer:
      parts_.placement.incoming().on_message(peer, frame.transfer(), bodies);
      return {};
    case v1::PeerFrame::kReplication:
      return parts_.replicator.on_requests(peer, frame.replication(), bodies);
    case v1::PeerFrame::kRelay:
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
    on_publish(peer, publish, bodies.slice(offset, publish.body_bytes()));
    offset += publish.body_bytes();
  }
  return {};
}

void PeerDispatch::on_publish(PeerId peer, const v1::ShardPublish& publish, SharedBytes bodies) {
  if (!parts_.fences.is_outdated(publish.producer_id(), publish.producer_epoch()))
    return parts_.memory.on_publish(peer, publish, std::move(bodies));
  if (publish.resumes()) parts_.memory.resume_publishes(peer, publish);
  v1::ShardConfirm confirm;
  confirm.set_batch_id(publish.batch_id());
  *confirm.mutable_error() = status_error(connection_outdated());
  parts_.output.confirm(peer, std::move(confirm));
}

void PeerDispatch::on_consumer_command(PeerId peer, const v1::ConsumerCommand& command) {
  const v1::Subscribe& terms = command.subscribe();
  const Status current = terms.has_fence() ? parts_.fences.raise(terms.fence()) : Status();
  if (current) return parts_.memory.on_consumer_command(peer, command);
  v1::ConsumerEvent event;
  event.set_consumer(command.consumer());
  *event.mutable_cancelled() = status_error(current);
  parts_.output.consumer_event(peer, std::move(event));
}

void PeerDispatch::on_router_resumed(PeerId peer, const v1::ConsumerCommands& commands) {
  const auto& pending = commands.pending_shards();
  parts_.memory.on_consumers_resumed(peer,
                                     {pending.data(), static_cast<std::size_t>(pending.size())});
  // A router reports its fences before it restores its consumers.
  const CatalogPeers& peers = parts_.catalog.peers();
  if (const auto router = peers.find(peer); router != peers.end())
    parts_.fences.on_router_resumed(router->second.id);
}

void PeerDispatch::on_queue_request(PeerId peer, const v1::QueueRequest& request) {
  const bool is_history = request.has_record_history() || request.has_read_history();
  if (!is_history && !request.has_report_shards() && !request.has_override_placement() &&
      !request.has_raise_fences()) {
    return parts_.memory.on_queue_request(peer, request);
  }
  v1::QueueReply reply;
  reply.set_request_id(request.request_id());
  if (is_history) {
    parts_.history.on_request(request, reply);
  } else if (request.has_raise_fences()) {
    parts_.fences.on_report(request.raise_fences(), reply);
  } else if (request.has_report_shards()) {
    *reply.mutable_shard_reports() = report_shards();
  } else if (const Status status =
                 parts_.replicator.override_placement(request.override_placement());
             !status) {
    *reply.mutable_error() = status_error(status);
  }
  parts_.output.queue_reply(peer, std::move(reply), {});
}

v1::ShardReports PeerDispatch::report_shards() {
  v1::ShardReports reports = parts_.placement.report();
  for (v1::ReplicaReport& report : parts_.replicator.reports())
    *reports.add_replicas() = std::move(report);
  reports.set_backs_up(parts_.memory.backs_up());
  *reports.mutable_load() = parts_.load.describe();
  auto& shards = *reports.mutable_load()->mutable_shards();
  const auto busiest = std::max_element(shards.begin(), shards.end(), [](auto& one, auto& other) {
    return std::pair(one.leads(), one.recent_work()) <
           std::pair(other.leads(), other.recent_work());
  });
  if (busiest != shards.end()) parts_.memory.find_busiest_queue(*busiest);
  return reports;
}

void PeerDispatch::on_follow(PeerId peer, const v1::CatalogFollow& follow) {
  const CatalogPosition after{follow.catalog_id(), CatalogIndex(follow.after_index()),
                              follow.epoch()};
  // The leader sends only durable catalog entries. If another node has a newer catalog, the leader
  // must therefore have lost data. Skip this check for routers, because a router may remember
  // entries that every node has lost.
  NodeCatalog& catalog = parts_.catalog;
  const PeerIdentity* const node = find_node(peer);
  CatalogLeadership* const leadership = catalog.leadership();
  if (leadership != nullptr && node != nullptr && !follow.was_removed()) {
    StaleLeaderDetector& detector = leadership->stale_detector();
    // Ignore a non-member with the data of another cluster, or it could make this leader stale.
    if (catalog.members().contains(node->id) ||
        (!after.is_empty() && after.catalog_id == catalog.position().catalog_id)) {
      detector.on_follow(node->id, after, catalog.state(), QueueId(follow.highest_queue_id()));
    }
    if (!follow.fetch_only() && detector.stale_reason().empty())
      leadership->leader().node_joined(node->id);
  }
  catalog.feed().follow(peer, after);
}

const PeerIdentity* PeerDispatch::find_node(PeerId peer) const {
  const CatalogPeers& peers = parts_.catalog.peers();
  const auto found = peers.find(peer);
  return found != peers.end() && found->second.kind == v1::PEER_KIND_NODE ? &found->second
                                                                          : nullptr;
}

Status PeerDispatch::check_request(PeerId peer, const v1::CatalogOperation& operation) {
  CatalogLeadership* const leadership = parts_.catalog.leadership();
  if (leadership == nullptr) {
    return Status(
        Code::kCatalogUnavailable,
        fmt::format("this node is not the catalog leader; node {} is", parts_.catalog.leader_id()));
  }
  if (const std::string& stale = leadership->stale_detector().stale_reason(); !stale.empty()) {
    return Status(Code::kCatalogUnavailable, stale);
  }
  if (parts_.catalog.feed().has_diverged(peer)) {
    return Status(Code::kCatalogUnavailable,
                  "the catalog leader lacks changes that the sender has seen: the leader's data "
                  "directory was lost or is an old copy (docs/how-to/recover-the-catalog.md)");
  }
  if (operation.has_swap_placement() && find_node(peer) == nullptr) {
    return Status(Code::kAccessRefused, "only a node can swap a placement record");
  }
  const std::string& gone = operation.router_gone().router();
  const auto is_gone_router = [&](const auto& other) {
    return other.second.kind == v1::PEER_KIND_ROUTER && other.second.id == gone;
  };
  if (operation.has_router_gone() && std::ranges::any_of(parts_.catalog.peers(), is_gone_router)) {
    return router_is_connected(gone);
  }
  if (!operation.has_fence()) return {};
  SEGUE_RETURN_IF_ERROR(parts_.fences.raise(operation.fence()));
  if (!operation.has_barrier() &&
      parts_.fences.awaits_reports(operation.fence().epoch(), parts_.catalog.state().routers())) {
    return Status(Code::kCatalogUnavailable,
                  "the catalog leader has just started, and waits for all routers; try again");
  }
  return {};
}

void PeerDispatch::on_catalog_request(PeerId peer, const v1::CatalogRequest& request) {
  v1::CatalogReply reply;
  reply.set_request_id(request.request_id());
  if (const Status allowed = check_request(peer, request.operation()); !allowed) {
    reply.set_not_leader(parts_.catalog.leadership() == nullptr);
    *reply.mutable_outcome()->mutable_error() = status_error(allowed);
    return parts_.output.catalog_reply(peer, std::move(reply));
  }
  // A shard may be paused until its placement is swapped, so that reply waits for no follower.
  const bool urgent = request.operation().has_swap_placement();
  (void)parts_.catalog.leadership()->leader().submit(
      request.operation(), [this, peer, reply, urgent](const v1::CatalogOutcome& outcome) mutable {
        *reply.mutable_outcome() = outcome;
        reply.set_not_leader(code_from_number(outcome.error().code()) == Code::kCatalogUnavailable);
        if (urgent || reply.not_leader())
          return parts_.output.catalog_reply(peer, std::move(reply));
        parts_.catalog.feed().reply_when_applied(peer, std::move(reply));
      });
}

}  // namespace segue::node
