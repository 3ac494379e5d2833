#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <vector>

#include "common/net/node_link.h"
#include "common/process/logging.h"
#include "node/catalog/catalog_replica.h"

namespace segue::node {

/// Keeps this node's catalog replica in sync with the leader, and forwards the node's own requests
/// to it. After a missed handover, catches up from any node with a higher catalog term. The replica
/// is unchanged while the link is down and is never rolled back. Reactor thread only.
class CatalogFollower final : public NodeLink::Events {
 public:
  /// Called each time the replica has applied an update from the leader.
  using CaughtUp = std::function<void()>;
  using Reply = std::function<void(const v1::CatalogOutcome&)>;

  /// Every catalog has a random id, its "history". `messages_history` is the id of the catalog that
  /// this node's stored messages belong to, or 0 if it has no messages. `highest_queue` is the
  /// highest id of a stored queue. The references must outlive this object.
  CatalogFollower(CatalogReplica& replica, std::uint64_t messages_history, QueueId highest_queue,
                  const Clock& clock, Logger& log, CaughtUp caught_up)
      : replica_(replica),
        messages_history_(messages_history),
        highest_queue_(highest_queue),
        clock_(clock),
        log_(log),
        caught_up_(std::move(caught_up)) {}

  /// Follows the source even while it does not lead. The next leader of a replicated catalog may
  /// first need this node to catch up.
  void accept_any_source() { any_source_ = true; }
  /// Sets the link to the leader. Call before the link's first poll().
  void set_link(NodeLink* link) { link_ = link; }

  /// Sends `operation` to the leader. Calls `reply` once, possibly before returning. If the link is
  /// down or fails, the outcome is CATALOG_UNAVAILABLE.
  void request(const v1::CatalogOperation& operation, Reply reply);
  /// Returns true if the replica has caught up with a connected leader that is not stale.
  bool is_current() const { return source_leads_ && source_whole_ && !lags_; }
  /// Returns true if the link is up, and the node at its other end leads the catalog.
  bool reaches_leader() const { return source_leads_ && link_->is_up(); }
  /// Returns true if the leader of a replicated catalog has replaced entries that this node has.
  bool has_diverged() const { return diverged_; }
  /// Returns true if the source has announced entries that the replica still lacks.
  bool lags() const { return lags_; }

  void on_up(const v1::PeerHelloOk& hello) override;
  void on_down(const Status& reason) override;
  void on_frame(v1::NodeFrame& frame, SharedBytes bodies) override;

 private:
  /// Returns the version of this node's catalog replica: the catalog's id and the last applied
  /// index. If the replica is empty, the index is 0 and the id comes from the node's data
  /// directory.
  CatalogPosition position() const;
  /// Resets the link and returns false if the source neither leads nor has anything to pass on.
  bool check_source(const v1::NodeState& state);
  void fail_requests();
  void on_feed(v1::CatalogFeed& feed);
  void on_snapshot(v1::CatalogFeed& feed);
  void report_applied();
  /// Rejects the catalog of a leader that has lost data, and resets the link to that leader.
  void refuse(const std::string& detail);
  void on_replies(const v1::CatalogReplies& replies);

  CatalogReplica& replica_;
  const std::uint64_t messages_history_;
  const QueueId highest_queue_;
  const Clock& clock_;
  Logger& log_;
  CaughtUp caught_up_;
  NodeLink* link_ = nullptr;
  bool any_source_ = false;
  bool diverged_ = false;
  bool reported_divergence_ = false;
  bool source_leads_ = false;
  bool source_whole_ = false;
  bool lags_ = false;
  std::uint64_t last_request_ = 0;
  std::map<std::uint64_t, Reply> requests_;  // by request id
  PackedEntries snapshot_;                   // snapshot chunks received so far
};

}  // namespace segue::node
