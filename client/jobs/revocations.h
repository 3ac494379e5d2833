#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <optional>
#include <stop_token>
#include <vector>

#include "common/base/range_set.h"
#include "segue/delivery.h"

namespace segue::client {

/// The sources of tokens that must be stopped. That runs the application's callbacks, so it is done
/// only once all locks are released.
using StopSources = std::vector<std::stop_source>;

/// Remembers which unsettled deliveries of one consumer the broker has revoked, and the stop tokens
/// of the others. Not thread-safe.
class Revocations {
 public:
  /// Returns true if no delivery is revoked or has a stop token.
  bool empty() const { return ids_.empty() && sources_.empty(); }
  const RangeSet& ids() const { return ids_; }
  std::optional<RevokeReason> reason(std::uint64_t id) const;
  /// Returns the token of a delivery that is neither settled nor revoked.
  std::stop_token token(std::uint64_t id) { return sources_[id].get_token(); }

  /// Revokes `ids`, and moves their stop sources to `stops`. A delivery keeps its first reason.
  void add(NumberRange ids, RevokeReason reason, StopSources& stops);
  /// Forgets deliveries that are settled.
  void remove(NumberRange ids);

 private:
  RangeSet ids_;
  // A partition of `ids_`, indexed by RevokeReason.
  std::array<RangeSet, static_cast<std::size_t>(RevokeReason::kSessionEnded) + 1> by_reason_;
  std::map<std::uint64_t, std::stop_source> sources_;  // by id
};

}  // namespace segue::client
