#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <unordered_map>
#include <utility>
#include <vector>

#include "router/catalog/catalog_view.h"
#include "router/delivery/get_deliveries.h"
#include "router/nodes/node_requests.h"
#include "router/session/request_context.h"
#include "router/session/session_table.h"

namespace segue::router {

/// Runs Get requests, and owns each session's unsettled deliveries from them. A Get on a
/// partitioned queue tries one partition after another.
///
/// A session fetches large messages one at a time, and only while its client reads them. Its other
/// Gets ask for a small message, and wait here if the node has a large one instead. They must not
/// wait on the node, where they would delay the queue's other clients. Not thread-safe.
class GetPath {
 public:
  /// `next_id` is the counter from which all subscriptions take their ids. The references must
  /// outlive this object.
  GetPath(const CatalogView& catalog, ShardRoutes& routes, SessionTable& sessions,
          NodeRequests& requests, const LoopTime& time, std::uint64_t& next_id)
      : catalog_(catalog),
        routes_(routes),
        sessions_(sessions),
        requests_(requests),
        time_(time),
        next_id_(next_id) {}

  /// Requires that the session may read `queue`.
  void get(const RequestContext& context, const v1::QueueDefinition& queue, bool no_ack);
  void on_tick();
  /// Abandons the session's pending requests. The caller must end its subscriptions.
  void end_session(SessionId session);

  GetDeliveries& deliveries(SessionId session) { return deliveries_[session]; }
  const std::unordered_map<SessionId, GetDeliveries>& all() const { return deliveries_; }
  /// Returns null if the session has used no Get.
  const GetDeliveries* find(SessionId session) const;
  bool has_unsettled(SessionId session) const {
    const GetDeliveries* const gets = find(session);
    return gets != nullptr && gets->unsettled() > 0;
  }
  /// Returns the subscriptions of all sessions' gets.
  const std::unordered_map<ConsumerId, Subscription*>& subscriptions() const {
    return subscriptions_;
  }
  /// Returns the number of records in memory. Used to detect leaks.
  std::size_t retained_count() const {
    return deliveries_.size() + subscriptions_.size() + large_.size();
  }

 private:
  /// A Get request, and the partitions that it has yet to try, the next one last.
  struct Get {
    RequestContext context;
    bool no_ack;
    std::vector<QueueId> queues;
    QueueId partitioned{};  // the queue, if it has partitions
    int retries = 0;        // how often it may still wait for new partitions to open
    bool has_large_turn = false;
  };
  /// One session's Gets for which the queue's next message is large. They run one at a time.
  struct LargeGets {
    std::deque<Get> waiting;
    bool is_fetching = false;  // a Get with `has_large_turn` awaits its reply
  };

  void get_from_partitions(Get get);
  void send(Get get);
  void on_reply(Get get, QueueId queue, v1::QueueReply& reply, const SharedBytes& body);
  void complete(const Get& get, QueueId queue, v1::QueueReply& reply, const SharedBytes& body);
  /// Sends the session's oldest waiting Get again, now allowing a large message. Does nothing while
  /// the session may not fetch another large message.
  void fetch_large(SessionId id);
  /// Completes a Get on a partitioned queue, with the count of all partitions.
  void finish_partitioned(Get get, v1::Reply answer, SharedBytes body);

  const CatalogView& catalog_;
  ShardRoutes& routes_;
  SessionTable& sessions_;
  NodeRequests& requests_;
  const LoopTime& time_;
  std::uint64_t& next_id_;
  std::unordered_map<SessionId, GetDeliveries> deliveries_;
  std::unordered_map<ConsumerId, Subscription*> subscriptions_;
  std::unordered_map<SessionId, LargeGets> large_;
  std::uint64_t turn_ = 0;     // rotates the partition that a Get tries first
  std::vector<Get> deferred_;  // until the next tick
};

}  // namespace segue::router
