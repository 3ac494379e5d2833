#include "router/router_process.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <utility>
#include <vector>

#include "common/base/clock.h"
#include "common/base/random.h"
#include "common/config/config_security.h"
#include "common/config/config_values.h"
#include "common/config/listeners.h"
#include "common/process/descriptor_limit.h"
#include "common/process/logging.h"
#include "common/process/machine.h"
#include "common/tcp_server/server.h"
#include "common/text/host_port.h"
#include "common/zmq/listener.h"
#include "common/zmq/mailbox.h"
#include "router/api/management_server.h"
#include "router/base/errors.h"
#include "router/base/memory_shares.h"
#include "router/base/worker_pool.h"
#include "router/catalog/catalog_view.h"
#include "router/certificate_watcher.h"
#include "router/node_links.h"
#include "router/protocols/amqp/protocol.h"
#include "router/protocols/amqp10/protocol.h"
#include "router/protocols/mqtt/protocol.h"
#include "router/protocols/stomp/protocol.h"
#include "router/protocols/zmq/client_output.h"
#include "router/router.h"

namespace segue::router {

namespace {

// Limits the client frames read per loop iteration. A higher limit produces larger batches for the
// nodes, but adds latency.
constexpr int kMaxClientFramesPerIteration = 64;
// Also limits their time, so that expensive requests do not delay confirms and deliveries.
constexpr Duration kClientTimePerIteration = std::chrono::milliseconds(5);
constexpr Duration kTick = std::chrono::milliseconds(50);
// Approximate memory per client connection, mostly ZeroMQ buffers.
constexpr std::uint64_t kSessionBytes = 64u << 10;
// How long shutdown waits for the final Close frames to be sent.
constexpr std::chrono::milliseconds kLinger{500};
// A client is disconnected when its unread replies exceed this multiple of max_frame_bytes.
constexpr std::uint64_t kUnreadFrames = 2;
// ZeroMQ's queue limit for connections to nodes, in frames. It is deliberately high, because
// Segue's own flow control already limits that traffic.
constexpr int kNodeHighWaterMark = 100'000;

Listener::Options client_listener(const ClusterConfig& config, std::size_t descriptors,
                                  std::uint64_t memory_limit) {
  const LimitsConfig& limits = config.limits;
  Listener::Options options;
  options.limits.login_timeout = config.timeouts.login;
  options.limits.max_connections = descriptors;
  options.limits.memory_limit = memory_limit;
  options.limits.max_input_bytes = limits.publish_credit_bytes + 2 * limits.max_frame_bytes;
  options.max_unread_bytes = kUnreadFrames * limits.max_frame_bytes;
  // Let ZeroMQ accept frames of up to twice the configured limit, so that the router can answer an
  // oversized frame with an error. Above that size, ZeroMQ silently drops the connection.
  options.socket.max_frame_bytes = static_cast<std::int64_t>(2 * limits.max_frame_bytes);
  options.socket.linger = kLinger;
  return options;
}

ZmqSocket::Options node_socket(const ClusterConfig& config) {
  ZmqSocket::Options options;
  options.curve = config.security.cluster_keys;
  options.high_water_mark = kNodeHighWaterMark;
  return options;
}

/// Returns null unless the listener is for WebSocket.
std::shared_ptr<tcp::WebSocketOptions> websocket_options(const ClusterConfig& config,
                                                         const ListenerConfig& listener) {
  if (listener.websocket == nullptr) return nullptr;
  const WebSocketSettings settings = listener.websocket(config);
  tcp::WebSocketOptions options{.subprotocols = settings.subprotocols,
                                .allowed_origins = settings.allowed_origins,
                                .origins_key = fmt::format("{}.allowed_origins", listener.protocol),
                                .is_text = settings.is_text};
  // Any page can make a browser connect to its own machine, and present its user's certificate.
  const bool needs_password = config.security.require_login && !settings.allows_anonymous &&
                              !(listener.tls && config.tls.require_client_certificate);
  if (options.allowed_origins.empty()) {
    options.admits_foreign_pages = needs_password;
    options.allowed_origins = {"*://localhost", "*://localhost:*", "*://127.0.0.1",
                               "*://127.0.0.1:*"};
  }
  return std::make_shared<tcp::WebSocketOptions>(std::move(options));
}

}  // namespace

std::uint64_t reserved_descriptors(const RouterConfig& self, std::size_t nodes) {
  const auto listeners = static_cast<std::size_t>(
      std::ranges::count(enabled_listeners(self), "http", &ListenerConfig::protocol));
  return 48 + 8 * nodes + listeners * api::ManagementServer::max_connections(self) +
         (self.metrics_listen.empty() ? 0 : metrics::Exporter::kDescriptors);
}

Status check_certificate(const ClusterConfig& config, const std::string& id) {
  for (const RouterConfig& router : config.routers) {
    if (!uses_tls(router) || (!id.empty() && router.id != id)) continue;
    return tcp::load_certificate(config.tls).status();
  }
  return {};
}

class RouterProcessImpl final : public RouterProcess, private ClientOutput {
 public:
  RouterProcessImpl(const ClusterConfig& config, const std::string& router_id, ServiceLoop& loop,
                    LocalNode local_node);

  Status start() override;
  void run_iteration() override;
  void serve_node_frames() override;
  Duration idle_time() const override;
  /// Waits up to timeouts.shutdown for in-flight publishes to be confirmed, API requests to be
  /// answered and native clients to leave, and then disconnects the clients. A second call ends the
  /// wait.
  void stop(int signal) override;
  bool is_finished() const override { return state_ == State::kFinished; }
  Status reload(const ClusterConfig& config) override;
  void on_memory_measured(MemoryUse use) override {
    router_.on_memory_measured(use.live, use.resident);
  }
  std::uint64_t load_bytes() const override;
  std::string why_not_ready() override { return std::string(router_.why_not_ready()); }
  std::unique_ptr<metrics::Snapshot> snapshot() override { return router_.snapshot(); }
  std::uint64_t session_bytes() const override { return router_.session_bytes(); }

 private:
  enum class State {
    kServing,
    kDraining,   // publishes and requests are being finished
    kLeaving,    // only the native clients that are finishing their work remain
    kLingering,  // the clients of wire protocols may read the reason for the close, and answer
    kFinished,
  };

  bool send(std::string_view peer, std::string header, const std::vector<SharedBytes>& bodies,
            bool with_bodies, ZmqSocket::Bound bound) override;
  std::uint64_t received_bytes(const std::string& peer) override {
    return clients_.received_bytes(peer);
  }
  std::uint64_t delivered_bytes(std::string_view peer) override {
    return clients_.delivered_bytes(peer);
  }
  bool has_read_all(std::string_view peer) override { return clients_.has_read_all(peer); }
  SocketEnds ends(std::string_view peer) override { return clients_.ends(peer); }
  std::uint64_t unsent_bytes(std::string_view peer) override { return clients_.unsent_bytes(peer); }
  void disconnect(std::string_view peer) override { clients_.close(peer); }
  void set_logged_in(std::string_view peer, bool logged_in) override {
    clients_.set_logged_in(peer, logged_in);
  }
  void extend_login(std::string_view peer, Duration extra) override {
    clients_.extend_login(peer, extra);
  }
  void renew_login(std::string_view peer) override { clients_.renew_login(peer); }
  std::unique_ptr<LinkTransport> connect(const std::string& endpoint);
  /// Returns the number of file descriptors that client connections may use.
  std::size_t client_descriptors(std::size_t nodes) const;
  /// Logs if descriptors or memory allow fewer sessions than limits.max_sessions.
  void report_session_limits();
  /// Passes frames from ZeroMQ clients to the router. Returns true if more may be waiting.
  bool read_client_frames(TimePoint now);
  void tick();
  void add_listener(const ListenerType& type, const std::string& bound);
  void report_listeners();
  Status load_certificate(const ClusterConfig& config);
  void serve_certificate(const tcp::Certificate& certificate);
  /// Runs `work` on another thread, and then `done` on the loop's thread.
  void run_in_background(Task work, Task done);
  /// Opens a listener of the API or of a wire protocol, and returns its bound address.
  Result<std::string> bind(const ListenerConfig& listener);
  Status listen(const ListenerConfig& listener);
  void continue_shutdown(TimePoint now);

  const ClusterConfig& config_;
  const RouterConfig& self_;
  const LocalNode local_node_;
  Logger& log_;
  const Clock& clock_;
  Poller& poller_;
  SystemRandom random_;
  ZmqContext context_{io_threads_for(usable_cores())};
  Listener clients_;
  Router router_;
  NodeLinks nodes_;
  TimePoint next_tick_{};
  bool has_more_input_ = false;
  State state_ = State::kServing;
  TimePoint state_deadline_{};             // of kDraining and kLeaving together, and of kLingering
  std::uint64_t abandoned_publishes_ = 0;  // unconfirmed when the shutdown closed their sessions
  std::vector<v1::Listener> listeners_;
  CertificateWatcher certificate_{std::bind_front(&RouterProcessImpl::run_in_background, this),
                                  std::bind_front(&RouterProcessImpl::serve_certificate, this),
                                  log_};
  Validity certificate_validity_;
  bool has_seen_users_ = false;
  Mailbox mailbox_;
  tcp::SocketSet sockets_{mailbox_, poller_,
                          [this](tcp::SocketEvent& event) { router_.on_socket_event(event); }};
  WorkerPool background_{kMaxBackgroundTasks + 1};  // one is for `certificate_`
  api::ManagementServer management_;
  tcp::Server tcp_;  // last, so that it stops before its handlers are destroyed
};

std::unique_ptr<RouterProcess> RouterProcess::create(const ClusterConfig& config,
                                                     const std::string& router_id,
                                                     ServiceLoop& loop, LocalNode local_node) {
  return std::make_unique<RouterProcessImpl>(config, router_id, loop, std::move(local_node));
}

RouterProcessImpl::RouterProcessImpl(const ClusterConfig& config, const std::string& router_id,
                                     ServiceLoop& loop, LocalNode local_node)
    : config_(config),
      self_(*config.find_router(router_id)),
      local_node_(std::move(local_node)),
      log_(loop.log()),
      clock_(loop.clock()),
      poller_(loop.poller()),
      clients_(
          context_, poller_,
          client_listener(config, client_descriptors(config.nodes.size()), loop.memory_limit()),
          clock_, log_),
      router_(config, router_id, *this, clock_, random_, log_,
              std::bind_front(&RouterProcessImpl::run_in_background, this)),
      nodes_(config, router_id, router_, std::bind_front(&RouterProcessImpl::connect, this), clock_,
             random_, log_),
      management_(
          self_,
          [this](std::function<void(SessionCore&)> task) {
            mailbox_.post([this, run = std::move(task)] { run(router_.session_core()); });
          },
          log_) {
  router_.add_protocol<amqp::Protocol>("amqp");
  router_.add_protocol<amqp10::Protocol>("amqp10");
  router_.add_protocol<mqtt::Protocol>("mqtt");
  router_.add_protocol<stomp::Protocol>("stomp");
  poller_.add_fd(mailbox_.fd());
}

void RouterProcessImpl::run_in_background(Task work, Task done) {
  background_.post({}, [this, run = std::move(work), finish = std::move(done)] {
    run();
    mailbox_.post(finish);
  });
}

std::unique_ptr<LinkTransport> RouterProcessImpl::connect(const std::string& endpoint) {
  if (local_node_.connect && endpoint == local_node_.endpoint) return local_node_.connect();
  return std::make_unique<ZmqLinkTransport>(context_, poller_, endpoint, node_socket(config_),
                                            &config_.security.cluster_keys);
}

std::size_t RouterProcessImpl::client_descriptors(std::size_t nodes) const {
  return descriptors_for_connections(reserved_descriptors(self_, nodes) + local_node_.descriptors);
}

void RouterProcessImpl::report_session_limits() {
  const std::uint32_t max_sessions = config_.limits.max_sessions;
  if (const std::size_t limit = client_descriptors(config_.nodes.size()); limit < max_sessions) {
    log_.warn("fd_limit_low", {{"connections", limit},
                               {"max_sessions", max_sessions},
                               {"advice",
                                "raise the hard limit (ulimit -Hn, LimitNOFILE) or "
                                "lower limits.max_sessions"}});
  }
  if (const MemoryShares memory{self_.memory_limit}; memory.sessions() < max_sessions) {
    log_.info("sessions_limited_by_memory",
              {{"max_sessions", memory.sessions()}, {"memory_limit", memory.limit}});
  }
}

Status RouterProcessImpl::start() {
  report_session_limits();
  if (!self_.plain_listen.empty()) SEGUE_RETURN_IF_ERROR(clients_.bind(self_.plain_listen));
  SEGUE_RETURN_IF_ERROR(clients_.bind(self_.listen, config_.security.router_keys));
  SEGUE_RETURN_IF_ERROR(load_certificate(config_));
  tcp_.set_trusted_proxies(tcp::TrustedProxies(config_.security.trusted_proxies));
  management_.start(config_, tcp_);
  for (const ListenerConfig& listener : enabled_listeners(self_))
    SEGUE_RETURN_IF_ERROR(listen(listener));
  report_listeners();
  for (const OpenLogin& login : logins_without_secret(config_, self_))
    log_.warn("login_without_secret", {{"problem", login.problem}, {"advice", login.advice}});
  log_.info("router_started", {{"router", self_.id},
                               {"cluster", config_.cluster},
                               {"listen", clients_.bound_endpoint()},
                               {"nodes", config_.nodes.size()}});
  return Status::ok();
}

Status RouterProcessImpl::load_certificate(const ClusterConfig& config) {
  return uses_tls(self_) ? certificate_.load(config.tls) : Status();
}

void RouterProcessImpl::serve_certificate(const tcp::Certificate& certificate) {
  tcp_.set_certificate(certificate, MemoryShares{self_.memory_limit}.handshake_bytes());
  certificate_validity_ = certificate.validity;
  report_listeners();
}

void RouterProcessImpl::add_listener(const ListenerType& type, const std::string& bound) {
  v1::Listener& listener = listeners_.emplace_back();
  listener.set_protocol(std::string(type.reported_name));
  listener.set_ip_address(host_of(bound));
  listener.set_port(static_cast<std::uint32_t>(std::stoul(port_of(bound))));
}

void RouterProcessImpl::report_listeners() {
  for (v1::Listener& listener : listeners_) {
    const auto type =
        std::ranges::find(listener_types(), listener.protocol(), &ListenerType::reported_name);
    if (!type->tls) continue;
    listener.set_certificate_issued_ms(certificate_validity_.issued_ms);
    listener.set_certificate_expires_ms(certificate_validity_.expires_ms);
  }
  router_.set_listeners(listeners_);
}

Result<std::string> RouterProcessImpl::bind(const ListenerConfig& listener) {
  const auto transport = listener.tls ? tcp::Transport::kTls : tcp::Transport::kPlain;
  if (listener.protocol == "http") return management_.listen(listener.address, transport);
  auto wanted = tcp::ClientCertificate::kRequired;
  if (!config_.tls.require_client_certificate) {
    // A browser that is asked for a certificate prompts its user.
    wanted = listener.websocket != nullptr ? tcp::ClientCertificate::kIgnored
                                           : tcp::ClientCertificate::kOptional;
  }
  return tcp_.listen(listener.address, listener.protocol, sockets_, transport, wanted,
                     websocket_options(config_, listener));
}

Status RouterProcessImpl::listen(const ListenerConfig& listener) {
  SEGUE_ASSIGN_OR_RETURN(bound, bind(listener));
  const std::string protocol(listener.protocol);
  log_.info(protocol + "_listening", {{"listener", listener.name}, {"address", bound}});
  add_listener(listener, bound);
  if (!listener.tls && !is_local_endpoint("tcp://" + listener.address)) {
    log_.warn(
        protocol + "_not_encrypted",
        {{"address", listener.address},
         {"advice", fmt::format("passwords cross the network in clear; use {}s_listen{}",
                                listener.name, protocol == "http" ? " or a TLS proxy" : "")}});
  }
  return {};
}

bool RouterProcessImpl::send(std::string_view peer, std::string header,
                             const std::vector<SharedBytes>& bodies, bool with_bodies,
                             ZmqSocket::Bound bound) {
  return clients_.send(peer, std::move(header), bodies, with_bodies, bound);
}

void RouterProcessImpl::run_iteration() {
  const TimePoint now = clock_.now();
  has_more_input_ = read_client_frames(now);
  has_more_input_ |= nodes_.poll(now);
  if (poller_.may_be_ready(mailbox_.fd())) mailbox_.poll();
  sockets_.poll(now);
  if (now >= next_tick_) {
    next_tick_ = now + kTick;
    tick();
  }
  router_.end_iteration();
  sockets_.acknowledge_input();
  if (state_ != State::kServing) continue_shutdown(now);
}

bool RouterProcessImpl::read_client_frames(TimePoint now) {
  WireMessage message;
  for (int frames = 0; frames < kMaxClientFramesPerIteration; ++frames) {
    if (!clients_.receive(message)) return false;
    router_.on_client_message(message);
    if (clock_.now() >= now + kClientTimePerIteration) break;
  }
  return true;
}

void RouterProcessImpl::serve_node_frames() {
  if (state_ == State::kFinished) return;
  const TimePoint now = clock_.now();
  has_more_input_ |= nodes_.poll(now);
  router_.end_iteration();
  sockets_.acknowledge_input();
  if (state_ != State::kServing) continue_shutdown(now);
}

void RouterProcessImpl::tick() {
  router_.on_tick();
  certificate_.on_tick(clock_.now());
  if (router_.catalog().state().users().count() > 0 && !std::exchange(has_seen_users_, true))
    warn_of_open_node_ports(config_, log_);
  clients_.set_max_connections(router_.share_descriptors(client_descriptors(nodes_.size())));
}

Duration RouterProcessImpl::idle_time() const {
  if (has_more_input_ || router_.has_pending_work() || sockets_.has_pending_work()) return {};
  return std::min({next_tick_, nodes_.next_timer(), router_.next_timer(), sockets_.next_timer()}) -
         clock_.now();
}

std::uint64_t RouterProcessImpl::load_bytes() const {
  return kSessionBytes * router_.session_count();
}

Status RouterProcessImpl::reload(const ClusterConfig& config) {
  // Only this step can fail, so it comes first.
  SEGUE_RETURN_IF_ERROR(load_certificate(config));
  tcp_.set_trusted_proxies(tcp::TrustedProxies(config.security.trusted_proxies));
  management_.reload(config);
  clients_.set_keys(config.security.router_keys);
  router_.set_limits(config);
  return {};
}

void RouterProcessImpl::stop(int signal) {
  if (state_ == State::kDraining || state_ == State::kLeaving) state_deadline_ = {};
  if (state_ != State::kServing) return;
  log_.info("router_stopping", {{"signal", signal}, {"sessions", router_.session_count()}});
  // A refused TCP connection makes every client retry, which an error in the handshake does not.
  tcp_.stop_listening();
  router_.begin_drain();
  management_.begin_drain();
  state_ = State::kDraining;
  state_deadline_ = clock_.now() + config_.timeouts.shutdown;
}

void RouterProcessImpl::continue_shutdown(TimePoint now) {
  if (state_ == State::kDraining &&
      ((router_.drained() && management_.idle()) || now >= state_deadline_)) {
    abandoned_publishes_ += router_.close_sessions();
    state_ = State::kLeaving;
  }
  if (state_ == State::kLeaving &&
      ((router_.drained() && !router_.has_leaving_sessions()) || now >= state_deadline_)) {
    router_.end_grace_period();
    abandoned_publishes_ += router_.close_sessions();
    state_ = State::kLingering;
    state_deadline_ = now + kLinger;
  }
  if (state_ != State::kLingering || (router_.socket_count() > 0 && now < state_deadline_)) return;
  nodes_.close(now);
  state_ = State::kFinished;
  log_.info("router_drained", {{"complete", abandoned_publishes_ == 0 && router_.drained()}});
}

}  // namespace segue::router
