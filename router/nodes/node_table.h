#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "common/base/clock.h"
#include "router/nodes/node_channel.h"
#include "router/nodes/node_outbox.h"
#include "segue/v1/peer.pb.h"

namespace segue::router {

/// The router's state for one node.
struct Node {
  std::string id;
  std::string endpoint;
  NodeChannel* channel = nullptr;
  bool up = false;
  /// True while the router reads the last frames of a link that ended during a pause of the router.
  /// Their deliveries have been requeued, and other consumers may have finished them.
  bool link_expired = false;
  /// Why the node is down. Messages put it after the node's name, so it does not repeat that name.
  std::string down_reason = "not connected yet";
  /// The arrival time of the node's last frame. Initially the router's start time.
  TimePoint last_frame_at{};
  /// The same, without state reports, which a node sends even if it receives nothing.
  TimePoint last_traffic_at{};
  /// The node's latest handshake reply and latest state report, as they were received.
  v1::PeerHelloOk hello;
  v1::NodeState state;
  NodeOutbox outbox;
  /// How far the node's wall clock is ahead of the router's, or 0 if they roughly agree.
  std::int64_t clock_skew_ms = 0;
  /// The number of consecutive state reports whose time differed from the router's.
  std::uint64_t skewed_reports = 0;

  /// Updates `clock_skew_ms` from `state`. Returns true if skew has just been detected.
  bool measure_clock_skew(std::int64_t wall_ms);
  /// Returns a message such as "node n3 is not reachable: <reason> (tcp://n3:7101)".
  std::string unreachable() const;
  /// Returns how the node lost `router`, or null if the node is down or has no such report.
  const v1::LostRouter* find_lost_router(const std::string& router) const;
};

/// Owns the state of all nodes. Node pointers stay valid for the table's lifetime. Not
/// thread-safe.
class NodeTable {
 public:
  /// Adds a node. `channel` must stay valid until remove().
  Node& add(std::string id, std::string endpoint, NodeChannel& channel);
  /// Hides a node that is down from find() and all(), until it is added again.
  void remove(const std::string& id);
  /// Returns the node, or null if it is unknown or was removed.
  Node* find(std::string_view id);
  /// Returns true if the link to any node is congested.
  bool any_congested() const;
  /// Returns true if a connected node has a link to `router`.
  bool any_reaches_router(const std::string& router) const;
  std::map<std::string, std::unique_ptr<Node>, std::less<>>& all() { return nodes_; }
  const std::map<std::string, std::unique_ptr<Node>, std::less<>>& all() const { return nodes_; }
  /// Sends the frames that are due for every connected node.
  void flush(const CatalogState& catalog, TimePoint now);
  /// Returns the time by which flush() must run to send delayed acks, or max() if there are none.
  TimePoint next_timer() const;

 private:
  std::map<std::string, std::unique_ptr<Node>, std::less<>> nodes_;
  std::map<std::string, std::unique_ptr<Node>, std::less<>> removed_;
};

}  // namespace segue::router
