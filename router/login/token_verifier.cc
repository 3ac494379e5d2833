#include "router/login/token_verifier.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <optional>
#include <utility>
#include <vector>

#include "common/base/check.h"
#include "router/login/token.h"

namespace segue::router {

namespace {

// Tokens with unknown keys make the router ask the provider at most this often.
constexpr Duration kMinKeyLoadInterval = std::chrono::seconds(2);
// Including the time for the load, a withdrawn key stays valid for less than 5 minutes.
constexpr Duration kKeyRefreshInterval = std::chrono::minutes(4);
constexpr Duration kKeyRetryInterval = std::chrono::seconds(30);
constexpr std::size_t kTokensPerTask = 16;

}  // namespace

void TokenVerifier::verify(SessionId id, std::string token, Callback callback) {
  SEGUE_CHECK(!is_waiting(id));
  queued_[id] = {std::move(token), std::move(callback), begun_loads_ + 1};
  verify_next();
}

void TokenVerifier::cancel(SessionId id) {
  for (Attempts* attempts : {&queued_, &verifying_, &awaiting_keys_}) attempts->erase(id);
}

void TokenVerifier::verify_next() {
  if (is_verifying_ || queued_.empty()) return;
  struct Job {
    SessionId id;
    std::string token;
    std::optional<Result<TokenGrant>> result = {};
  };
  const auto jobs = std::make_shared<std::vector<Job>>();
  // Taking from both ends keeps old sessions that replace their tokens from starving new ones.
  while (!queued_.empty() && jobs->size() < kTokensPerTask) {
    auto attempt =
        queued_.extract(jobs->size() % 2 == 0 ? queued_.begin() : std::prev(queued_.end()));
    jobs->push_back({attempt.key(), attempt.mapped().token});
    verifying_.insert(std::move(attempt));
  }
  is_verifying_ = true;
  background_(
      [jobs, keys = keys_, config = config_, now_ms = time_.wall_ms] {
        for (Job& job : *jobs) job.result = verify_token(job.token, *keys, *config, now_ms);
      },
      [this, jobs, load = finished_loads_] {
        for (Job& job : *jobs) on_verified(job.id, *std::move(job.result), load);
        is_verifying_ = false;
        verify_next();
      });
}

void TokenVerifier::on_verified(SessionId id, Result<TokenGrant> grant, std::uint64_t load) {
  auto attempt = verifying_.extract(id);
  if (attempt.empty()) return;
  const Callback& callback = attempt.mapped().callback;
  if (grant) return callback(Principal(std::make_shared<const TokenGrant>(std::move(*grant))));
  if (grant.status().code() != Code::kNotFound) return callback(grant.status());
  if (load < attempt.mapped().fresh_load) {
    (load < finished_loads_ ? queued_ : awaiting_keys_).insert(std::move(attempt));
  } else if (load_result_) {
    callback(Status(Code::kAccessRefused, grant.status().message()));
  } else {
    callback(Status(Code::kCatalogUnavailable,
                    "the router cannot get the identity provider's keys; retry, and see its log"));
  }
}

void TokenVerifier::on_tick() {
  if (!enabled() || begun_loads_ > finished_loads_) return;
  const Duration interval = !awaiting_keys_.empty() ? kMinKeyLoadInterval
                            : lacks_current_keys()  ? kKeyRetryInterval
                                                    : kKeyRefreshInterval;
  if (begun_loads_ == 0 || time_.now >= loaded_at_ + interval) load_keys();
}

void TokenVerifier::load_keys() {
  ++begun_loads_;
  const auto loaded = std::make_shared<std::optional<Result<PublishedKeys>>>();
  const auto load = [loaded, config = config_, stop = stop_.get_token()] {
    *loaded = load_signing_keys(*config, stop);
  };
  background_(load, [this, loaded] {
    const Result<PublishedKeys>& keys = **loaded;
    // One line names all of the keys, because the log limits the rate of each event.
    if (keys && !keys->skipped.empty() && keys->skipped != skipped_keys_)
      log_.warn("oauth_keys_skipped",
                {{"keys", fmt::format("{}", fmt::join(keys->skipped, "; "))}});
    if (!keys)
      log_.warn("oauth_keys_not_loaded",
                {{"reason", keys.status()}, {"keys_in_use", keys_->size()}});
    else if (keys->usable.empty())
      log_.warn("oauth_keys_unusable", {{"advice", "publish an RSA or ECDSA signing key"}});
    else if (finished_loads_ == 0 || lacks_current_keys())
      log_.info("oauth_keys_loaded", {{"keys", keys->usable.size()}});
    if (keys) {
      keys_ = std::make_shared<SigningKeys>(keys->usable);
      skipped_keys_ = keys->skipped;
    }
    load_result_ = keys.status();
    loaded_at_ = time_.now;
    ++finished_loads_;
    queued_.merge(awaiting_keys_);
    verify_next();
  });
}

}  // namespace segue::router
