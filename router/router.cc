#include "router/router.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/monitoring/cluster_health.h"
#include "common/process/machine.h"
#include "common/proto_helpers/error_cause.h"
#include "common/proto_helpers/listing.h"
#include "router/audit/audit_log.h"
#include "router/catalog/catalog_follower.h"
#include "router/catalog/catalog_requests.h"
#include "router/catalog/catalog_view.h"
#include "router/catalog/connection_fences.h"
#include "router/catalog/departed_routers.h"
#include "router/catalog/exclusive_queues.h"
#include "router/catalog/queue_lookup.h"
#include "router/catalog/stopped_queues.h"
#include "router/catalog/vhost_usage.h"
#include "router/core/session_core.h"
#include "router/delivery/delivery_path.h"
#include "router/flow/delivery_memory.h"
#include "router/flow/upload_memory.h"
#include "router/login/authenticator.h"
#include "router/login/token_verifier.h"
#include "router/memory/memory_governor.h"
#include "router/memory/request_pool.h"
#include "router/nodes/catalog_leader_tracker.h"
#include "router/nodes/node_probes.h"
#include "router/nodes/node_requests.h"
#include "router/nodes/node_table.h"
#include "router/nodes/partition_requests.h"
#include "router/nodes/shard_leaders.h"
#include "router/nodes/shard_routes.h"
#include "router/protocols/zmq/client_server.h"
#include "router/publish/publish_path.h"
#include "router/requests/cluster_report.h"
#include "router/requests/list_requests.h"
#include "router/requests/local_clients.h"
#include "router/requests/queue_requests.h"
#include "router/requests/request_path.h"
#include "router/requests/topology_requests.h"
#include "router/router_snapshot.h"
#include "router/session/session_table.h"

namespace segue::router {

namespace {

constexpr const char* kShutdownReason =
    "the router is shutting down; use another router or retry later";

// How long catalog changes wait for an unavailable catalog leader.
constexpr Duration kLeaderWait = std::chrono::seconds(3);

SessionCore::Options core_options(const ClusterConfig& config, const MemoryShares& shares) {
  return {config.limits, config.timeouts.request, shares.sessions()};
}

Authenticator::Options login_options(const ClusterConfig& config, const MemoryShares& shares) {
  const std::uint64_t hashes =
      std::min(shares.password_hashes(), static_cast<std::uint64_t>(usable_cores()));
  return {config.security.require_login || config.oauth.enabled(),
          std::clamp<std::size_t>(hashes, 1, kMaxBackgroundTasks - TokenVerifier::kBackgroundTasks),
          config.security.allow_remote_guest};
}

}  // namespace

/// The router's components, declared in dependency order.
struct Router::Components final : CatalogView::Observer, ShardRoutes::Listener {
  Components(const ClusterConfig& config, const std::string& router_id, ClientOutput& clients,
             const Clock& clock, Random& random, Logger& logger, const RunInBackground& background)
      : time{clock.now(), clock.wall_ms()},
        log(logger),
        shares{config.find_router(router_id)->memory_limit},
        request_pool(shares.request_bytes()),
        incarnation(random.next_u64()),
        delivery_memory(shares.max_session_bytes(), time),
        upload_memory(shares.max_session_bytes(), time),
        sessions(random.next_u64() << kSessionNumberBits),
        // Wait for the catalog leader for only half the request timeout, so that the client gets a
        // reply before its own timeout expires.
        catalog(time, config.timeouts.request / 2, shares.hash_ring_bytes()),
        audit(catalog, time, log),
        leaders(catalog.state(), nodes),
        catalog_leader(catalog.state(), nodes, leaders),
        follower(nodes, catalog_leader, catalog, time, log),
        probes(catalog.state(), time),
        routes(shares.request_bytes(), catalog.state(), leaders, nodes, time, *this),
        node_requests(config.timeouts.request, routes, time),
        catalog_requests(nodes, catalog_leader, catalog.state(), random, kLeaderWait,
                         config.timeouts.request, time),
        fences({shares.ended_connections(), config.timeouts.shard_unavailable_timeout}, clock,
               {nodes, node_requests, catalog, catalog_leader, catalog_requests}, time),
        lookup(router_id, incarnation, catalog, leaders),
        usage(catalog, nodes, node_requests, time),
        stopped(catalog, nodes,
                [this](const Session& session, QueueId queue) {
                  return delivery.consumes_from(session, queue);
                }),
        publish({config.limits, shares.fan_out_bytes(), config.timeouts.shard_unavailable_timeout,
                 catalog, sessions, budget, time, audit, log},
                usage, stopped, routes, shares),
        delivery(config.limits, shares.partition_subscriptions(), config.timeouts, catalog, routes,
                 sessions, node_requests, delivery_memory, time, log),
        memory(shares, config.timeouts.shard_unavailable_timeout, sessions, delivery,
               delivery_memory, upload_memory, publish, time, log),
        topology(catalog, lookup, catalog_requests, node_requests, config.timeouts.request, time),
        departed(router_id, config.timeouts, catalog, nodes, catalog_requests, time, log),
        peers(router_id, catalog, nodes, departed, sessions, time,
              [this](const v1::RouterQuery& query) { return answer(query); }),
        queues(lookup, node_requests, delivery, peers),
        takes(lookup, node_requests, routes, sessions, time),
        jobs(lookup, queues, takes),
        gets(lookup, delivery.gets(), publish, sessions, time),
        lists(lookup, node_requests, usage, sessions, budget),
        report(config, router_id, catalog, leaders, catalog_leader, nodes, publish, memory,
               sessions, time),
        balancer(config, router_id,
                 {catalog, nodes, node_requests, catalog_requests, report, time, log}),
        cluster(balancer, sessions, catalog.state(), nodes, node_requests, probes, topology,
                report),
        mover(router_id, config.timeouts.shutdown, catalog, delivery, time),
        local_clients(incarnation, catalog, sessions, delivery, memory, publish.stats(), report,
                      mover, time),
        connections(catalog, sessions, peers, report, budget),
        history(router_id, catalog, nodes, node_requests, sessions, time,
                [this] { return report.report(); }),
        traces(config.mqtt.exchange, publish.traces(), catalog, sessions, peers, nodes,
               node_requests, random, time),
        explainer(config.mqtt.exchange, catalog, sessions),
        attention(lookup, leaders, node_requests, peers, sessions, budget, time),
        requests(config.limits.max_requests_in_flight, request_pool, catalog, sessions,
                 {topology, queues, takes, jobs, gets, delivery, lists, cluster, connections,
                  history, traces, explainer, attention},
                 budget, audit, time),
        exclusive(lookup, catalog_requests, sessions, time, log),
        authenticator(login_options(config, shares), catalog, catalog_requests, background, time,
                      audit),
        tokens(config.oauth, background, time, log),
        core(core_options(config, shares),
             {publish, delivery, requests, exclusive, authenticator, tokens, audit}, catalog,
             leaders, sessions, time, log),
        server({config.limits, shares.frame_fields(), config.timeouts.heartbeat, config.cluster,
                router_id},
               core, clients, time, log),
        wire_config(config),
        wire({wire_config, shares, incarnation, core, catalog, peers, fences, upload_memory, time,
              log}) {
    catalog.set_observer(this);
    memory.set_max_sessions(config.limits.max_sessions);
    if (tokens.enabled()) audit.enable();
  }

  void on_queue_created(const v1::QueueDefinition& queue) override {
    exclusive.on_queue_created(queue);
  }
  void on_partitions_changed(const v1::QueueDefinition& queue) override {
    delivery.on_partitions_changed(queue);
  }
  void on_queue_deleted(QueueId queue) override {
    exclusive.on_queue_deleted(queue);
    delivery.on_queue_deleted(queue);
  }
  void on_vhost_closed() override {
    core.on_vhost_closed();
    for (const auto& [name, protocol] : wire.protocols()) protocol->on_vhost_closed();
  }
  void on_users_changed() override {
    core.on_users_changed();
    delivery.on_users_changed();
  }
  void on_user_deleted(const std::string& name) override { core.on_user_deleted(name); }
  void on_members_changed() override { members_listener(); }
  void on_catalog_replaced() override {
    members_listener();
    on_vhost_closed();
    on_users_changed();
    exclusive.on_catalog_replaced();
    delivery.on_catalog_replaced();
  }

  void on_route_switched(const ShardRoute& route) override {
    publish.shards().on_route_switched(route);
    node_requests.on_route_switched(route);
  }
  void on_consumers_lost(const ShardRoute& route) override { delivery.on_consumers_lost(route); }
  void on_route_opened(const ShardRoute& route) override {
    publish.shards().on_route_opened(route);
    node_requests.send_waiting();
  }

  /// Follows changes of the shard leaders and the catalog leader, and reports clock skew.
  void on_node_state(Node& node) {
    if (node.measure_clock_skew(time.wall_ms)) {
      log.warn("clock_skew",
               {{"node", node.id},
                {"node_ahead_ms", node.clock_skew_ms},
                {"advice", "delays and TTLs will be inexact; synchronize the clocks"}});
    }
    fences.clock().observe(node.state.cluster_time());
    departed.on_node_state(node);
    leaders.on_node_state(node);
    routes.follow_leaders();
    if (catalog_leader.on_node_state(node)) {
      follower.on_node_up(node);
      catalog_requests.send_waiting();
    }
    // A former leader may be cut off from the other nodes, so get the next changes from them too.
    if (leaders.can_fail_over(kCatalogShard)) follower.follow_all_if_leaderless();
    renew_catalog_lease();
  }

  /// Returns FRAME_ERROR if the frame is invalid.
  Status on_replies(Node& node, v1::QueueReplies& replies, const SharedBytes& bodies) {
    std::uint64_t offset = 0;
    for (v1::QueueReply& reply : *replies.mutable_replies()) {
      const std::uint64_t size = reply.delivery().body_bytes();
      if (size > bodies.size() - offset)
        return Status(Code::kFrameError, "replies declare more body bytes than the frame contains");
      SharedBytes own = bodies.slice(offset, size);
      offset += size;
      Result<Reservation> reserved = delivery_memory.receive(node, reply.delivery());
      if (!reserved) return reserved.status();
      if (reserved->bytes() > 0) own = delivery_memory.bodies().add(own, 0, std::move(*reserved));
      node_requests.on_reply(node, reply, std::move(own));
    }
    return Status::ok();
  }

  v1::Reply answer(const v1::RouterQuery& query) {
    if (query.request().has_trace()) return traces.answer(query.request().trace());
    const bool is_announcement = !query.claims().empty() || !query.released().empty();
    v1::Reply reply = is_announcement ? v1::Reply() : local_clients.answer(query);
    for (const auto& [name, protocol] : wire.protocols()) protocol->on_router_query(query, reply);
    return reply;
  }

  void update_backlogs() {
    stopped.update();
    publish.on_backlogs_changed();
  }

  void renew_catalog_lease() {
    follower.renew_lease();
    publish.queues().resume_deferred();
  }

  std::function<void()> members_listener = [] {};
  LoopTime time;
  /// The CPU time of one loop iteration for routing and for the permission checks of requests.
  RoutingBudget budget;
  /// Set when a node goes down, which can queue new outgoing frames. Tells end_iteration() to flush
  /// again so that they are sent.
  bool node_went_down = false;
  Logger& log;
  const MemoryShares shares;
  RequestPool request_pool;
  const std::uint64_t incarnation;
  NodeTable nodes;
  DeliveryMemory delivery_memory;
  UploadMemory upload_memory;
  SessionTable sessions;
  CatalogView catalog;
  AuditLog audit;
  ShardLeaders leaders;
  CatalogLeaderTracker catalog_leader;
  CatalogFollower follower;
  NodeProbes probes;
  ShardRoutes routes;
  NodeRequests node_requests;
  CatalogRequests catalog_requests;
  ConnectionFences fences;
  QueueLookup lookup;
  VhostUsage usage;
  StoppedQueues stopped;
  PublishPath publish;
  DeliveryPath delivery;
  MemoryGovernor memory;
  TopologyRequests topology;
  DepartedRouters departed;
  RouterPeers peers;
  QueueRequests queues;
  TakeRequests takes;
  JobRequests jobs;
  GetRequests gets;
  ListRequests lists;
  ClusterReport report;
  ClusterBalancer balancer;
  ClusterRequests cluster;
  SessionMover mover;
  LocalClients local_clients;
  SessionRequests connections;
  ClusterHistory history;
  TraceRequests traces;
  RouteExplainer explainer;
  QueueAttention attention;
  RequestPath requests;
  ExclusiveQueues exclusive;
  Authenticator authenticator;
  TokenVerifier tokens;
  SessionCore core;
  ClientServer server;
  ClusterConfig wire_config;
  WireServer wire;
};

Router::Router(const ClusterConfig& config, const std::string& router_id, ClientOutput& clients,
               const Clock& clock, Random& random, Logger& log, const RunInBackground& background)
    : clock_(clock),
      components_(std::make_unique<Components>(
          config, router_id, clients, clock, random, log, [this, background](Task work, Task done) {
            background(std::move(work), [this, done = std::move(done)] {
              update_time();
              done();
            });
          })) {}

Router::~Router() = default;

void Router::update_time() {
  components_->time.now = clock_.now();
  components_->time.wall_ms = clock_.wall_ms();
  components_->time.recent_pause = clock_.recent_pause();
}

std::uint64_t Router::incarnation() const {
  return components_->incarnation;
}

void Router::set_limits(const ClusterConfig& config) {
  components_->publish.set_limits(config.limits);
  components_->delivery.set_limits(config.limits);
  components_->memory.set_max_sessions(config.limits.max_sessions);
  components_->requests.set_max_in_flight(config.limits.max_requests_in_flight);
  components_->core.set_options(core_options(config, components_->shares));
  components_->server.set_max_message_bytes(config.limits.max_message_bytes);
  components_->wire_config.limits = config.limits;
  components_->report.set_automatic_moves(automatic_moves(config));
}

std::size_t Router::share_descriptors(std::size_t descriptors) {
  const std::size_t sockets = socket_count();
  // A ZeroMQ client has a session but no socket here, and a socket may have no session yet.
  const std::size_t zmq_clients = std::max(session_count(), sockets) - sockets;
  components_->wire.set_max_connections(descriptors - std::min(descriptors, zmq_clients));
  return descriptors - std::min(descriptors, sockets);
}

WireServer& Router::wire_server() {
  return components_->wire;
}

void Router::add_node(const std::string& id, const std::string& endpoint, NodeChannel& channel) {
  components_->nodes.add(id, endpoint, channel).last_frame_at = components_->time.now;
}

void Router::remove_node(const std::string& id) {
  on_node_down(id, "it is not a member of the cluster");
  components_->usage.forget_node(id);
  components_->nodes.remove(id);
  components_->stopped.update();
}

void Router::set_members_listener(std::function<void()> listener) {
  components_->members_listener = std::move(listener);
}

const CatalogView& Router::catalog() const {
  return components_->catalog;
}

NodeProbes& Router::probes() {
  return components_->probes;
}

// ---- clients

void Router::on_client_message(WireMessage& message) {
  update_time();
  components_->memory.on_input(message.header.size() + message.bodies.size());
  components_->server.on_message(message);
}

void Router::on_socket_event(tcp::SocketEvent& event) {
  // Skip reading the clock for incoming data. It is only buffered here, and end_iteration() updates
  // the time before it parses the data.
  if (event.type != tcp::SocketEvent::Type::kData) update_time();
  components_->memory.on_input(event.data().size());
  components_->wire.on_event(event);
}

SessionCore& Router::session_core() {
  update_time();
  return components_->core;
}

// ---- nodes

void Router::on_node_up(const std::string& id, const v1::PeerHelloOk& hello) {
  update_time();
  Node* node = components_->nodes.find(id);
  if (node == nullptr) return;
  node->up = true;
  node->last_frame_at = components_->time.now;
  node->down_reason.clear();
  node->hello = hello;
  node->state = hello.state();
  components_->log.info("node_up", {{"node", id},
                                    {"incarnation", hello.incarnation()},
                                    {"catalog_leader", hello.catalog_leader()}});
  components_->departed.on_node_up(*node);
  // This comes first, so that the node refuses the resent writes of displaced connections.
  components_->fences.on_node_up(*node);
  components_->leaders.on_node_state(*node);
  components_->catalog_leader.on_node_up(*node);
  components_->follower.on_node_up(*node);
  components_->routes.on_node_up(*node);
  // Notify the publish path before the request paths, so that resent publishes reach the node ahead
  // of newer requests such as a purge.
  components_->publish.shards().on_node_up(*node);
  components_->update_backlogs();
  components_->delivery.on_node_up(*node);
  components_->node_requests.send_waiting();
  components_->catalog_requests.send_waiting();
}

void Router::on_link_expired(const std::string& id) {
  if (Node* node = components_->nodes.find(id)) node->link_expired = true;
}

bool Router::can_fail_over() const {
  return components_->leaders.can_fail_over(kCatalogShard);
}

void Router::on_node_down(const std::string& id, const std::string& reason) {
  update_time();
  Node* node = components_->nodes.find(id);
  if (node == nullptr) return;
  node->down_reason = reason;
  node->link_expired = false;
  if (!std::exchange(node->up, false)) return;
  components_->catalog_leader.forget(*node);
  components_->node_went_down = true;
  node->outbox.clear();
  components_->delivery_memory.on_node_down(*node);
  components_->log.warn("node_down", {{"node", id}, {"reason", reason}});
  components_->node_requests.on_node_down(*node);
  components_->catalog_requests.on_node_down(*node);
  components_->follower.on_node_down(*node);
  components_->follower.renew_lease();
  components_->publish.shards().on_node_down(*node);
  components_->delivery.on_node_down(*node);
  components_->routes.on_node_down(*node);
  components_->stopped.update();
  // The nodes that take over its shards will report the same bytes, which must not count twice.
  if (can_fail_over()) components_->usage.forget_node(id);
}

Status Router::on_node_frame(const std::string& id, v1::NodeFrame& frame,
                             const SharedBytes& bodies) {
  update_time();
  Node* node = components_->nodes.find(id);
  if (node == nullptr || !node->up) return Status::ok();
  node->last_frame_at = components_->time.now;
  if (!frame.has_state()) node->last_traffic_at = components_->time.now;
  components_->memory.on_input(bodies.size());
  const auto on_confirms = [&](const v1::ShardConfirms& all) {
    for (const v1::ShardConfirm& confirm : all.confirms()) {
      components_->publish.shards().on_confirm(*node, confirm);
    }
  };
  switch (frame.body_case()) {
    case v1::NodeFrame::kConfirms:
      on_confirms(frame.confirms());
      break;
    case v1::NodeFrame::kDeliveries:
      on_confirms(frame.deliveries().confirms());
      return components_->delivery.on_deliveries(*node, *frame.mutable_deliveries(), bodies);
    case v1::NodeFrame::kConsumerEvents:
      relay_rate_use(components_->catalog.state(), components_->routes, *node,
                     frame.consumer_events());
      components_->delivery.on_consumer_events(*node, frame.consumer_events());
      for (const v1::ConsumerEvent& event : frame.consumer_events().events())
        SEGUE_RETURN_IF_ERROR(components_->delivery_memory.on_event(*node, event));
      break;
    case v1::NodeFrame::kQueueReplies:
      return components_->on_replies(*node, *frame.mutable_queue_replies(), bodies);
    case v1::NodeFrame::kCatalogReplies:
      for (v1::CatalogReply& reply : *frame.mutable_catalog_replies()->mutable_replies()) {
        components_->catalog_requests.on_reply(*node, reply);
      }
      break;
    case v1::NodeFrame::kCatalogFeed:
      components_->follower.on_feed(*node, frame.catalog_feed());
      components_->leaders.on_catalog_changed();
      components_->catalog_leader.drop_replaced_leaders();
      components_->routes.follow_leaders();
      components_->renew_catalog_lease();
      break;
    case v1::NodeFrame::kRelay:
      components_->peers.on_relay(*node, *frame.mutable_relay());
      break;
    case v1::NodeFrame::kState:
      node->state = frame.state();
      components_->update_backlogs();
      components_->on_node_state(*node);
      components_->publish.shards().on_node_state(*node);
      break;
    default:
      // Ignore frame types added by newer protocol versions.
      break;
  }
  return Status::ok();
}

// ---- the loop

void Router::on_tick() {
  update_time();
  components_->catalog.on_tick();
  components_->renew_catalog_lease();
  components_->routes.on_tick();
  components_->catalog_requests.on_tick();
  components_->node_requests.on_tick();
  components_->publish.on_tick();
  components_->delivery.on_tick();
  components_->exclusive.on_tick();
  components_->departed.on_tick();
  components_->memory.on_tick();
  components_->delivery_memory.on_tick();
  components_->catalog_requests.set_short_of_memory(components_->memory.exhausted());
  components_->core.set_room_for_lightweight(components_->memory.has_room_for_lightweight());
  components_->usage.on_tick();
  components_->lists.on_tick();
  components_->takes.on_tick();
  components_->publish.stats().on_tick();
  components_->publish.traces().on_tick(components_->time.now);
  components_->peers.on_tick();
  components_->fences.on_tick();
  components_->history.on_tick();
  components_->balancer.on_tick([this] { return components_->history.is_recorder(); });
  components_->explainer.on_tick();
  components_->attention.on_tick();
  components_->requests.on_tick();
  components_->audit.on_tick();
  components_->log.on_tick();
  components_->authenticator.on_tick();
  components_->tokens.on_tick();
  components_->core.on_tick();
  components_->server.on_tick(components_->nodes.any_congested());
  components_->wire.on_tick();
}

void Router::set_listeners(std::vector<v1::Listener> listeners) {
  components_->report.set_listeners(std::move(listeners));
}

void Router::on_memory_measured(std::uint64_t live_bytes, std::uint64_t resident_bytes) {
  components_->memory.on_measured(live_bytes);
  components_->report.set_resident_bytes(resident_bytes);
}

bool Router::has_pending_work() const {
  return components_->publish.queues().awaits_cpu_time() ||
         components_->delivery.has_pending_work() || components_->wire.has_pending_work();
}

TimePoint Router::next_timer() const {
  return std::min(components_->delivery.next_timer(), components_->nodes.next_timer());
}

void Router::end_iteration() {
  update_time();
  components_->delivery.run_timers();
  components_->delivery.recheck_access();
  components_->delivery.continue_resizes();
  components_->publish.queues().run();
  components_->wire.begin_iteration();
  // A failed send marks its node as down, which can queue more output for clients and other nodes.
  // No event would wake the loop for that output, so repeat until no further node goes down. Wire
  // protocols likewise answer the session core's output with new calls to it.
  bool used_core = false;
  do {
    components_->node_went_down = false;
    components_->lists.end_iteration();
    components_->publish.end_iteration();
    components_->gets.end_iteration();
    components_->core.end_iteration();
    components_->fences.end_iteration();
    components_->delivery_memory.end_iteration();
    components_->upload_memory.end_iteration();
    components_->nodes.flush(components_->catalog.state(), components_->time.now);
    used_core = components_->wire.end_iteration();
  } while (used_core || components_->node_went_down);
}

void Router::begin_drain() {
  update_time();
  components_->core.begin_drain();
  components_->publish.shards().begin_drain();
  for (const auto& [name, protocol] : components_->wire.protocols()) protocol->begin_drain();
  components_->sessions.for_each([&](Session& session) {
    if (session.open() && session.identity().accepts_reconnect)
      components_->mover.ask_to_move(session, kShutdownReason);
  });
}

bool Router::drained() const {
  Components& parts = *components_;
  const auto is_drained = [](const auto& protocol) { return protocol.second->drained(); };
  if (!std::ranges::all_of(parts.wire.protocols(), is_drained)) return false;
  if (parts.publish.shards().in_flight() == 0 && parts.publish.queues().drained()) return true;
  // The clients that are leaving may still publish, which must not delay the others.
  bool has_unconfirmed = false;
  parts.sessions.for_each_active([&](const Session& session) {
    has_unconfirmed |= !session.is_leaving() && session.ledger()->unconfirmed() > 0;
  });
  return !has_unconfirmed && has_leaving_sessions();
}

bool Router::has_leaving_sessions() const {
  bool found = false;
  components_->sessions.for_each([&](const Session& session) { found |= session.is_leaving(); });
  return found;
}

std::uint64_t Router::close_sessions() {
  update_time();
  const Status reason =
      with_cause(Status(Code::kConnectionForced, kShutdownReason), Cause::ROUTER_SHUTDOWN);
  std::uint64_t unconfirmed = components_->publish.held().messages();
  components_->sessions.for_each([&](Session& session) {
    if (session.is_leaving()) return;
    unconfirmed += session.ledger()->unconfirmed();
    session.close(reason);
  });
  components_->core.end_iteration();
  components_->tokens.stop();
  end_iteration();
  return unconfirmed;
}

void Router::end_grace_period() {
  components_->sessions.for_each([](Session& session) { session.set_leaving({}); });
}

std::string_view Router::why_not_ready() const {
  if (!components_->core.check_accepting()) return "shutting down";
  if (components_->leaders.catalog_is_lost()) return kEmptyNodesProblem;
  if (!components_->catalog.ready()) return "waiting for the catalog from a node";
  const std::string_view cut_off = components_->follower.why_cut_off();
  if (!cut_off.empty() || components_->catalog.complete()) return cut_off;
  return "waiting for the catalog leader, because this router's catalog may be incomplete";
}

std::unique_ptr<metrics::Snapshot> Router::snapshot() const {
  Components& parts = *components_;
  v1::RouterQuery everyone;
  everyone.set_sees_all(true);
  auto snapshot = std::make_unique<RouterSnapshot>(
      parts.lookup.router_id(), parts.publish, parts.delivery, parts.sessions, parts.memory,
      parts.catalog, parts.nodes, parts.authenticator, parts.tokens, parts.report.report(),
      parts.local_clients.stalled_consumers(everyone));
  snapshot->add(parts.delivery_memory);
  snapshot->add(parts.upload_memory);
  snapshot->add(parts.local_clients.holders_in_long_wait(everyone));
  for (const auto& [name, protocol] : parts.wire.protocols())
    protocol->add_metrics(snapshot->report());
  return snapshot;
}

std::uint64_t Router::session_bytes() const {
  return components_->memory.charged_bytes();
}

std::uint64_t Router::delivery_bytes() const {
  return components_->delivery_memory.used_bytes();
}

std::uint64_t Router::upload_bytes() const {
  return components_->upload_memory.used_bytes();
}

std::size_t Router::session_count() const {
  return components_->sessions.size();
}

std::size_t Router::socket_count() const {
  return components_->wire.connection_count();
}

std::size_t Router::retained_count() const {
  return components_->publish.shards().pending() + components_->delivery.retained_count() +
         components_->requests.retained_count() + components_->node_requests.pending() +
         components_->catalog_requests.pending() + components_->exclusive.retained_count();
}

}  // namespace segue::router
