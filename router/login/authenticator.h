#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <string>

#include "common/base/loop_time.h"
#include "common/base/status.h"
#include "router/audit/audit_log.h"
#include "router/base/background.h"
#include "router/base/ids.h"
#include "router/catalog/catalog_requests.h"
#include "router/catalog/catalog_view.h"
#include "router/login/credentials.h"
#include "router/login/login_cache.h"
#include "router/login/login_queue.h"

namespace segue::router {

/// Verifies credentials for any client protocol, off the event loop. An unknown user gets the same
/// error as a wrong password, after the same work. Replaces a legacy hash at the user's first
/// login. See docs/decisions/0025-login-throttling.md. Not thread-safe.
class Authenticator {
 public:
  /// Receives the user name, or "" if no login is required. Otherwise receives ACCESS_REFUSED, or
  /// CATALOG_UNAVAILABLE if the client should retry.
  using Callback = std::function<void(const Result<std::string>& user)>;

  struct Options {
    bool require_login = false;
    /// The most hashes that are computed at once. After a failure, only one is.
    std::size_t max_hashes = 1;
    bool allow_remote_guest = false;
  };

  Authenticator(Options options, const CatalogView& catalog, CatalogRequests& leader,
                RunInBackground background, const LoopTime& time, AuditLog& audit);

  /// Calls `callback` once, possibly inline. The caller bounds the number of waiting attempts, by
  /// allowing one per connection.
  void log_in(SessionId id, Credentials credentials, Callback callback);
  /// Returns true if sessions need a login even while the router knows no users.
  bool requires_login() const { return options_.require_login; }
  /// Drops an attempt without calling back. A password that has been tested still counts.
  void cancel(SessionId id);
  void on_tick();

  /// Records a failure that tested no new password. Nothing throttles these.
  void record_other_failure(const Credentials& credentials);
  void record_refused_token(const std::string& address, const Status& reason);
  void record_login(SessionId id, const Principal& user, const std::string& address);

  bool is_waiting(SessionId id) const { return waiting_.contains(id); }
  std::size_t waiting_count() const { return waiting_.size(); }
  /// Returns the number of logins that were refused for their credentials.
  std::uint64_t failures() const { return failures_; }

 private:
  struct Attempt {
    enum class State {
      kQueued,
      kQueuedAndWrong,  // the client has learned this, because it did not skip the queue
      kVerifying,
      kRepeated,  // a known wrong password, which is refused at the deadline
    };

    Credentials credentials;
    Callback callback;
    TimePoint deadline;
    State state = State::kQueued;
  };
  struct Verification;

  /// Checks a login that needs no password.
  Result<std::string> check_known_user(SessionId id, const Credentials& credentials);
  /// Refuses attempts that cannot succeed, whichever user they name.
  Status check_possible(const Credentials& credentials) const;
  /// Returns the user's password hash, or "" if the user is unknown or has no password.
  std::string hash_of(const std::string& user) const;
  /// Returns the next login to verify, visiting the listeners round-robin. Returns nullopt if no
  /// login is due.
  std::optional<LoginQueue::Turn> take_turn();
  void serve_waiting();
  void verify(LoginQueue::Turn turn, const Credentials& credentials);
  void on_verified(const Verification& verification);
  void upgrade_hash(const Verification& verification);
  void on_wrong_guess(LoginQueue::Turn turn, const Credentials& credentials, Duration cost);
  void accept(SessionId id);
  void refuse(SessionId id, const Status& reason);

  const Options options_;
  const CatalogView& catalog_;
  CatalogRequests& leader_;
  const RunInBackground background_;
  const LoopTime& time_;
  AuditLog& audit_;
  LoginCache cache_;
  std::map<std::uint16_t, LoginQueue> queues_;  // by listener
  std::uint16_t last_listener_ = 0;
  std::map<SessionId, Attempt> waiting_;
  std::size_t running_hashes_ = 0;
  /// Grows with each correct password, and returns to 1 after a wrong one. More threads therefore
  /// speed up logins, but not guesses.
  std::size_t allowed_hashes_ = 1;
  TimePoint last_repeat_at_{};  // the latest deadline of a repeated wrong password
  std::uint64_t failures_ = 0;
};

}  // namespace segue::router
