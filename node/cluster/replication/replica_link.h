#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/zmq/node_link.h"
#include "node/cluster/replication/pace_monitor.h"
#include "segue/v1/replication.pb.h"

namespace segue::node {

/// Carries this node's replication requests for all shards to one other node. Batches the requests,
/// limits the bytes in flight, and caches the peer's reported state. Reactor thread only.
class ReplicaLink final : private NodeLink::Events {
 public:
  /// Receives each frame of replies, with the id of the node.
  using Listener = std::function<void(const std::string&, const v1::ReplicationReplies&)>;

  /// The references must outlive the link. The first poll() connects.
  ReplicaLink(NodeLink::Options options, const LinkConnector& connect, Listener listener,
              const Clock& clock, Random& random, Logger& log);
  ~ReplicaLink() override { link_.close(clock_.now()); }

  /// Reads replies. Returns true if more may be waiting.
  bool poll(TimePoint now) { return link_.poll(now); }
  TimePoint next_timer() const { return link_.next_timer(); }
  const std::string& endpoint() const { return link_.endpoint(); }

  bool is_up() const { return link_.is_up(); }
  /// Returns how long the link has been down, or zero.
  Duration down_for() const { return is_up() ? Duration::zero() : clock_.now() - down_since_; }
  /// Returns a number that changes with each new connection. Earlier requests may have been lost.
  std::uint64_t connection() const { return connection_; }
  /// These return the peer's latest reports. They remain available while the link is down.
  const std::string& version() const { return link_.node_version(); }
  const v1::NodeState& state() const { return state_; }
  const v1::ReplicaHealth& health() const { return health_; }
  CatalogIndex saved_catalog_index() const { return saved_catalog_index_; }
  /// Returns the peer's measured speed, or nullopt until it has answered a ping on this connection.
  std::optional<PeerPace> pace() const;

  /// Adds a ping to the next frame, unless one is unanswered.
  void ping();
  /// Updates round_trip() from the pings since the previous call.
  void end_period();
  /// Returns the shortest round trip of the last period, or zero if it is unknown.
  Duration round_trip() const { return round_trip_; }

  /// Returns true if the send window has room for more log entries. Heartbeats ignore the window,
  /// but its size bounds how long they queue behind entries.
  bool has_room() const { return sent_bytes_ < received_bytes_ + kWindowBytes; }
  /// Returns the frame that the next flush() sends.
  v1::ReplicationRequests& requests();
  /// Appends a log entry's command or bodies to that frame.
  void add_bytes(const SharedBytes& bytes);
  /// Sends the requests, or discards them if the link is down.
  void flush();

 private:
  static constexpr std::uint64_t kWindowBytes = 4 << 20;

  void on_up(const v1::PeerHelloOk& hello) override;
  void on_down(const Status&) override { down_since_ = clock_.now(); }
  void on_frame(v1::NodeFrame& frame, SharedBytes bodies) override;

  const Listener listener_;
  const Clock& clock_;
  const std::unique_ptr<LinkTransport> transport_;
  NodeLink link_;
  std::uint64_t connection_ = 0;
  TimePoint down_since_ = clock_.now();
  v1::NodeState state_;
  v1::ReplicaHealth health_;
  CatalogIndex saved_catalog_index_;
  std::optional<TimePoint> pinged_at_;
  std::optional<Duration> shortest_ping_;
  Duration round_trip_{};
  Duration reverse_round_trip_{};
  std::optional<v1::NodePace> pace_;
  v1::ReplicationRequests requests_;
  v1::ReplicationReplies replies_;
  std::vector<SharedBytes> bytes_;
  bool has_requests_ = false;
  std::uint64_t sent_bytes_ = 0;
  std::uint64_t received_bytes_ = 0;
};

}  // namespace segue::node
