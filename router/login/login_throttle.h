#pragma once

#include <map>
#include <optional>
#include <string>
#include <utility>

#include "common/base/clock.h"
#include "router/login/credentials.h"

namespace segue::router {

/// Decides from recent failures when, and in which order, logins are verified. An address pauses
/// after each failure. A user is never locked out: failures at other addresses have no effect. An
/// IPv6 /64 network counts as one address. Not thread-safe.
class LoginThrottle {
 public:
  /// The times of the last failure from an address, and of a user name from that address. Serving
  /// the lowest rank first makes guessers take turns behind everyone else.
  using Rank = std::pair<TimePoint, TimePoint>;

  /// Returns the rank of an attempt, or nullopt while its address is paused.
  std::optional<Rank> rank(const Credentials& credentials, TimePoint now) const;
  void on_failure(const Credentials& credentials, TimePoint now);

 private:
  TimePoint last_failure(const std::string& network, const std::string& user) const;

  // Keyed by network and user. The empty user stands for all users. Entries expire, and each
  // failure costs a slow hash, which bounds the size.
  std::map<std::pair<std::string, std::string>, TimePoint> failures_;
  TimePoint next_sweep_{};
};

}  // namespace segue::router
