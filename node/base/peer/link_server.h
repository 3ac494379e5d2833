#pragma once

#include <google/protobuf/arena.h>

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/base/clock.h"
#include "common/base/step.h"
#include "common/catalog/catalog_state.h"
#include "common/process/logging.h"
#include "common/zmq/link.h"
#include "common/zmq/link_bodies.h"
#include "common/zmq/listener.h"
#include "node/base/peer/lost_routers.h"
#include "node/base/peer/peer_handler.h"
#include "node/base/peer/peer_outbox.h"
#include "node/base/peer/peer_output.h"

namespace segue::node {

/// The socket used by LinkServer: a Listener, or a fake in tests.
class ServerTransport {
 public:
  virtual ~ServerTransport() = default;
  /// Returns false, sending nothing, if the peer is disconnected or its send queue is full.
  virtual bool send(const std::string& route, std::string header,
                    const std::vector<SharedBytes>& bodies) = 0;
  /// Like send(). May take the contents of a frame with confirms, deliveries or queue replies.
  virtual bool send_frame(const std::string& route, v1::NodeFrame& frame,
                          const std::vector<SharedBytes>& bodies) {
    return send(route, frame.SerializeAsString(), bodies);
  }
  /// Receives a message without blocking. Returns false if there is none. To reply, pass
  /// `message.peer` to send() as the route.
  virtual bool receive(WireMessage& message) = 0;
  /// Returns the bytes received from a peer, including incomplete frames, or 0 if unknown.
  virtual std::uint64_t received_bytes(const std::string& /*route*/) { return 0; }
  /// Records whether a connection has a link. Without one, it is closed after timeouts.login.
  virtual void set_logged_in(const std::string& /*route*/, bool /*logged_in*/) {}
};

/// Accepts links from routers and other nodes. Validates handshakes and frame sequence numbers,
/// dispatches frames in order, and batches the output for each peer. Closes a link that fails,
/// times out, violates the protocol or stops reading, without affecting other links.
///
/// Does all I/O through ServerTransport. Reactor thread only.
class LinkServer final : public PeerOutput {
 public:
  struct Options {
    std::string cluster;
    std::string node_id;
    std::uint64_t incarnation = 0;
    Duration heartbeat = std::chrono::seconds(1);
    std::uint64_t publish_window_bytes = 64ull << 20;
    /// Max bytes of frames buffered per peer while this node's catalog lags behind the peer's.
    std::size_t deferred_bytes = 128ull << 20;
    std::uint32_t pid = 0;  // this node's process id, sent to peers in the handshake
    std::string machine = {};
    std::uint64_t remembered_body_bytes = 0;  // for each link
  };

  /// The references must outlive this object.
  LinkServer(Options options, ServerTransport& transport, Logger& log);
  ~LinkServer() override;
  /// Sets the receiver of peer events and frames. Call before the first poll().
  void set_handler(PeerHandler& handler) { handler_ = &handler; }
  /// Counts the bodies that the links remember in `account`. Call before the first poll().
  void count_bodies_in(MemoryAccount& account) { body_account_ = &account; }

  // ---- Event loop

  /// Processes up to `max_frames` frames. Returns true if more may be waiting.
  bool poll(TimePoint now, std::size_t max_frames = 256);
  /// Sends heartbeats and closes timed-out links. Call on every tick and at next_timer().
  void on_timers(TimePoint now);
  TimePoint next_timer() const;
  /// Call in every loop iteration with the version of this node's catalog. Dispatches the frames
  /// that were waiting for it, or for PeerHandler::prepare(). Returns false if nothing has changed.
  bool set_catalog(const CatalogPosition& applied, TimePoint now);
  /// Sets the node state reported in heartbeats. Sends it immediately if the reason for blocking
  /// publishes, one of the node's roles, or the set of its routers has changed.
  void set_state(const v1::NodeState& state, TimePoint now);
  /// Fills in NodeState.routers and NodeState.router_versions.
  void describe_routers(v1::NodeState& state);
  LostRouters& lost_routers() { return lost_routers_; }
  std::size_t count_links(v1::PeerKind kind) const;
  /// Returns the number of links accepted since the node started.
  std::uint64_t accepted_links() const { return last_peer_; }
  /// Returns the sum of ShardPublish.client_publishes since the previous call.
  std::uint64_t take_client_publishes() { return std::exchange(client_publishes_, 0); }
  /// Returns true if output is waiting for flush().
  bool has_output() const { return !dirty_.empty(); }
  /// Sends the buffered output, then removes failed links.
  void flush(TimePoint now);
  /// Notifies every peer of the shutdown and drops it, without calling on_peer_lost().
  void close_all(TimePoint now);

  /// These answer another node without waiting for flush(). They ignore a disconnected peer.
  void send_now(PeerId peer, v1::NodeFrame& frame);
  void send_transfer_status(PeerId peer, const v1::TransferStatus& status);

  // ---- PeerOutput

  void confirm(PeerId peer, v1::ShardConfirm confirm) override;
  void deliver(PeerId peer, v1::NodeDelivery delivery, std::vector<SharedBytes> bodies) override;
  void consumer_event(PeerId peer, v1::ConsumerEvent event) override;
  void queue_reply(PeerId peer, v1::QueueReply reply, std::vector<SharedBytes> bodies) override;
  void catalog_reply(PeerId peer, v1::CatalogReply reply) override;
  void catalog_feed(PeerId peer, v1::CatalogFeed feed) override;

 private:
  struct Peer;
  enum class Notify { kPeer, kNobody };
  struct Refusal {
    std::string version;
    TimePoint at;
  };

  void on_message(WireMessage& message);
  void on_hello(const WireMessage& message, const v1::PeerFrame& frame);
  v1::NodeFrame hello_reply() const;
  Status check_hello(const v1::PeerFrame& frame) const;
  void on_peer_message(Peer& peer, WireMessage& message, v1::PeerFrame& frame);
  bool must_wait(Peer& peer, const v1::PeerFrame& frame);
  Step prepare(const v1::PeerFrame& frame);
  /// Fails the link and returns true if the peer uses an unrelated catalog, such as one from before
  /// the cluster was recreated.
  bool refuse_other_catalog(Peer& peer, const v1::PeerFrame& frame);
  void defer(Peer& peer, WireMessage message);
  void dispatch(Peer& peer, v1::PeerFrame& frame, SharedBytes bodies);
  void relay(Peer& sender, v1::Relay& message);
  void handle_deferred(Peer& peer);
  v1::PeerFrame* parse(const WireMessage& message);

  void transmit(Peer& peer, v1::NodeFrame& frame, const std::vector<SharedBytes>& bodies);
  void send_close(const std::string& route, std::uint64_t epoch, const Status& reason);
  /// Marks the peer's link as failed. The Peer object stays valid until reap() removes it, so this
  /// is safe to call while iterating over the peers.
  void fail(Peer& peer, const Status& reason, Notify notify,
            LinkEnding ending = LinkEnding::kOther);
  void reap();
  PeerOutbox* outbox(PeerId id);

  Options options_;
  ServerTransport& transport_;
  PeerHandler* handler_ = nullptr;
  MemoryAccount* body_account_ = nullptr;
  Logger& log_;
  TimePoint now_{};
  CatalogPosition applied_;
  std::uint64_t client_publishes_ = 0;
  bool awaits_handler_ = false;  // a deferred frame waits for PeerHandler::prepare()
  v1::NodeState state_;
  LostRouters lost_routers_;
  std::map<std::string, Refusal> refused_routers_;  // by id
  std::uint64_t last_peer_ = 0;
  std::map<PeerId, std::unique_ptr<Peer>> peers_;
  std::unordered_map<std::string, PeerId> by_route_;
  std::vector<PeerId> dirty_;  // peers with buffered output
  std::vector<PeerId> failed_;
  std::vector<char> arena_block_;
  google::protobuf::Arena arena_;
};

/// A ServerTransport over a bound ROUTER socket, which must outlive it.
class ZmqServerTransport final : public ServerTransport {
 public:
  explicit ZmqServerTransport(Listener& listener) : listener_(listener) {}
  bool send(const std::string& route, std::string header,
            const std::vector<SharedBytes>& bodies) override {
    return listener_.send(route, std::move(header), bodies);
  }
  bool receive(WireMessage& message) override { return listener_.receive(message); }
  std::uint64_t received_bytes(const std::string& route) override {
    return listener_.received_bytes(route);
  }
  void set_logged_in(const std::string& route, bool logged_in) override {
    listener_.set_logged_in(route, logged_in);
  }

 private:
  Listener& listener_;
};

}  // namespace segue::node
