#pragma once

#include <cstdint>
#include <list>
#include <string>
#include <string_view>
#include <unordered_map>

#include "common/base/loop_time.h"
#include "common/base/size_class.h"
#include "common/base/status.h"
#include "router/base/memory_shares.h"
#include "router/flow/memory_pool.h"
#include "router/flow/shared_bodies.h"
#include "router/flow/standing_credit.h"
#include "router/nodes/node_table.h"

namespace segue::router {

/// Owns the router's memory for deliveries, and grants it to the nodes as credit. See
/// docs/design/flow-control.md.
///
/// One pool is for standing credit. Each size class has a further pool, from which the nodes'
/// demands are granted. Within a virtual host they are served in order, and the virtual host that
/// holds the least comes first. Not thread-safe.
class DeliveryMemory {
 public:
  /// `time` must outlive this object.
  DeliveryMemory(std::uint64_t budget, const LoopTime& time);

  /// Sets the size of all pools together.
  void set_budget(std::uint64_t bytes);
  /// Sends credit ahead of the first delivery. Does nothing if the node is down.
  void expect_deliveries(Node& node, const std::string& vhost);
  /// Handles a demand or a return, and ignores other events. Returns FRAME_ERROR if the event is
  /// invalid, in which case the caller must reconnect to the node.
  Status on_event(Node& node, const v1::ConsumerEvent& event);
  /// Returns the memory for the credit that `delivery` has spent, or else FRAME_ERROR.
  Result<Reservation> receive(const Node& node, const v1::NodeDelivery& delivery);
  SharedBodies& bodies() { return bodies_; }
  /// Takes back the node's credit, and forgets its demands.
  void on_node_down(const Node& node);
  /// Grants the demands that fit. Call before the output is sent to the nodes.
  void end_iteration();
  void on_tick();

  /// Returns true if a demand has waited for more than a moment.
  bool has_waiters() const { return longest_wait() >= kMinWait; }
  /// Returns true if such a demand waits for memory that `vhost` holds in `pool`.
  bool is_awaited(const MemoryPool* pool, std::string_view vhost) const;
  /// Returns true if that is so for any pool.
  bool is_awaited(std::string_view vhost) const;
  /// Returns how long the oldest message has waited for a grant, or 0.
  Duration longest_wait() const;
  /// Returns the memory of all deliveries, and of the grants that answer a demand.
  std::uint64_t used_bytes() const;
  std::uint64_t standing_bytes() const { return standing_.bytes(); }

 private:
  static constexpr Duration kMinWait = std::chrono::milliseconds(100);

  struct Demand {
    Node* node;
    v1::CreditDemand request;
    TimePoint since;
  };
  using WaitQueue = std::list<Demand>;
  /// The unspent part of a grant that has answered a demand.
  struct Grant {
    const Node* node;
    Reservation credit;
  };
  enum class Served {
    kAllWithinShare,  // only virtual hosts that have used up their share still wait
    kPoolIsFull,
  };

  Status on_demand(Node& node, const v1::CreditDemand& request);
  Served serve(WaitQueue& waiters, MemoryPool& pool);
  /// Returns the memory for a part of a Grant. It is empty if the node has no such credit.
  Reservation take_granted(const Node& node, std::uint64_t id, std::uint64_t bytes);

  const LoopTime& time_;
  MemoryPool standing_pool_;
  BySizeClass<MemoryPool> pools_;
  BySizeClass<WaitQueue> wait_queues_;  // in the order of arrival
  std::uint64_t last_grant_ = 0;
  std::unordered_map<std::uint64_t, Grant> grants_;
  StandingCredit standing_{standing_pool_, last_grant_, time_};
  SharedBodies bodies_;
  bool has_new_demands_ = false;
  TimePoint next_review_{};
};

}  // namespace segue::router
