#pragma once

#include <cstdint>
#include <functional>
#include <vector>

#include "common/net/node_link.h"
#include "common/process/logging.h"
#include "node/catalog/catalog_replica.h"

namespace segue::node {

/// Keeps this node's catalog replica in sync with the leader, and forwards the node's own requests
/// (queue deletions) to it. The replica is unchanged while the link is down and is never rolled
/// back. Reactor thread only.
class CatalogFollower final : public NodeLink::Events {
 public:
  /// Called each time the replica has applied an update from the leader.
  using CaughtUp = std::function<void()>;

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

  /// Sets the link to the leader. Call before the link's first poll().
  void set_link(NodeLink* link) { link_ = link; }

  /// Sends `operation` to the leader. It is lost if the link fails, so the caller must retry.
  void request(const v1::CatalogOperation& operation);

  void on_up(const v1::PeerHelloOk& hello) override;
  void on_down(const Status& reason) override;
  void on_frame(v1::NodeFrame& frame, SharedBytes bodies) override;

 private:
  /// Returns the version of this node's catalog replica: the catalog's id and the last applied
  /// index. If the replica is empty, the index is 0 and the id comes from the node's data
  /// directory.
  CatalogPosition position() const;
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
  std::uint64_t last_request_ = 0;
  std::vector<v1::CatalogEntry> snapshot_;  // snapshot chunks received so far
};

}  // namespace segue::node
