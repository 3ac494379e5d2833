#pragma once

#include <string>
#include <vector>

#include "common/base/clock.h"
#include "common/base/random.h"

namespace segue::client {

/// Schedules connection attempts. Tries the routers round-robin, with exponential backoff between
/// rounds. Jitter keeps clients from reconnecting all at once.
class ReconnectPolicy {
 public:
  struct Options {
    Duration min_backoff;
    Duration max_backoff;
    /// The initial timeout of a connection attempt. To allow for slow routers, the timeout grows
    /// after each round of failed attempts. Its maximum is 4 times this value.
    Duration attempt_timeout;
    /// Puts the routers in a random order. Starting at a random router would not be enough, because
    /// the clients of a failed router would then all move to the same next one.
    bool shuffle = false;
  };
  /// Requires at least one router. `random` must outlive the policy.
  ReconnectPolicy(std::vector<std::string> routers, const Options& options, Random& random);

  struct Attempt {
    std::string router;
    TimePoint start;
    /// How long the attempt may take, measured from `start`.
    Duration timeout;
  };
  /// Returns the next attempt to make.
  Attempt next(TimePoint now);
  /// Reports that a session ended after `uptime`. The same router is retried first, because usually
  /// only the connection failed. Short-lived sessions increase the backoff.
  void session_ended(Duration uptime);
  /// Reports that the router has asked the client to move. The next router is tried at once.
  void session_moved() { tried_ = rounds_ = 0; }
  /// Reports a refused login. Returns true once logins have been refused for two minutes.
  bool gives_up_after_refusal(TimePoint now) {
    refused_since_ = std::min(refused_since_, now);
    return now - refused_since_ >= std::chrono::minutes(2);
  }
  void login_accepted() { refused_since_ = TimePoint::max(); }
  /// Returns the backoff level. It rises by one after each round in which all routers failed, and
  /// after each session shorter than a second. A longer session resets it to 0.
  std::size_t rounds() const { return rounds_; }

 private:
  Duration backoff();

  std::vector<std::string> routers_;
  const Options options_;
  Random& random_;
  std::size_t at_ = 0;     // index in `routers_` of the router to try next
  std::size_t tried_ = 0;  // number of routers tried since the last backoff
  std::size_t rounds_ = 0;
  bool backoff_due_ = false;
  TimePoint refused_since_ = TimePoint::max();
};

}  // namespace segue::client
