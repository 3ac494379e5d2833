#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "common/base/clock.h"
#include "router/base/ids.h"
#include "router/login/credentials.h"

namespace segue::router {

/// Decides when, and in which order, waiting logins are verified. Addresses take turns, and an
/// address pauses after each failure. An IPv6 /64 network counts as one address. Not thread-safe.
///
/// The logins of one address are served in arrival order, except that other users overtake the one
/// that failed last. If such a login fails too, all that are waiting are served in order first.
class LoginQueue {
 public:
  /// Short and constant, because legitimate clients may share the address.
  static constexpr Duration kPauseAfterFailure = std::chrono::milliseconds(100);

  struct Turn {
    SessionId id;
    bool overtook = false;
  };

  /// Requires that later sessions have higher ids.
  void add(SessionId id, const Credentials& credentials);
  void remove(SessionId id, const Credentials& credentials);
  /// Removes and returns the next login. Returns nullopt if all are paused, or none is waiting.
  std::optional<Turn> take(TimePoint now);
  /// Pauses the address for a wrong password whose verification took `cost`. The pauses of
  /// overlapping verifications add up, as if they had run one after another.
  void on_failure(Turn turn, const Credentials& credentials, Duration cost, TimePoint now);
  /// Forgets old failures.
  void on_tick(TimePoint now);

 private:
  /// The addresses that have waiting logins, by the number of their latest turn.
  using Order = std::multimap<std::int64_t, std::string>;
  struct Address {
    std::map<SessionId, std::string> waiting;  // the user name of each login
    Order::iterator position;                  // valid unless `waiting` is empty
    std::optional<std::int64_t> last_turn;
    TimePoint paused_until = TimePoint::min();
    std::string failed_user;
    SessionId in_order_through;  // no login overtakes this one or an older one
  };
  using Addresses = std::map<std::string, Address>;

  void erase(Addresses::iterator entry, SessionId id);

  // An address without waiting logins stays only after a failure. Each failure costs a slow hash
  // or follows a successful login, which bounds the size.
  Addresses addresses_;
  Order order_;
  std::int64_t turns_ = 0;
  TimePoint next_sweep_{};
};

}  // namespace segue::router
