#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "router/catalog/queue_lookup.h"
#include "router/monitoring/router_peers.h"
#include "router/nodes/node_requests.h"

namespace segue::router {

/// Lists the queues that need attention. A request starts a scan, which diagnoses all queues in
/// small steps. Later requests of all users share its result for a while, so the cost does not grow
/// with their number. See docs/design/monitoring.md. Not thread-safe.
class QueueAttention {
 public:
  /// The references must outlive this object.
  QueueAttention(const QueueLookup& lookup, const ShardLeaders& leaders, NodeRequests& nodes,
                 RouterPeers& peers, SessionTable& sessions, RoutingBudget& budget,
                 const LoopTime& time)
      : lookup_(lookup),
        leaders_(leaders),
        nodes_(nodes),
        peers_(peers),
        sessions_(sessions),
        budget_(budget),
        time_(time) {}

  /// Replies at once if there is a recent result, and otherwise after a scan.
  void list(const RequestContext& context, const v1::ListAttention& request);
  void on_tick();

 private:
  enum class Phase { kIdle, kScanning, kDone };
  /// Orders by attention_rank(), and then by descending backlog.
  using Order = std::tuple<int, std::int64_t, QueueId>;

  struct Scan {
    Phase phase = Phase::kIdle;
    TimePoint started{};
    TimePoint expires{};                       // set in kDone
    std::pair<std::string, std::string> last;  // the virtual host and name of the last queue
    std::size_t queues = 0;
    std::size_t awaited = 0;                      // the replies that the current step lacks
    std::vector<v1::QueueDescription> described;  // by the current step
    std::map<Order, v1::AttentionQueue> findings;
    bool partial = false;
  };

  /// The stages of one step, in order.
  void ask_nodes();
  void on_status(QueueId id, v1::QueueReply& reply);
  void ask_routers();
  void diagnose_step(const RouterPeers::Replies& replies);

  bool is_available(const v1::QueueDefinition& queue) const;
  void record(const v1::QueueDescription& queue, const v1::ConsumerDescription& holder);
  void answer_waiting();
  void answer(const RequestContext& context, const v1::ListAttention& request) const;

  const QueueLookup& lookup_;
  const ShardLeaders& leaders_;
  NodeRequests& nodes_;
  RouterPeers& peers_;
  SessionTable& sessions_;
  RoutingBudget& budget_;
  const LoopTime& time_;
  Scan scan_;
  std::deque<std::pair<RequestContext, v1::ListAttention>> waiting_;
};

}  // namespace segue::router
