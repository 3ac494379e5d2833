#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "common/base/clock.h"
#include "common/process/logging.h"
#include "common/sockets/borrowed_socket.h"
#include "common/sockets/connection_guard.h"
#include "common/zmq/curve_keys.h"
#include "common/zmq/zap_handler.h"
#include "common/zmq/zmq_socket.h"

namespace segue {

/// A ZeroMQ ROUTER socket for an untrusted network. It identifies peers by their connection instead
/// of their routing id, reports disconnects, and enforces the limits of ConnectionGuard. See
/// docs/decisions/0022-connection-guard.md.
///
/// A `peer` argument is the WireMessage::peer of an earlier message. Its value is never reused.
/// A context can have only one listener. Not thread-safe.
class Listener final : private ConnectionGuard::Host {
 public:
  struct Options {
    ZmqSocket::Options socket = {};
    ConnectionGuard::Limits limits = {};
    /// Limits the bytes queued for one peer with Bound::kReading. If it is 0, there is no limit and
    /// unsent_bytes() returns 0.
    std::uint64_t max_unread_bytes = 0;
  };

  /// Registers with `poller`. All arguments except `options` must outlive the listener.
  Listener(ZmqContext& context, Poller& poller, const Options& options, const Clock& clock,
           Logger& log);
  ~Listener() override;

  /// Listens on `endpoint`, with encryption if `keys` has a secret key. May be called for several
  /// endpoints, of which at most one is encrypted. Fails like ZmqSocket::bind().
  Status bind(const std::string& endpoint, const CurveKeys& keys = {});
  /// Replaces the keys of the encrypted endpoint, and closes the connections of peers that are no
  /// longer admitted. A new secret key closes all connections, because ZeroMQ must then bind again.
  /// Requires that `keys` has a secret key exactly if an endpoint is encrypted.
  void set_keys(const CurveKeys& keys);
  /// Returns the most recently bound endpoint, with a wildcard port resolved.
  std::string bound_endpoint() const { return socket_.bound_endpoint(); }
  /// Sets the time allowed for sending queued messages after the listener is destroyed.
  void set_linger(std::chrono::milliseconds linger) { socket_.set_linger(linger); }
  /// Changes ConnectionGuard::Limits::max_connections.
  void set_max_connections(std::size_t connections) { guard_.set_max_connections(connections); }

  /// Returns the number of connections, including ended ones that receive() has yet to remove.
  std::size_t connection_count() const { return connections_.size(); }

  /// Receives one message or disconnect without blocking. Returns false if there is none. Also
  /// answers handshakes and enforces the limits, so it must be called in every loop iteration.
  bool receive(WireMessage& message);
  /// Sends like ZmqSocket::send(). Returns false if the peer's queue is full or receive() has
  /// reported its disconnect. Until that report, messages for a disconnected peer are discarded.
  bool send(std::string_view peer, std::string header, const std::vector<SharedBytes>& bodies = {},
            bool with_bodies = false, ZmqSocket::Bound bound = ZmqSocket::Bound::kWindow);
  /// Closes the connection and discards its unread input and unsent output.
  void close(std::string_view peer);

  /// Records whether the peer has a session. Without one, it is closed after the login timeout.
  void set_logged_in(std::string_view peer, bool logged_in);
  /// Postpones the peer's login deadline, at most once.
  void extend_login(std::string_view peer, Duration extra);
  /// Restarts the login timeout of a peer that is only waiting for this process.
  void renew_login(std::string_view peer);

  /// Returns the bytes received from the peer, including unfinished messages. Makes system calls.
  /// These return 0 on a Unix socket. See BorrowedSocket.
  std::uint64_t received_bytes(std::string_view peer) const;
  std::uint64_t delivered_bytes(std::string_view peer) const;
  /// See BorrowedSocket::peer_has_read_all().
  bool has_read_all(std::string_view peer) const;
  SocketEnds ends(std::string_view peer) const;
  /// Returns the memory used by messages that are queued for the peer.
  std::uint64_t unsent_bytes(std::string_view peer) const;

 private:
  /// A descriptor number in the high bits, and its Descriptor::generation in the low bits.
  using Id = ConnectionGuard::Id;
  enum class State {
    kOpen,
    kDisconnected,  // ended by the peer; its remaining messages are still received
    kClosed,        // ended by this listener; its remaining messages are discarded
  };
  struct Connection {
    BorrowedSocket socket;
    std::string address;
    /// The value of `handshakes_` when ZeroMQ reported the accept, if that came first.
    std::optional<std::uint64_t> handshakes_before = {};
    State state = State::kOpen;
    std::string routing_id = {};  // empty until the first message
    std::string public_key = {};  // likewise, and empty without encryption
    std::uint64_t active_at = 0;  // the value of `reads_` at the last message or state change
    ZmqSocket::ByteCounter unsent_windowed = {};
    ZmqSocket::ByteCounter unsent_replies = {};
  };
  using Connections = std::map<Id, Connection>;
  /// Follows the connections that use one descriptor number, one after the other.
  ///
  /// One I/O thread accepts a connection and may pass it to another, so the report of an accept can
  /// be late. Only disconnects are reported in order, and therefore they separate the connections.
  struct Descriptor {
    /// The value of `generation_` just after the previous connection ended.
    std::uint64_t generation = 0;
    /// True once the current connection has been added to `connections_`.
    bool is_in_use = false;
    /// The number of connections that were added before the report of their accept.
    int late_accepts = 0;
  };
  struct BoundEndpoint {
    std::string endpoint;
    bool encrypted;
  };

  std::uint64_t arrived_bytes(Id id) override;
  std::uint64_t resident_bytes() override;
  void evict(Id id, std::string_view reason) override;

  Status bind_socket(const BoundEndpoint& bound);
  /// Replaces the socket with a new one and binds it. Schedules another attempt on failure.
  void rebind(TimePoint now);
  /// Closes the connection if its key is no longer admitted.
  void check_key(Id id, const Connection& connection);
  /// Handles connection events, handshakes and limits.
  void maintain(TimePoint now);
  void on_event(const ZmqSocket::Event& event, TimePoint now);
  Connection& add_connection(int descriptor, TimePoint now);
  /// Adds the current connection of `descriptor` if its accept has not been reported yet. Returns
  /// true if it was added.
  bool add_if_unreported(int descriptor, TimePoint now);
  void on_disconnected(int descriptor);
  /// Logs a connection that has just ended, if ZeroMQ refused it without reporting a failure.
  void log_if_incompatible(const Connection& connection);
  /// Returns the connection that had `descriptor` when `generation_` had the value `generation`.
  Connections::iterator find_by_descriptor(int descriptor, std::uint64_t generation);
  /// Fills in the message's peer and address. Returns false if the message must be discarded.
  bool identify(WireMessage& message, const ZmqSocket::Origin& origin, TimePoint now);
  /// Reports one ended connection whose messages have all been read. Returns false if there is
  /// none.
  bool take_disconnect(WireMessage& message);
  void end(Id id, State state);

  ZmqContext& context_;
  Poller& poller_;
  const Clock& clock_;
  Logger& log_;
  const std::uint64_t max_unread_bytes_;
  const ZmqSocket::Options socket_options_;
  std::vector<BoundEndpoint> endpoints_;
  std::string secret_key_;
  std::optional<TimePoint> rebind_at_;
  Duration rebind_backoff_{};
  SocketCloser closer_;
  ZapHandler zap_;
  ZmqSocket socket_;
  ConnectionGuard guard_;
  Connections connections_;
  std::deque<Id> ended_;  // connections whose end is not yet reported, oldest first
  std::unordered_map<int, Descriptor> descriptors_;
  std::uint64_t generation_ = 0;  // increases whenever a descriptor becomes free
  std::uint64_t handshakes_ = 0;  // successful and failed ones
  std::uint64_t reads_ = 0;       // attempts to read from `socket_`
  std::uint64_t empty_at_ = 0;    // the last attempt that found no message
  TimePoint next_maintenance_{};
};

}  // namespace segue
