#include "node/base/peer/link_server.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/proto_helpers/arena_message.h"
#include "common/proto_helpers/request_properties.h"
#include "common/rules/catalog_checks.h"
#include "common/text/number_format.h"
#include "common/zmq/cluster_protocol.h"

namespace segue::node {
namespace {

constexpr std::size_t kArenaBlock = 256 << 10;
// Estimated memory overhead of buffering one frame while this node's catalog catches up.
constexpr std::size_t kDeferredFrameBytes = 256;
// Limits on the reports of refused routers. A running router tries again well within this time.
constexpr std::size_t kMaxRefusedRouters = 64;
constexpr std::size_t kMaxHelloBytes = 1024;
constexpr Duration kReportRefusalFor = std::chrono::seconds(15);

google::protobuf::ArenaOptions arena_options(std::vector<char>& block) {
  google::protobuf::ArenaOptions options;
  options.initial_block = block.data();
  options.initial_block_size = block.size();
  return options;
}

std::size_t deferred_bytes_of(const WireMessage& message) {
  const std::size_t header = message.frame ? message.frame->ByteSizeLong() : message.header.size();
  return header + message.bodies.size() + kDeferredFrameBytes;
}

Status not_allowed(std::string text) {
  return Status(Code::kNotAllowed, std::move(text));
}

bool same_notice(const v1::ShardNotice& a, const v1::ShardNotice& b) {
  return a.shard() == b.shard() && a.epoch() == b.epoch() && a.leads() == b.leads() &&
         a.problem() == b.problem();
}

bool same_backlog(const v1::Backlog& a, const v1::Backlog& b) {
  return a.queue_id() == b.queue_id() && a.allowance_bytes() == b.allowance_bytes();
}

const char* kind_name(v1::PeerKind kind) {
  switch (kind) {
    case v1::PEER_KIND_ROUTER:
      return "router";
    case v1::PEER_KIND_DEAD_LETTERS:
      return "dead-letter forwarder";
    case v1::PEER_KIND_TRANSFER:
      return "shard sender";
    case v1::PEER_KIND_REPLICATION:
      return "replica";
    case v1::PEER_KIND_PROBE:
      return "peer";
    default:
      return "node";
  }
}

}  // namespace

struct LinkServer::Peer {
  Peer(PeerId peer, std::string peer_route, Link peer_link, PeerOutbox::Send send)
      : id(peer), route(std::move(peer_route)), link(peer_link), outbox(std::move(send)) {}

  PeerId id;
  std::string route;
  Link link;
  PeerIdentity identity;
  PeerOutbox outbox;
  SentBodies sent_bodies;
  ReceivedBodies received_bodies;
  std::int64_t hello_sent_at_ns = 0;  // see PeerHello.sent_at_ns
  std::string version;
  bool dirty = false;
  bool is_beside_light_publisher = false;  // to be reported in the next confirm
  bool failed = false;
  bool reconnects = false;  // see PeerFrame.reconnects
  TimePoint state_sent_at{};
  /// Received frames that wait until this node's catalog catches up with the sender's, oldest
  /// first.
  std::deque<WireMessage> deferred;
  std::size_t deferred_bytes = 0;
};

LinkServer::LinkServer(Options options, ServerTransport& transport, Logger& log)
    : options_(std::move(options)),
      transport_(transport),
      log_(log),
      arena_block_(kArenaBlock),
      arena_(arena_options(arena_block_)) {}

LinkServer::~LinkServer() = default;

bool LinkServer::poll(TimePoint now, std::size_t max_frames) {
  now_ = now;
  std::size_t frames = 0;
  WireMessage message;
  while (frames < max_frames && transport_.receive(message)) {
    ++frames;
    on_message(message);
    reap();
  }
  return frames == max_frames;
}

v1::PeerFrame* LinkServer::parse(const WireMessage& message) {
  if (message.frame != nullptr) return static_cast<v1::PeerFrame*>(message.frame.get());
  arena_.Reset();
  auto* frame = create_in_arena<v1::PeerFrame>(arena_);
  const bool parsed =
      !message.malformed &&
      frame->ParseFromArray(message.header.data(), static_cast<int>(message.header.size()));
  return parsed ? frame : nullptr;
}

void LinkServer::on_message(WireMessage& message) {
  const auto found = by_route_.find(message.peer);
  Peer* peer = found == by_route_.end() ? nullptr : peers_.at(found->second).get();
  if (message.disconnected) {
    if (peer == nullptr) return;
    return fail(*peer, Status(Code::kConnectionForced, "the connection ended"), Notify::kNobody,
                message.evicted || peer->reconnects ? LinkEnding::kOther : LinkEnding::kClosed);
  }
  v1::PeerFrame* frame = parse(message);
  if (frame == nullptr) {
    const Status reason(Code::kFrameError,
                        fmt::format("cannot parse a frame of {} bytes", message.header.size()));
    if (peer != nullptr) {
      fail(*peer, reason, Notify::kPeer);
    } else {
      log_.warn("unknown_peer_frame", {{"bytes", message.header.size()}});
      send_close(message.peer, 0, reason);
    }
  } else if (frame->has_hello()) {
    if (peer != nullptr)
      fail(*peer, Status(Code::kStaleEpoch, "the peer started a new handshake"), Notify::kNobody);
    reap();
    on_hello(message, *frame);
  } else if (peer != nullptr && frame->link().epoch() == peer->link.epoch()) {
    on_peer_message(*peer, message, *frame);
  } else if (!frame->has_close()) {
    // The frame's connection id (epoch) is unknown: this node restarted, or the socket reconnected.
    send_close(message.peer, frame->link().epoch(),
               Status(Code::kStaleEpoch,
                      fmt::format("node {} does not recognize this link", options_.node_id)));
  }
}

Status LinkServer::check_hello(const v1::PeerFrame& frame) const {
  const v1::PeerHello& hello = frame.hello();
  const std::string sender = fmt::format("{} {}", kind_name(hello.kind()), quoted_name(hello.id()));
  if (frame.link().epoch() == 0 || frame.link().sequence() != 1) {
    return Status(Code::kFrameError,
                  sender + ": a hello frame must have a nonzero epoch and sequence 1");
  }
  if (hello.protocol_version() != kClusterProtocolVersion) {
    return not_allowed(fmt::format(
        "{} uses protocol version {}, but node {} uses version {}; these cannot run together, so "
        "upgrade all routers and nodes",
        sender, hello.protocol_version(), options_.node_id, kClusterProtocolVersion));
  }
  if (hello.cluster() != options_.cluster) {
    return not_allowed(fmt::format(
        "{} belongs to cluster {}, but node {} belongs to cluster {}; check the peer's "
        "configuration and endpoints",
        sender, quoted_name(hello.cluster()), options_.node_id, quoted_name(options_.cluster)));
  }
  if (hello.kind() == v1::PEER_KIND_UNSPECIFIED || !v1::PeerKind_IsValid(hello.kind()) ||
      hello.id().empty()) {
    return not_allowed(fmt::format("{} has an unknown kind or an empty id", sender));
  }
  if (hello.kind() == v1::PEER_KIND_NODE && hello.id() == options_.node_id) {
    return not_allowed(sender +
                       " has the id of the node that it connects to; give each node its own id");
  }
  return {};
}

v1::NodeFrame LinkServer::hello_reply() const {
  v1::NodeFrame reply;
  reply.set_version(member_version());
  v1::PeerHelloOk* ok = reply.mutable_hello_ok();
  ok->set_node_id(options_.node_id);
  ok->set_incarnation(options_.incarnation);
  ok->set_heartbeat_ms(static_cast<std::uint32_t>(
      std::chrono::duration_cast<std::chrono::milliseconds>(options_.heartbeat).count()));
  ok->set_catalog_leader(state_.leads_catalog());
  ok->set_publish_window_bytes(options_.publish_window_bytes);
  ok->set_pid(options_.pid);
  ok->set_machine(options_.machine);
  *ok->mutable_state() = state_;
  ok->set_catalog_id(applied_.catalog_id);
  ok->set_catalog_index(applied_.index.value);
  ok->set_catalog_epoch(applied_.epoch);
  return reply;
}

void LinkServer::on_hello(const WireMessage& message, const v1::PeerFrame& frame) {
  const v1::PeerHello& hello = frame.hello();
  if (const Status status = check_hello(frame); !status.is_ok()) {
    log_.warn("peer_refused", {{"reason", status}});
    if (hello.kind() == v1::PEER_KIND_ROUTER && hello.cluster() == options_.cluster &&
        refused_routers_.size() < kMaxRefusedRouters && hello.ByteSizeLong() < kMaxHelloBytes) {
      refused_routers_[hello.id()] = {hello.version(), now_};
    }
    send_close(message.peer, frame.link().epoch(), status);
    return;
  }
  v1::NodeFrame reply = hello_reply();
  if (hello.kind() == v1::PEER_KIND_PROBE) {
    transport_.send(message.peer, reply.SerializeAsString(), {});
    return;
  }
  for (const auto& [id, peer] : peers_) {
    if (peer->identity.kind != hello.kind() || peer->identity.id != hello.id()) continue;
    // A socket that the peer has abandoned can deliver its hello after the next socket did. Ignore
    // that hello, or it would replace the link that the peer is using.
    if (peer->identity.incarnation == hello.incarnation() &&
        hello.sent_at_ns() < peer->hello_sent_at_ns) {
      return;
    }
    fail(*peer, Status(Code::kStaleEpoch, "replaced by a new link with the same peer id"),
         Notify::kPeer);
  }
  reap();

  Link link(frame.link().epoch(), options_.heartbeat, now_);
  SEGUE_CHECK(link.on_frame(frame.link().epoch(), 1, now_) == Link::Verdict::kAccept);
  const PeerId id(++last_peer_);
  auto created = std::make_unique<Peer>(
      id, message.peer, link,
      [this, id](v1::NodeFrame& out, const std::vector<SharedBytes>& bodies) {
        transmit(*peers_.at(id), out, bodies);
      });
  Peer& peer = *created;
  peer.identity = {hello.kind(), hello.id(), hello.incarnation(), hello.endpoint(),
                   hello.memory_limit()};
  peer.hello_sent_at_ns = hello.sent_at_ns();
  peer.version = hello.version();
  peer.sent_bodies = SentBodies(hello.remembered_body_bytes());
  peer.received_bodies = ReceivedBodies(options_.remembered_body_bytes, body_account_);
  reply.mutable_hello_ok()->set_remembered_body_bytes(options_.remembered_body_bytes);
  peer.state_sent_at = now_;
  peer.identity.link_id = options_.incarnation + id.value;
  reply.mutable_hello_ok()->set_link_id(peer.identity.link_id);
  peers_.emplace(id, std::move(created));
  by_route_[message.peer] = id;
  transport_.set_logged_in(message.peer, true);
  if (hello.kind() == v1::PEER_KIND_ROUTER) lost_routers_.on_up(hello.id());

  log_.info("peer_up", {{"kind", kind_name(hello.kind())}, {"peer", hello.id()}});
  handler_->on_peer_up(id, peer.identity);
  transmit(peer, reply, {});
}

void LinkServer::on_peer_message(Peer& peer, WireMessage& message, v1::PeerFrame& frame) {
  if (frame.has_close()) {
    fail(peer, Status(code_from_number(frame.close().code()), "the peer closed the link"),
         Notify::kNobody, frame.leaves() ? LinkEnding::kLeft : LinkEnding::kOther);
    peer.identity.expires_at.reset();
    return;
  }
  if (peer.link.on_frame(frame.link().epoch(), frame.link().sequence(), now_) !=
      Link::Verdict::kAccept) {
    fail(peer, Status(Code::kStaleEpoch, "frames were lost in transit"), Notify::kPeer);
    return;
  }
  if (frame.has_body_references()) {
    const Status restored = peer.received_bodies.restore(frame.body_references(), message.bodies);
    if (!restored) return fail(peer, restored, Notify::kPeer);
  }
  peer.reconnects = frame.reconnects();
  if (frame.has_heartbeat() || refuse_other_catalog(peer, frame)) return;
  if (must_wait(peer, frame)) {
    defer(peer, std::move(message));
  } else if (!peer.failed) {
    dispatch(peer, frame, std::move(message.bodies));
  }
}

bool LinkServer::must_wait(Peer& peer, const v1::PeerFrame& frame) {
  // Handle a request for catalog updates immediately. The peer needs the reply to synchronize its
  // catalog.
  if (frame.has_catalog_follow()) return false;
  const auto& requests = frame.queue_requests().requests();
  if (requests.size() == 1 && is_for_recovery(requests[0])) return false;
  if (frame.catalog_index() > applied_.index.value && state_.leads_catalog()) {
    fail(
        peer,
        Status(Code::kStaleEpoch,
               fmt::format(
                   "the peer is at catalog index {}, but the catalog leader is at {}: the leader's "
                   "data directory was lost or is an old copy (docs/how-to/recover-the-catalog.md)",
                   frame.catalog_index(), applied_.index.value)),
        Notify::kPeer);
    return false;
  }
  return frame.catalog_index() > applied_.index.value || !peer.deferred.empty() ||
         prepare(frame) == Step::kRetryLater;
}

Step LinkServer::prepare(const v1::PeerFrame& frame) {
  const Step step = handler_->prepare(frame);
  if (step == Step::kRetryLater) awaits_handler_ = true;
  return step;
}

bool LinkServer::refuse_other_catalog(Peer& peer, const v1::PeerFrame& frame) {
  const CatalogPosition remote{frame.catalog_id(), CatalogIndex(frame.catalog_index())};
  if (applied_.fits(remote)) return false;
  // Disconnect the peer, because the same queue id means a different queue in each catalog.
  fail(peer,
       Status(Code::kStaleEpoch,
              "the peer and this node have different catalogs: the leader lost its data directory "
              "and created a new catalog (docs/how-to/recover-the-catalog.md)"),
       Notify::kPeer);
  return true;
}

void LinkServer::defer(Peer& peer, WireMessage message) {
  if (peer.deferred.empty()) handler_->on_peer_deferred(peer.id, true);
  peer.deferred_bytes += deferred_bytes_of(message);
  peer.deferred.push_back(std::move(message));
  if (peer.deferred_bytes > options_.deferred_bytes) {
    fail(peer,
         Status(Code::kResourceError,
                fmt::format(
                    "too many frames are waiting for this node's catalog to advance past index {}",
                    applied_.index.value)),
         Notify::kPeer);
  }
}

void LinkServer::relay(Peer& sender, v1::Relay& message) {
  if (sender.identity.kind != v1::PEER_KIND_ROUTER) return;
  v1::NodeFrame frame;
  v1::Relay& passed = *frame.mutable_relay() = std::move(message);
  for (const auto& [id, peer] : peers_) {
    if (peer->identity.kind != v1::PEER_KIND_ROUTER || peer->failed ||
        peer->identity.id != passed.router())
      continue;
    passed.set_router(sender.identity.id);
    return transmit(*peer, frame, {});
  }
  if (passed.is_reply()) return;
  passed.set_is_reply(true);
  passed.clear_payload();
  transmit(sender, frame, {});
}

void LinkServer::dispatch(Peer& peer, v1::PeerFrame& frame, SharedBytes bodies) {
  if (frame.has_relay()) return relay(peer, *frame.mutable_relay());
  if (std::ranges::any_of(frame.publishes().publishes(), &v1::ShardPublish::has_light_publisher)) {
    for (const auto& [id, other] : peers_) other->is_beside_light_publisher |= id != peer.id;
  }
  for (const v1::ShardPublish& publish : frame.publishes().publishes())
    client_publishes_ += publish.client_publishes();
  const Status handled = handler_->on_peer_frame(peer.id, frame, std::move(bodies));
  if (!handled.is_ok()) fail(peer, handled, Notify::kPeer);
}

bool LinkServer::set_catalog(const CatalogPosition& applied, TimePoint now) {
  if (!std::exchange(awaits_handler_, false) && applied.index == applied_.index) return false;
  applied_ = applied;
  now_ = now;
  for (const auto& [id, peer] : peers_) handle_deferred(*peer);
  reap();
  return true;
}

void LinkServer::handle_deferred(Peer& peer) {
  while (!peer.deferred.empty() && !peer.failed) {
    WireMessage& message = peer.deferred.front();
    v1::PeerFrame* frame = parse(message);
    SEGUE_CHECK(frame != nullptr);  // the frame already parsed once, when it arrived
    if (refuse_other_catalog(peer, *frame) || frame->catalog_index() > applied_.index.value) return;
    if (prepare(*frame) == Step::kRetryLater) return;
    peer.deferred_bytes -= deferred_bytes_of(message);
    SharedBytes bodies = std::move(message.bodies);
    dispatch(peer, *frame, std::move(bodies));
    peer.deferred.pop_front();
    if (peer.deferred.empty()) handler_->on_peer_deferred(peer.id, false);
  }
}

void LinkServer::on_timers(TimePoint now) {
  now_ = now;
  for (const auto& [id, peer] : peers_) {
    const std::string& route = peer->route;
    peer->link.watch_bytes(now, [&] { return transport_.received_bytes(route); });
    if (peer->link.expired(now)) {
      fail(*peer, Status(Code::kTimeout, "the peer missed its heartbeats"), Notify::kPeer,
           LinkEnding::kSilence);
    } else if (peer->link.heartbeat_due(now)) {
      peer->state_sent_at = now;
      v1::NodeFrame frame;
      *frame.mutable_state() = state_;
      transmit(*peer, frame, {});
    }
  }
  reap();
}

TimePoint LinkServer::next_timer() const {
  TimePoint next = TimePoint::max();
  for (const auto& [id, peer] : peers_) next = std::min(next, peer->link.next_timer());
  return next;
}

void LinkServer::set_state(const v1::NodeState& state, TimePoint now) {
  const bool notify = state.leads_catalog() != state_.leads_catalog() ||
                      state.reaches_catalog_leader() != state_.reaches_catalog_leader() ||
                      state.reported_catalog_index() != state_.reported_catalog_index() ||
                      state.catalog_is_slow() != state_.catalog_is_slow() ||
                      state.catalog_term() != state_.catalog_term() ||
                      state.replicates() != state_.replicates() ||
                      state.known_shards() != state_.known_shards() ||
                      state.refuses_publishes() != state_.refuses_publishes() ||
                      state.etcd_problem() != state_.etcd_problem() ||
                      !std::ranges::equal(state.shards(), state_.shards(), same_notice) ||
                      !std::ranges::equal(state.backlogs(), state_.backlogs(), same_backlog) ||
                      !std::ranges::equal(state.routers(), state_.routers()) ||
                      state.blocked_reason() != state_.blocked_reason() ||
                      state.has_little_memory() != state_.has_little_memory() ||
                      state.memory_shortage() != state_.memory_shortage();
  state_ = state;
  now_ = now;
  for (const auto& [id, peer] : peers_) {
    // Send the node's state once per heartbeat interval, or at once if backpressure changed.
    // The state needs its own frame, because a busy link sends no heartbeats that could carry it.
    if (!notify && now - peer->state_sent_at < options_.heartbeat) continue;
    peer->state_sent_at = now;
    v1::NodeFrame frame;
    *frame.mutable_state() = state_;
    transmit(*peer, frame, {});
  }
  reap();
}

std::size_t LinkServer::count_links(v1::PeerKind kind) const {
  return static_cast<std::size_t>(std::ranges::count_if(
      peers_, [kind](const auto& peer) { return peer.second->identity.kind == kind; }));
}

void LinkServer::describe_routers(v1::NodeState& state) {
  auto& versions = *state.mutable_router_versions();
  std::erase_if(refused_routers_,
                [&](const auto& router) { return now_ - router.second.at > kReportRefusalFor; });
  for (const auto& [id, refusal] : refused_routers_) versions[id] = refusal.version;
  for (const auto& [id, peer] : peers_) {
    if (peer->identity.kind != v1::PEER_KIND_ROUTER) continue;
    state.add_routers(peer->identity.id);
    versions[peer->identity.id] = peer->version;
  }
}

void LinkServer::flush(TimePoint now) {
  now_ = now;
  for (const PeerId id : std::exchange(dirty_, {})) {
    const auto found = peers_.find(id);
    if (found == peers_.end()) continue;
    found->second->dirty = false;
    found->second->outbox.flush();
  }
  reap();
}

void LinkServer::close_all(TimePoint now) {
  flush(now);
  for (const auto& [id, peer] : peers_) {
    send_close(
        peer->route, peer->link.epoch(),
        Status(Code::kConnectionForced, fmt::format("node {} is shutting down", options_.node_id)));
  }
  peers_.clear();
  by_route_.clear();
}

void LinkServer::send_now(PeerId peer, v1::NodeFrame& frame) {
  const auto found = peers_.find(peer);
  if (found != peers_.end()) transmit(*found->second, frame, {});
}

void LinkServer::send_transfer_status(PeerId peer, const v1::TransferStatus& status) {
  v1::NodeFrame frame;
  *frame.mutable_transfer_status() = status;
  send_now(peer, frame);
}

void LinkServer::transmit(Peer& peer, v1::NodeFrame& frame,
                          const std::vector<SharedBytes>& bodies) {
  if (peer.failed) return;
  frame.mutable_link()->set_epoch(peer.link.epoch());
  frame.mutable_link()->set_sequence(peer.link.next_sequence(now_));
  frame.mutable_link()->set_acknowledged(peer.link.received());
  const auto send = [&](const auto& sent) {
    return transport_.send_frame(peer.route, frame, sent);
  };
  if (!peer.sent_bodies.send(frame, bodies, now_, send)) {
    fail(peer, Status(Code::kResourceError, "the peer disconnected or stopped reading"),
         Notify::kNobody);
  }
}

void LinkServer::send_close(const std::string& route, std::uint64_t epoch, const Status& reason) {
  v1::NodeFrame frame;
  frame.set_version(member_version());
  frame.mutable_link()->set_epoch(epoch);
  frame.mutable_close()->set_code(static_cast<std::uint32_t>(reason.code()));
  frame.mutable_close()->set_text(reason.message());
  transport_.send(route, frame.SerializeAsString(), {});
}

void LinkServer::fail(Peer& peer, const Status& reason, Notify notify, LinkEnding ending) {
  if (peer.failed) return;
  peer.failed = true;
  peer.identity.ending = ending;
  peer.identity.expires_at = peer.link.expires_at();
  failed_.push_back(peer.id);
  log_.info("peer_down", {{"kind", kind_name(peer.identity.kind)},
                          {"peer", peer.identity.id},
                          {"code", reason.code()},
                          {"reason", reason}});
  if (notify == Notify::kPeer) send_close(peer.route, peer.link.epoch(), reason);
}

void LinkServer::reap() {
  while (!failed_.empty()) {
    for (const PeerId id : std::exchange(failed_, {})) {
      const auto found = peers_.find(id);
      if (found == peers_.end()) continue;
      const std::unique_ptr<Peer> peer = std::move(found->second);
      peers_.erase(found);
      by_route_.erase(peer->route);
      transport_.set_logged_in(peer->route, false);
      if (peer->identity.kind == v1::PEER_KIND_ROUTER) lost_routers_.on_lost(peer->identity, now_);
      handler_->on_peer_lost(id, peer->identity);
    }
  }
}

PeerOutbox* LinkServer::outbox(PeerId id) {
  const auto found = peers_.find(id);
  if (found == peers_.end() || found->second->failed) return nullptr;
  if (!std::exchange(found->second->dirty, true)) dirty_.push_back(id);
  return &found->second->outbox;
}

void LinkServer::confirm(PeerId peer, v1::ShardConfirm confirm) {
  PeerOutbox* const to = outbox(peer);
  if (to == nullptr) return;
  confirm.set_beside_light_publisher(
      std::exchange(peers_.at(peer)->is_beside_light_publisher, false));
  to->add(std::move(confirm));
}
void LinkServer::deliver(PeerId peer, v1::NodeDelivery delivery, std::vector<SharedBytes> bodies) {
  if (PeerOutbox* to = outbox(peer)) to->add(std::move(delivery), std::move(bodies));
}
void LinkServer::consumer_event(PeerId peer, v1::ConsumerEvent event) {
  if (PeerOutbox* to = outbox(peer)) to->add(std::move(event));
}
void LinkServer::queue_reply(PeerId peer, v1::QueueReply reply, std::vector<SharedBytes> bodies) {
  if (PeerOutbox* to = outbox(peer)) to->add(std::move(reply), std::move(bodies));
}
void LinkServer::catalog_reply(PeerId peer, v1::CatalogReply reply) {
  if (PeerOutbox* to = outbox(peer)) to->add(std::move(reply));
}
void LinkServer::catalog_feed(PeerId peer, v1::CatalogFeed feed) {
  if (PeerOutbox* to = outbox(peer)) to->add(std::move(feed));
}

}  // namespace segue::node
