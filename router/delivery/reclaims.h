#pragma once

#include <cstddef>
#include <vector>

#include "common/base/loop_time.h"
#include "common/base/status.h"
#include "router/delivery/delivery_flow.h"
#include "router/delivery/revocations.h"
#include "router/delivery/settle_path.h"

namespace segue::router {

/// Returns why a client's claim is invalid.
Status check_claim(const v1::Claim& claim);

/// Keeps a client's deliveries while their node does not know them (docs/decisions/0073). The next
/// Subscribe reports them, and settles wait until the node has answered. The deliveries that the
/// answer lacks are revoked. A client's claim takes the same path. Not thread-safe.
class Reclaims {
 public:
  /// The references must outlive this object.
  Reclaims(DeliveryFlow& flow, SettlePath& settles, Revocations& revocations, ShardRoutes& routes,
           const LoopTime& time)
      : flow_(flow), settles_(settles), revocations_(revocations), routes_(routes), time_(time) {}

  /// Prepares a subscription that its node has lost for the next Subscribe.
  void on_lost(Subscription& subscription);
  /// Requires that the subscription waits for this answer.
  void on_reclaimed(Subscription& subscription, const v1::Reclaimed& answer);

  /// Notes that a consumer has ended while its node was unreachable, and that no claim will follow.
  /// Its last acknowledgements then still count, and the node ends its grace period.
  void give_up(const Subscription& subscription);
  /// Tells the node of those consumers. Call when resubscribing.
  void send_given_up(const Node& node);
  /// Returns the number of records in memory. Used to detect leaks.
  std::size_t retained_count() const { return given_up_.size(); }

 private:
  struct GivenUp {
    const ShardRoute* route;
    v1::ConsumerCommand command;
  };

  /// Revokes and settles the unsettled deliveries that the subscription no longer remembers.
  void drop_unknown(Subscription& subscription, bool was_claim);

  DeliveryFlow& flow_;
  SettlePath& settles_;
  Revocations& revocations_;
  ShardRoutes& routes_;
  const LoopTime& time_;
  std::vector<GivenUp> given_up_;
  std::size_t given_up_records_ = 0;  // the commands and their runs
};

}  // namespace segue::router
