#pragma once

#include <cstdint>
#include <functional>
#include <list>
#include <string>

#include "common/base/loop_time.h"
#include "router/catalog/catalog_view.h"
#include "router/monitoring/cluster_events.h"
#include "router/nodes/node_requests.h"
#include "router/session/request_context.h"
#include "router/session/session_table.h"

namespace segue::router {

/// Writes samples and events to the history that every node keeps, and reads it back from all of
/// them, so that one node's outage leaves no gap. Of the connected routers, the one with the lowest
/// id takes the samples. See docs/design/monitoring.md. Not thread-safe.
class ClusterHistory {
 public:
  using Report = std::function<v1::ClusterStatusOk()>;

  /// The references must outlive this object.
  ClusterHistory(std::string router_id, const CatalogView& catalog, NodeTable& nodes,
                 NodeRequests& requests, SessionTable& sessions, const LoopTime& time,
                 Report report);

  /// Logs an event that happened now. It waits in a small buffer while no node is up.
  void add(v1::ClusterEvent event);
  /// Requires that the user may see the request's subject.
  void read(const RequestContext& context, const v1::ReadHistory& request);
  void on_tick();
  /// Returns true if this router takes the samples.
  bool is_recorder() const;

 private:
  /// A running read. A tenant's reads are those of the same user or in the same virtual host.
  struct Reader {
    std::string user_key;
    std::string vhost;  // empty for a read that concerns none
  };

  void sample(const v1::ClusterStatusOk& status);
  void add_queues(NodeRequests::Replies& replies, v1::HistoryRecord& record) const;
  /// Returns false if no node is up.
  bool store(const v1::HistoryRecord& record);
  v1::HistoryOk merge(NodeRequests::Replies& replies, const Principal& principal) const;

  const std::string router_id_;
  const CatalogView& catalog_;
  NodeTable& nodes_;
  NodeRequests& requests_;
  SessionTable& sessions_;
  const LoopTime& time_;
  const Report report_;
  ClusterEvents events_;
  v1::HistoryRecord unsent_;
  /// The first look waits until the links are up. Earlier, every node would seem to be down.
  TimePoint next_look_ = time_.now + std::chrono::seconds(3);
  std::int64_t sampled_slot_ = 0;
  std::list<Reader> readers_;
};

}  // namespace segue::router
