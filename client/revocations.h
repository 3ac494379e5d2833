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
  bool empty() const { return tags_.empty() && sources_.empty(); }
  const RangeSet& tags() const { return tags_; }
  std::optional<RevokeReason> reason(std::uint64_t tag) const;
  /// Returns the token of a delivery that is neither settled nor revoked.
  std::stop_token token(std::uint64_t tag) { return sources_[tag].get_token(); }

  /// Revokes `tags`, and moves their stop sources to `stops`. A delivery keeps its first reason.
  void add(NumberRange tags, RevokeReason reason, StopSources& stops);
  /// Forgets deliveries that are settled.
  void remove(NumberRange tags);
  /// Forgets all deliveries, because their session has ended, and moves their sources to `stops`.
  void end_session(StopSources& stops);

 private:
  RangeSet tags_;
  // A partition of `tags_`, indexed by RevokeReason.
  std::array<RangeSet, static_cast<std::size_t>(RevokeReason::kSessionEnded) + 1> by_reason_;
  std::map<std::uint64_t, std::stop_source> sources_;  // by tag
};

}  // namespace segue::client
