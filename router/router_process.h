#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "common/base/clock.h"
#include "common/base/random.h"
#include "common/config/config.h"
#include "common/process/logging.h"
#include "common/service/service_loop.h"
#include "common/tcp_server/server.h"
#include "common/zmq/listener.h"
#include "common/zmq/mailbox.h"
#include "router/api/management_server.h"
#include "router/base/worker_pool.h"
#include "router/node_links.h"
#include "router/protocols/zmq/client_output.h"
#include "router/router.h"

namespace segue::router {

/// Returns the number of file descriptors that a router needs in addition to client connections.
std::uint64_t reserved_descriptors(const RouterConfig& self, std::size_t nodes);

/// Checks the certificate files, if router `id` uses them. An empty `id` stands for all routers.
Status check_certificate(const ClusterConfig& config, const std::string& id);

/// A node in the router's own process.
struct LocalNode {
  std::string endpoint;
  /// Returns an unopened transport, which replaces a socket to `endpoint`.
  std::function<std::unique_ptr<LinkTransport>()> connect;
  /// The number of file descriptors reserved for the node's files. It lowers the connection limit.
  std::uint64_t descriptors = 0;
};

/// Owns a Router and its sockets. All work except password hashing, TLS handshakes and HTTP runs on
/// the loop's thread.
class RouterProcess final : public Service, private ClientOutput {
 public:
  /// Requires that `config` lists `router_id`. `config` and `loop` must outlive this object.
  RouterProcess(const ClusterConfig& config, const std::string& router_id, ServiceLoop& loop,
                LocalNode local_node = {});
  ~RouterProcess() override;

  /// Binds the client endpoint and the TCP listeners. Returns INVALID_CONFIG on failure.
  Status start();

  void run_iteration() override;
  /// Continues an iteration with the frames that the local node has sent since.
  void serve_node_frames();
  Duration idle_time() const override;
  /// Waits up to timeouts.shutdown for in-flight publishes to be confirmed and API requests to be
  /// answered, and then disconnects the clients. A second call ends the wait.
  void stop(int signal) override;
  bool is_finished() const override { return state_ == State::kFinished; }
  Status reload(const ClusterConfig& config) override;
  void on_memory_measured(MemoryUse use) override {
    router_.on_memory_measured(use.live, use.resident);
  }
  std::uint64_t load_bytes() const override;
  std::string why_not_ready() override { return std::string(router_.why_not_ready()); }
  std::unique_ptr<metrics::Snapshot> snapshot() override { return router_.snapshot(); }
  /// See Router::session_bytes().
  std::uint64_t session_bytes() const { return router_.session_bytes(); }

 private:
  enum class State {
    kServing,
    kDraining,   // publishes and requests are being finished
    kLingering,  // the clients of wire protocols may read the reason for the close, and answer
    kFinished,
  };

  bool send(std::string_view peer, std::string header, const std::vector<SharedBytes>& bodies,
            bool with_bodies, ZmqSocket::Bound bound) override;
  std::uint64_t received_bytes(const std::string& peer) override {
    return clients_.received_bytes(peer);
  }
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
  void add_listener(const std::string& protocol, const std::string& bound);
  void report_listeners();
  Status load_certificate(const ClusterConfig& config);
  /// Opens the listener of a wire protocol.
  Status listen(const ListenerConfig& listener);
  void continue_shutdown(TimePoint now);

  const ClusterConfig& config_;
  const RouterConfig& self_;
  const LocalNode local_node_;
  Logger& log_;
  const Clock& clock_;
  Poller& poller_;
  SystemRandom random_;
  ZmqContext context_;
  Listener clients_;
  Router router_;
  NodeLinks nodes_;
  TimePoint next_tick_{};
  bool has_more_input_ = false;
  State state_ = State::kServing;
  TimePoint state_deadline_{};  // of kDraining and kLingering
  std::vector<v1::Listener> listeners_;
  std::int64_t certificate_expires_ms_ = 0;
  bool has_seen_users_ = false;
  Mailbox mailbox_;
  tcp::SocketSet sockets_{mailbox_, poller_,
                          [this](tcp::SocketEvent& event) { router_.on_socket_event(event); }};
  WorkerPool background_{kMaxBackgroundTasks};
  api::ManagementServer management_;
  tcp::Server tcp_;  // last, so that it stops before its handlers are destroyed
};

}  // namespace segue::router
