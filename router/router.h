#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/clock.h"
#include "common/base/random.h"
#include "common/config/config.h"
#include "common/metrics/snapshot.h"
#include "common/process/logging.h"
#include "common/zmq/zmq_socket.h"
#include "router/base/background.h"
#include "router/nodes/node_channel.h"
#include "router/protocols/zmq/client_output.h"
#include "router/wire/wire_server.h"
#include "segue/v1/client.pb.h"
#include "segue/v1/peer.pb.h"

namespace segue::router {

class CatalogView;
class NodeProbes;
class SessionCore;

/// Wires the router's components together, without any sockets. The owner passes in client and node
/// events, and calls end_iteration() after each loop iteration to flush the output. Not
/// thread-safe.
class Router {
 public:
  /// Copies `config` and `router_id`. The other references must outlive the router.
  Router(const ClusterConfig& config, const std::string& router_id, ClientOutput& clients,
         const Clock& clock, Random& random, Logger& log,
         const RunInBackground& background = run_inline);
  ~Router();
  Router(const Router&) = delete;
  Router& operator=(const Router&) = delete;

  /// Returns a random id chosen at startup, which lets nodes detect that the router restarted.
  std::uint64_t incarnation() const;

  /// Adopts the limits of `config` that can change while the router runs. Nothing is closed for
  /// exceeding a lowered limit.
  void set_limits(const ClusterConfig& config);

  /// Sets the number of file descriptors that client connections of all protocols may use, and
  /// returns the number that remains for ZeroMQ.
  std::size_t share_descriptors(std::size_t descriptors);

  /// Serves the sockets of the listeners for protocol `name` with a `Protocol`, which implements
  /// WireProtocol and is constructed from the WireServices and `arguments`.
  template <typename Protocol, typename... Arguments>
  void add_protocol(std::string_view name, Arguments... arguments) {
    WireServer& server = wire_server();
    server.add_protocol(name, std::make_unique<Protocol>(server.services(), arguments...));
  }

  // ---- membership

  /// Registers a node. `channel` must stay valid until remove_node().
  void add_node(const std::string& id, const std::string& endpoint, NodeChannel& channel);
  /// Treats a registered node as down, and forgets it.
  void remove_node(const std::string& id);
  /// Sets the function to call when the catalog's members may have changed, or the catalog becomes
  /// complete. It may call add_node(), but not remove_node().
  void set_members_listener(std::function<void()> listener);
  const CatalogView& catalog() const;
  NodeProbes& probes();

  // ---- events

  void on_client_message(WireMessage& message);
  void on_socket_event(tcp::SocketEvent& event);
  /// Returns the entry point for the management API. Call it again for each event, because
  /// it also reads the clock.
  SessionCore& session_core();
  void on_node_up(const std::string& node, const v1::PeerHelloOk& hello);
  /// Reports a lost connection or a failed connection attempt. `reason` appears in the cluster's
  /// status and in errors for clients. If the node is already down, only the reason is updated.
  void on_node_down(const std::string& node, const std::string& reason);
  /// Announces that the frames up to the next on_node_down() come from a link that has ended during
  /// a pause of this router. See Node::link_expired.
  void on_link_expired(const std::string& node);
  /// Returns true if another node can take over the shards of one that is silent.
  bool can_fail_over() const;
  /// Handles a frame received from `node`. May move data out of `frame`. Returns an error if the
  /// frame is invalid. The caller must then reconnect to the node.
  Status on_node_frame(const std::string& node, v1::NodeFrame& frame, const SharedBytes& bodies);
  /// Runs timeouts, retries and heartbeats. Call it about every 50 ms.
  void on_tick();
  /// Reports the memory of the whole process, without and with freed memory that is still resident.
  void on_memory_measured(std::uint64_t live_bytes, std::uint64_t resident_bytes);
  /// Sets the TCP listeners that the cluster's status reports.
  void set_listeners(std::vector<v1::Listener> listeners);
  /// Flushes all pending output and removes closed sessions. Call it at the end of every loop
  /// iteration.
  void end_iteration();
  /// Returns true if end_iteration() has work left, so that the loop must not sleep.
  bool has_pending_work() const;
  /// Returns when end_iteration() must run again, even if nothing else happens.
  TimePoint next_timer() const;

  // ---- shutdown

  /// Stops accepting sessions and publishes. In-flight publishes are still confirmed. The native
  /// clients that accept Reconnect are asked to leave instead, and can finish their work first.
  void begin_drain();
  /// Returns true if no publishes are in flight, except those of the clients that are leaving.
  bool drained() const;
  bool has_leaving_sessions() const;
  /// Stops treating any client as leaving.
  void end_grace_period();
  /// Closes the sessions that are not leaving, and notifies their clients of the shutdown.
  /// Returns the number of their publishes that will therefore never be confirmed.
  std::uint64_t close_sessions();

  // ---- monitoring

  /// Returns why clients should use another router, or an empty string if this one is ready.
  std::string_view why_not_ready() const;
  std::unique_ptr<metrics::Snapshot> snapshot() const;

  /// Returns the memory that sessions held when it was last reviewed. See MemoryGovernor.
  std::uint64_t session_bytes() const;
  /// Returns the memory that is reserved for deliveries, except for the nodes' standing credit.
  std::uint64_t delivery_bytes() const;
  /// Returns the memory that is reserved for messages that have only partly arrived.
  std::uint64_t upload_bytes() const;

  // ---- for tests and logs

  std::size_t session_count() const;
  /// Returns the number of connections of all wire protocols.
  std::size_t socket_count() const;
  /// Returns the number of publishes, consumers and requests held for sessions. Used to detect
  /// leaks.
  std::size_t retained_count() const;

 private:
  struct Components;
  void update_time();
  WireServer& wire_server();

  const Clock& clock_;
  std::unique_ptr<Components> components_;
};

}  // namespace segue::router
