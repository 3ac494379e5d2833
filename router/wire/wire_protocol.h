#pragma once

#include <cstdint>
#include <functional>
#include <memory>

#include "common/base/loop_time.h"
#include "common/config/config.h"
#include "common/metrics/report.h"
#include "common/process/logging.h"
#include "common/tcp_server/socket.h"
#include "router/base/memory_shares.h"

namespace segue::v1 {
class Reply;
class RouterQuery;
}  // namespace segue::v1

namespace segue::router {

class BufferedSocket;
class CatalogView;
class ConnectionFences;
class RouterPeers;
class SessionCore;
class UploadMemory;

/// The parts of the router that a wire protocol uses. They outlive the protocol.
struct WireServices {
  /// A reload changes `config.limits`.
  const ClusterConfig& config;
  MemoryShares shares;
  /// Unique to this run of this router.
  std::uint64_t incarnation;
  SessionCore& core;
  const CatalogView& catalog;
  RouterPeers& peers;
  ConnectionFences& fences;
  UploadMemory& uploads;
  const LoopTime& time;
  Logger& log;
};

/// Translates between one client's socket and the session core. Events only record their data, and
/// poll() does the work. SessionConnection implements it for all protocols. Does no I/O, and is not
/// thread-safe.
class WireConnection {
 public:
  /// The connection's state after poll().
  struct Progress {
    /// True if work is left, which waits until the other connections have had their turn.
    bool yielded = false;
    /// Empty until the login has ended, and the limits of ConnectionGuard apply until then. Valid
    /// as long as the connection.
    std::string_view vhost = {};
    /// True if poll() must also run in the next loop iteration, whenever that is.
    bool waits = false;
    /// True if the socket and the session are gone. The connection is then destroyed.
    bool finished = false;
    /// The input that this call has consumed, plus one byte for each unit of other work.
    std::uint64_t handled_bytes = 0;
    /// The earliest time at which on_timer() has work.
    TimePoint next_timer = TimePoint::max();
    /// If not empty, the protocol that takes over the socket. See BufferedSocket::replay().
    std::string_view successor = {};
  };

  virtual ~WireConnection() = default;

  virtual const BufferedSocket& socket() const = 0;
  /// Receives every event after kOpened, except kHandshaking. A call to poll() follows.
  virtual void on_socket_event(tcp::SocketEvent& event) = 0;
  virtual Progress poll() = 0;
  /// Returns the next time at which it has work. May run earlier than requested.
  virtual TimePoint on_timer() = 0;
  /// Returns true while the client waits for its password check, which has its own time limit. Each
  /// call to on_timer() then restarts the login timeout, so ask for one on each tick.
  virtual bool awaits_verification() const = 0;
  /// Closes the socket at once. Called only before the login has ended.
  virtual void abort() = 0;
};

/// A client protocol on TCP. Holds the state that its connections share, and outlives them. See
/// "Add a client protocol" in router/README.md.
class WireProtocol {
 public:
  virtual ~WireProtocol() = default;
  /// Returns the connection for a kOpened event. It calls `wake` whenever its poll() has work.
  virtual std::unique_ptr<WireConnection> accept(const tcp::SocketEvent& opened,
                                                 std::function<void()> wake) = 0;

  // The remaining functions are for work that does not belong to one connection.

  virtual void on_tick() {}
  /// Runs after the connections' turns. Returns true if it may have used the session core.
  virtual bool end_iteration() { return false; }
  /// Adds to the answer to a query or an announcement from RouterPeers.
  virtual void on_router_query(const v1::RouterQuery& /*query*/, v1::Reply& /*reply*/) {}
  /// Reports that the catalog has marked a virtual host as closing, or has lost one. Must not call
  /// the session core.
  virtual void on_vhost_closed() {}
  /// Reports that the router has begun to stop. It closes the sessions once drained() is true.
  virtual void begin_drain() {}
  virtual bool drained() const { return true; }
  virtual void add_metrics(metrics::Report& /*report*/) const {}
};

/// A protocol whose only work is that of its connections. They share one `Services`, which is
/// constructed from WireServices.
template <typename Connection, typename Services>
class ProtocolOf final : public WireProtocol {
 public:
  explicit ProtocolOf(const WireServices& services) : services_(services) {}

  std::unique_ptr<WireConnection> accept(const tcp::SocketEvent& opened,
                                         std::function<void()> wake) override {
    return std::make_unique<Connection>(services_, opened, std::move(wake));
  }

 private:
  Services services_;
};

}  // namespace segue::router
