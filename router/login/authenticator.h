#pragma once

#include <functional>
#include <map>
#include <string>

#include "common/base/loop_time.h"
#include "common/base/status.h"
#include "common/process/logging.h"
#include "router/base/background.h"
#include "router/base/ids.h"
#include "router/catalog/catalog_requests.h"
#include "router/catalog/catalog_view.h"
#include "router/login/credentials.h"
#include "router/login/login_cache.h"
#include "router/login/login_throttle.h"

namespace segue::router {

/// Verifies credentials for any client protocol, one at a time and off the event loop. An unknown
/// user gets the same error as a wrong password, after the same work. Replaces a legacy hash at the
/// user's first login. Not thread-safe.
class Authenticator {
 public:
  /// Receives the user name, or "" if no login is required. Otherwise receives ACCESS_REFUSED, or
  /// CATALOG_UNAVAILABLE if the client should retry.
  using Callback = std::function<void(const Result<std::string>& user)>;

  Authenticator(bool require_login, const CatalogView& catalog, CatalogRequests& leader,
                RunInBackground background, const LoopTime& time, Logger& log);

  /// Calls `callback` once, possibly inline. The caller bounds the number of waiting attempts, by
  /// allowing one per connection.
  void log_in(SessionId id, Credentials credentials, Callback callback);
  /// Drops an attempt without calling back. A verification that has started still counts.
  void cancel(SessionId id) { waiting_.erase(id); }
  void on_tick();

 private:
  struct Attempt {
    Credentials credentials;
    Callback callback;
    TimePoint deadline;
  };
  struct Verification;

  /// Refuses attempts that cannot succeed, whichever user they name.
  Result<std::string> check_certificate_user(SessionId id, const Credentials& credentials);
  Status check_possible(const Credentials& credentials) const;
  /// Returns the user's password hash, or "" for an unknown user.
  std::string hash_of(const std::string& user) const;
  void serve_waiting();
  void verify(SessionId id, const Credentials& credentials);
  void on_verified(SessionId id, const Verification& verification);
  void upgrade_hash(const Verification& verification);
  void accept(SessionId id);
  void refuse(SessionId id, const Status& reason);

  const bool require_login_;
  const CatalogView& catalog_;
  CatalogRequests& leader_;
  const RunInBackground background_;
  const LoopTime& time_;
  Logger& log_;
  LoginCache cache_;
  LoginThrottle throttle_;
  std::map<SessionId, Attempt> waiting_;  // includes the attempt that is being verified
  bool verifying_ = false;
};

}  // namespace segue::router
