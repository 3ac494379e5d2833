#pragma once

#include "common/base/range_set.h"
#include "router/delivery/consumer.h"
#include "router/delivery/get_path.h"
#include "router/session/session_table.h"

namespace segue::router {

/// Sends v1::Revoked to the clients whose deliveries the broker has taken away. Only the native
/// protocol can express that, and the others drop the frame. Not thread-safe.
class Revocations {
 public:
  /// The references must outlive this object.
  Revocations(const GetPath& gets, SessionTable& sessions) : gets_(gets), sessions_(sessions) {}

  /// Tells the client which deliveries its node has revoked. A delivery that is still in the router
  /// is reported once it has been written.
  void on_revoked(Subscription& subscription, const v1::RevokedDeliveries& revoked);
  /// Reports the subscription's deliveries that were revoked before they had left the router. Call
  /// after writing deliveries.
  void on_written(Subscription& subscription) {
    if (!subscription.revoked.empty()) report_written(subscription);
  }
  /// Revokes all unsettled deliveries of a subscription. Call before it is removed.
  void revoke_all(const Subscription& subscription, v1::RevokeReason reason);
  /// Revokes the subscription's deliveries with the node's `numbers`.
  void report(const Subscription& subscription, const RangeSet& numbers, v1::RevokeReason reason);
  /// Revokes the unsettled gets from a queue or partition.
  void on_queue_deleted(QueueId queue);

 private:
  void report_written(Subscription& subscription);
  void send(SessionId session, std::uint64_t consumer, const RangeSet& tags,
            v1::RevokeReason reason);

  const GetPath& gets_;
  SessionTable& sessions_;
};

}  // namespace segue::router
