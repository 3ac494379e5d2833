#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/base/loop_time.h"
#include "common/process/logging.h"
#include "router/base/background.h"
#include "router/base/ids.h"
#include "router/login/signing_keys.h"
#include "router/session/principal.h"

namespace segue::router {

/// Verifies OAuth 2 tokens off the event loop, and keeps the provider's keys up to date. While the
/// provider is down, the last keys stay in use. Not thread-safe.
class TokenVerifier {
 public:
  /// The number of background tasks that run at once.
  static constexpr std::size_t kBackgroundTasks = 2;

  /// Receives ACCESS_REFUSED for a bad token, or CATALOG_UNAVAILABLE if the client should retry.
  using Callback = std::function<void(const Result<Principal>& holder)>;

  /// `time` and `log` must outlive this object.
  TokenVerifier(const OauthConfig& config, RunInBackground background, const LoopTime& time,
                Logger& log)
      : config_(std::make_shared<OauthConfig>(config)),
        background_(std::move(background)),
        time_(time),
        log_(log) {}

  bool enabled() const { return config_->enabled(); }
  /// Calls `callback` once, possibly inline. Requires that the session has no other attempt.
  void verify(SessionId id, std::string token, Callback callback);
  /// Drops an attempt without calling back.
  void cancel(SessionId id);
  bool is_waiting(SessionId id) const {
    return queued_.contains(id) || verifying_.contains(id) || awaiting_keys_.contains(id);
  }
  /// Returns true if the last load of the keys failed, or found no usable key.
  bool lacks_current_keys() const {
    return !load_result_ || (finished_loads_ > 0 && keys_->empty());
  }
  void on_tick();
  /// Aborts all loads of the keys, so that a slow provider does not delay the router's exit.
  void stop() { stop_.request_stop(); }

 private:
  struct Attempt {
    std::string token;
    Callback callback;
    /// The number of the first load of the keys that began after the attempt did.
    std::uint64_t fresh_load = 0;
  };
  using Attempts = std::map<SessionId, Attempt>;

  void verify_next();
  void on_verified(SessionId id, Result<TokenGrant> grant, std::uint64_t load);
  void load_keys();

  const std::shared_ptr<const OauthConfig> config_;
  const RunInBackground background_;
  const LoopTime& time_;
  Logger& log_;
  std::shared_ptr<const SigningKeys> keys_ = std::make_shared<SigningKeys>();
  std::vector<std::string> skipped_keys_;  // logged only when they change
  Attempts queued_;
  Attempts verifying_;
  Attempts awaiting_keys_;
  bool is_verifying_ = false;
  std::uint64_t begun_loads_ = 0;
  std::uint64_t finished_loads_ = 0;
  TimePoint loaded_at_{};  // when the last load finished, even if it failed
  Status load_result_;
  std::stop_source stop_;
};

}  // namespace segue::router
