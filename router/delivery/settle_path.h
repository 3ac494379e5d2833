#pragma once

#include <cstdint>
#include <map>
#include <optional>

#include "common/base/loop_time.h"
#include "router/delivery/consumer_table.h"
#include "router/delivery/delivery_flow.h"
#include "router/delivery/get_path.h"
#include "router/delivery/settle_confirms.h"

namespace segue::router {

/// Forwards clients' settles (acks, rejects and requeues) and receipts to the nodes that made the
/// deliveries. Not thread-safe.
class SettlePath {
 public:
  /// A confirmed settle waits at most `max_wait` for a node that is down. The references must
  /// outlive this object.
  SettlePath(ConsumerTable& consumers, DeliveryFlow& flow, GetPath& gets, SettleConfirms& confirms,
             ShardRoutes& routes, Duration max_wait, const LoopTime& time)
      : consumers_(consumers),
        flow_(flow),
        gets_(gets),
        confirms_(confirms),
        routes_(routes),
        max_wait_(max_wait),
        time_(time) {}

  /// Returns the consumer whose deliveries were settled, or null if there is none.
  Consumer* on_settle(Session& session, const v1::Settle& settle);
  /// Forwards the settles that have waited for the node to confirm the subscription's deliveries.
  void forward_postponed(Subscription& subscription);
  /// See DeliveryPath::on_received().
  void on_received(Consumer& consumer, std::uint64_t tag, std::optional<std::uint64_t> bytes);
  /// Sends the receipts that have waited until next_timer().
  void run_timers();
  TimePoint next_timer() const { return receipts_.empty() ? TimePoint::max() : timer_; }

 private:
  using JoinPtr = SettleConfirms::JoinPtr;
  struct Receipt {
    std::uint64_t tag = 0;
    std::uint64_t bytes = 0;
  };

  /// These return false if a tag is invalid. forward() takes the subscription's own tags.
  bool forward(Subscription& subscription, const v1::Settle& settle, const JoinPtr& join,
               const std::optional<CrashCulprit>& crash);
  void postpone(Subscription& subscription, const v1::PeerSettle& settle, const JoinPtr& join);
  bool settle_mapped(Consumer& consumer, const v1::Settle& settle, const JoinPtr& join,
                     const std::optional<CrashCulprit>& crash);
  bool settle_removed(const v1::Settle& settle, const JoinPtr& join);
  bool settle_gets(const v1::Settle& settle, const JoinPtr& join);
  void add_receipt(ConsumerId id, std::uint64_t tag, std::optional<std::uint64_t> bytes);
  void send_receipt(ConsumerId id, std::uint64_t tag);

  ConsumerTable& consumers_;
  DeliveryFlow& flow_;
  GetPath& gets_;
  SettleConfirms& confirms_;
  ShardRoutes& routes_;
  const Duration max_wait_;
  const LoopTime& time_;
  std::map<ConsumerId, Receipt> receipts_;  // not sent yet
  TimePoint timer_{};
};

/// Reports a failed ack, reject or requeue to a client that did not request a reply to it.
void send_settle_error(Session& session, const v1::Error& error);

}  // namespace segue::router
