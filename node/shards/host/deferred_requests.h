#pragma once

#include <map>
#include <vector>

#include "node/queues/queue_table.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Returns true if a last-value queue cannot answer the request while it rebuilds its index.
inline bool needs_index(const v1::QueueRequest& request) {
  return request.has_browse() || request.has_purge() || request.has_take_messages() ||
         request.has_retry_messages();
}

/// Holds the requests that must wait for the index of a last-value queue (docs/decisions/0089), or
/// for the commit of earlier publishes. Reactor thread only.
class DeferredRequests {
 public:
  struct Request {
    PeerId peer;
    v1::QueueRequest request;
    /// For each lane, the end of the uncommitted messages that the request must see.
    std::map<QueueId, Sequence> ends;
  };

  /// `queues` must outlive this object.
  explicit DeferredRequests(QueueTable& queues) : queues_(queues) {}

  /// Returns true if the request must wait. take_ready() returns it later.
  bool defer_if_needed(PeerId peer, const v1::QueueRequest& request);
  void on_peer_lost(PeerId peer);
  /// Returns the requests that need not wait any longer, in their original order.
  std::vector<Request> take_ready();

 private:
  bool must_wait(const Request& deferred) const;

  QueueTable& queues_;
  std::vector<Request> deferred_;
};

}  // namespace segue::node
