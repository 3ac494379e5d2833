#pragma once

#include <cstdint>
#include <optional>
#include <stop_token>
#include <vector>

#include "client/delivered_frame.h"
#include "client/jobs/claims.h"
#include "client/jobs/revocations.h"
#include "client/jobs/running_jobs.h"
#include "client/prefetch_window.h"
#include "client/settle_collector.h"

namespace segue::client {

/// Follows one consumer's deliveries until their settlements are sent: which ones the application
/// holds, which are revoked, and which outlive their session. All numbers are the ids of Claims,
/// unless they are called tags. Not thread-safe.
class DeliveryLedger {
 public:
  /// Keeps `window` and `jobs` informed while they are set. They must outlive the ledger.
  DeliveryLedger(std::optional<PrefetchWindow>& window, std::optional<RunningJobs>& jobs)
      : window_(window), jobs_(jobs) {}

  Claims& claims() { return claims_; }
  const Claims& claims() const { return claims_; }
  /// Returns the deliveries that the application has taken and not settled.
  const RangeSet& held() const { return held_; }
  /// Returns the number of deliveries whose settlements wait to be sent.
  std::uint64_t unsent() const { return settled_.tags(); }
  /// Returns true if the delivery has ended with its session.
  bool is_lost(std::uint64_t id) const {
    return claims_.is_old(id) && !claims_.kept().contains(id);
  }
  /// Returns why an unsettled delivery is revoked.
  std::optional<RevokeReason> revoked(std::uint64_t id) const { return revocations_.reason(id); }
  /// Returns the token of a delivery that is not revoked.
  std::stop_token token(std::uint64_t id);

  /// Records that the application has taken deliveries. `key` is that of a pool's job.
  void take(NumberRange ids, std::uint64_t key);
  /// Queues a settlement of the deliveries in `range` that are not lost. `frame` may be null.
  void settle(const DeliveredFrame* frame, const SettledRange& range);
  /// Does the part of settle() that is due at once for a confirmed acknowledgement.
  void note_settled(const DeliveredFrame* frame, NumberRange ids);
  /// Queues the release of deliveries that the application has never had.
  void release_unseen(NumberRange ids, std::uint64_t delay_ms = 0);
  /// Returns and clears the queued settlements, as tags. Requires that no claim is pending.
  std::vector<SettledRange> take_settlements(TimePoint now);
  /// Settles `range` without queueing that, and returns it as tags. Has the same requirement.
  std::vector<SettledRange> settle_now(const SettledRange& range, TimePoint now);

  /// Revokes unsettled deliveries, and adds their sources to `stops`.
  void revoke(NumberRange ids, RevokeReason reason, StopSources& stops);
  /// Releases a pool's revoked jobs that only wait for confirms. Requires that none is buffered.
  void release_revoked_jobs();
  /// Ends a subscription, and loses the deliveries that cannot be claimed.
  void suspend(TimePoint last_heard, StopSources& stops);
  /// Gives up the old deliveries among `ids`, and adds their sources to `stops`.
  void lose(NumberRange ids, StopSources& stops);

 private:
  /// Queues a settlement, in which the revoked deliveries are marked.
  void collect(const SettledRange& range);
  /// Forgets deliveries that are settled.
  void drop(NumberRange ids);
  void translate(const SettledRange& range, TimePoint now, SettleCollector& tags);

  std::optional<PrefetchWindow>& window_;
  std::optional<RunningJobs>& jobs_;
  RangeSet held_;
  SettleCollector settled_;
  Revocations revocations_;
  Claims claims_;
};

}  // namespace segue::client
