#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <vector>

#include "common/base/clock.h"
#include "common/base/range_set.h"
#include "segue/v1/client.pb.h"

namespace segue::client {

/// Lets one consumer's deliveries outlive their session. See v1::Claim. Not thread-safe.
///
/// A claim changes a delivery's tag, so the rest of the client uses ids, which count up from 1 for
/// the consumer's lifetime. This class translates them to tags and tickets.
class Claims {
 public:
  /// Deliveries with consecutive ids, tags and tickets.
  struct Run {
    NumberRange ids;
    std::uint64_t first_tag = 0;
    std::uint64_t source = 0;
    std::uint64_t first_ticket = 0;

    /// Returns the deliveries `part`, which must be within `ids`.
    Run slice(NumberRange part) const {
      const std::uint64_t skipped = part.first - ids.first;
      return {part, first_tag + skipped, source, first_ticket + skipped};
    }
    NumberRange tags() const { return {first_tag, first_tag + ids.count() - 1}; }
  };

  /// Returns the highest id so far.
  std::uint64_t last_id() const { return last_id_; }
  /// Records new deliveries. Their ids must follow last_id().
  void on_delivered(const Run& run);
  /// Records that the acknowledgements of `run` are being sent.
  void on_acked(const Run& run, TimePoint now);
  /// Forgets the acknowledgements that the router had time to forward before `last_heard`.
  void forget_acks(TimePoint last_heard);
  /// Forgets the deliveries below the id `end`, except `held`, once enough have accumulated.
  void prune(const RangeSet& held, std::uint64_t end);

  /// Calls `visit` with the runs within `ids` that the broker knows, in ascending order.
  void for_each_run(NumberRange ids, const auto& visit) const {
    auto at = std::ranges::lower_bound(runs_, ids.first, {}, [](auto& r) { return r.ids.last; });
    for (; at != runs_.end() && at->ids.first <= ids.last; ++at)
      visit(at->slice({std::max(ids.first, at->ids.first), std::min(ids.last, at->ids.last)}));
  }
  /// Returns the ids of the deliveries with these tags.
  std::vector<NumberRange> ids_of(NumberRange tags) const;
  /// Returns the highest id of the old deliveries, which arrived in an earlier subscription.
  std::uint64_t last_old_id() const { return last_old_id_; }
  bool is_old(std::uint64_t id) const { return id <= last_old_id_; }
  /// Returns the old deliveries that are still valid, because they are or will be claimed.
  const RangeSet& kept() const { return kept_; }
  /// Returns true if the broker keeps this consumer's deliveries for a claim.
  bool is_accepted() const { return grace_ != Duration::zero(); }
  /// Returns true if forget_acks() would leave an acknowledgement.
  bool has_acks(TimePoint last_heard) const;
  /// Returns the end of the grace period, from suspend() until resume(). Meanwhile, the tags are
  /// not valid.
  std::optional<TimePoint> deadline() const { return deadline_; }

  /// Ends a subscription. Keeps those of the `wanted` deliveries that can be claimed.
  void suspend(const RangeSet& wanted, TimePoint last_heard);
  /// Fills in the next claim, and gives the kept deliveries their new tags.
  void write(v1::Claim& claim);
  /// Records the answer to the claim. A `grace` of 0 means that it was ignored or refused.
  void resume(Duration grace, TimePoint now);
  /// Gives up old deliveries for good.
  void lose(NumberRange ids) { kept_.remove(ids); }

 private:
  struct Ack {
    Run run;
    TimePoint sent_at;
  };

  std::vector<Run> runs_;  // ordered by id
  std::size_t prune_at_ = 0;
  std::deque<Ack> acks_;  // oldest first
  RangeSet kept_;
  std::uint64_t last_id_ = 0;
  std::uint64_t last_old_id_ = 0;
  std::string secret_;  // empty until the first claim
  std::uint64_t attempt_ = 0;
  Duration grace_{};
  std::optional<TimePoint> deadline_;
};

}  // namespace segue::client
