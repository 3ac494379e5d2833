#pragma once

#include <google/protobuf/arena.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/random.h"
#include "common/base/status.h"
#include "common/process/logging.h"
#include "common/zmq/link.h"
#include "common/zmq/link_bodies.h"
#include "common/zmq/outgoing_connection.h"
#include "common/zmq/zmq_socket.h"
#include "segue/v1/peer.pb.h"

namespace segue {

/// The connection used by a NodeLink. Implemented by ZmqLinkTransport, by a node for the peers
/// in its own process, and by test fakes.
class LinkTransport {
 public:
  virtual ~LinkTransport() = default;
  /// Opens a new connection and discards frames queued on the previous one.
  virtual Status open() = 0;
  /// Closes the connection. With `deliver`, queued frames get a short time to be sent.
  virtual void close(bool deliver) = 0;
  /// Queues a frame. Returns false if the send queue is full or the connection has failed.
  virtual bool send(std::string header, const std::vector<SharedBytes>& bodies) = 0;
  /// Like send(). May take the contents of a frame with publishes, settles or queue requests.
  virtual bool send_frame(v1::PeerFrame& frame, const std::vector<SharedBytes>& bodies) {
    return send(frame.SerializeAsString(), bodies);
  }
  /// Receives one message without blocking. Returns false if there is none.
  virtual bool receive(WireMessage& message) = 0;
  /// Returns why the connection failed, such as "cannot be reached: ...", or "" if it has not.
  /// Messages that arrived before a failure can still be received.
  virtual std::string broken() = 0;
  /// Returns the part of broken() that can stand alone, such as "the connection ended", or "".
  virtual std::string cause() { return {}; }
  /// Returns true if the connection broke during the handshake, which suggests a wrong key.
  virtual bool handshake_failed() { return false; }
  /// Returns the bytes received on this connection, including incomplete frames, or 0 if unknown.
  virtual std::uint64_t received_bytes() { return 0; }
  /// Returns true if the node is in this process, so that sending a body again costs nothing.
  virtual bool is_local() const { return false; }
};

/// Creates an unopened transport to `endpoint`.
using LinkConnector = std::function<std::unique_ptr<LinkTransport>(const std::string& endpoint)>;

/// An outgoing link from a router or node to a node. Handles the handshake, frame numbering and
/// heartbeats. After a failure it calls on_down() and reconnects with exponential backoff. Requests
/// outstanding at that point may or may not have been processed.
///
/// Not thread-safe. The event loop must call poll() after every wake-up and at next_timer().
class NodeLink {
 public:
  /// Receives state changes and frames. Callbacks may call send() and reset().
  class Events {
   public:
    virtual ~Events() = default;
    /// Called when the handshake completes. A changed `hello.incarnation()` means the node
    /// restarted.
    virtual void on_up(const v1::PeerHelloOk& hello) = 0;
    /// Called when an established connection fails or is reset.
    virtual void on_down(const Status& reason) = 0;
    /// Called when a connection attempt fails. why_down() returns the cause.
    virtual void on_attempt_failed() {}
    /// Called for every frame except hello, heartbeat and close. `frame` is valid only during the
    /// call and may be moved from. `bodies` may be retained.
    virtual void on_frame(v1::NodeFrame& frame, SharedBytes bodies) = 0;
  };

  struct Options {
    std::string node_id;   // the node expected at the endpoint
    std::string endpoint;  // used in logs and errors
    v1::PeerHello hello;   // identifies this process to the node
    /// The heartbeat interval to use until the node's handshake reply sets another. The handshake
    /// times out after two intervals.
    Duration heartbeat = std::chrono::seconds(1);
    Duration reconnect_min = std::chrono::milliseconds(50);
    Duration reconnect_max = std::chrono::seconds(2);
    /// Sends PeerFrame.reconnects before dropping a connection, so that the node does not take the
    /// end of the connection for the end of this process.
    bool announces_reconnects = false;
  };

  /// The referenced objects must outlive the link. The first poll() starts connecting.
  NodeLink(Options options, LinkTransport& transport, Events& events, Random& random, Logger& log);
  NodeLink(const NodeLink&) = delete;
  NodeLink& operator=(const NodeLink&) = delete;

  bool is_up() const { return state_ == State::kUp; }
  /// See Link::congested().
  bool congested(TimePoint now) const { return is_up() && link_->congested(now); }
  /// Returns the sequence number of the last frame that was sent. Requires is_up().
  std::uint64_t sent() const { return link_->sent(); }
  const std::string& node_id() const { return options_.node_id; }
  const std::string& endpoint() const { return options_.endpoint; }
  /// Returns the member_version() with which the node last accepted or refused the link, if any.
  const std::string& node_version() const { return node_version_; }
  /// Returns the reason why the link is down. OK while it is up and before the first failure.
  const Status& last_error() const { return last_error_; }
  /// Describes the last failure for a sentence that has already named the node.
  const std::string& why_down() const { return why_down_; }
  /// Returns true if the last failure was in the handshake, which suggests a wrong key.
  bool handshake_failed() const { return handshake_failed_; }

  /// Processes up to `max_frames` frames and any due timers. Returns true if more frames may be
  /// waiting, in which case the caller must not sleep.
  bool poll(TimePoint now, std::size_t max_frames = 64);
  /// Returns the latest time at which poll() must be called again.
  TimePoint next_timer() const;

  /// Gives `frame` the next sequence number and sends it, followed by `bodies`. Returns false if
  /// the link is down. If the send itself fails, calls on_down() before returning. May take the
  /// frame's contents; see LinkTransport::send_frame().
  bool send(v1::PeerFrame& frame, const std::vector<SharedBytes>& bodies, TimePoint now);
  bool send(v1::PeerFrame&& frame, const std::vector<SharedBytes>& bodies, TimePoint now) {
    return send(frame, bodies, now);
  }

  /// Drops the connection, for example after a protocol error, and schedules a reconnect.
  void reset(const Status& reason, TimePoint now) { go_down(reason, reason.message(), now); }
  /// Sends Close and shuts the link down permanently. Does not call on_down(). For `leaves`, see
  /// PeerFrame.leaves.
  void close(TimePoint now, bool leaves = false);

 private:
  enum class State { kWaiting, kHello, kUp, kClosed };

  void connect(TimePoint now);
  /// Returns null if the message is not a valid frame.
  v1::NodeFrame* parse(const WireMessage& message);
  void on_message(WireMessage& message, TimePoint now);
  void on_hello_ok(const v1::PeerHelloOk& hello, TimePoint now);
  void on_timers(TimePoint now);
  /// Sends the connection's last frame. Returns false if the transport refuses it.
  bool send_last(v1::PeerFrame& frame, TimePoint now);
  bool transmit(v1::PeerFrame& frame, const std::vector<SharedBytes>& bodies, TimePoint now);
  /// These reset the link. `event` completes a sentence about the node, such as "does not answer".
  void fail(Code code, const std::string& event, TimePoint now);
  void lose_connection(const std::string& event, const std::string& cause, TimePoint now);
  void go_down(const Status& reason, const std::string& why, TimePoint now);
  void forget_bodies();
  Duration next_backoff();

  Options options_;
  LinkTransport& transport_;
  Events& events_;
  Random& random_;
  Logger& log_;
  State state_ = State::kWaiting;
  TimePoint retry_at_{};
  std::uint32_t failures_ = 0;  // consecutive failures, which determine the backoff
  Duration last_backoff_{};
  TimePoint up_since_{};
  Status last_error_;
  std::string why_down_;
  std::string node_version_;
  bool handshake_failed_ = false;
  std::optional<Link> link_;
  SentBodies sent_bodies_;
  ReceivedBodies received_bodies_;
  // Backing memory for the arena, reused for each parsed frame.
  std::vector<char> arena_block_;
  google::protobuf::Arena arena_;
};

/// A LinkTransport that opens a DEALER socket per connection and registers it with `poller`. The
/// context and poller must outlive it. Not thread-safe.
class ZmqLinkTransport final : public LinkTransport {
 public:
  /// If `keys` is set, it must outlive the transport, and each open() uses its current value.
  ZmqLinkTransport(ZmqContext& context, Poller& poller, std::string endpoint,
                   ZmqSocket::Options options, const CurveKeys* keys = nullptr);
  Status open() override;
  void close(bool deliver) override;
  bool send(std::string header, const std::vector<SharedBytes>& bodies) override;
  bool receive(WireMessage& message) override;
  std::string broken() override;
  std::string cause() override;
  bool handshake_failed() override {
    return connection_.failure() == ZmqSocket::Failure::kHandshake;
  }
  std::uint64_t received_bytes() override { return connection_.received_bytes(); }
  /// Returns true if an attempt to connect has failed since open(). Further attempts follow.
  bool refused() { return connection_.failure() == ZmqSocket::Failure::kRefused; }

 private:
  const std::string endpoint_;
  const CurveKeys* const keys_;
  OutgoingConnection connection_;
};

}  // namespace segue
