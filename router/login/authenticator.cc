#include "router/login/authenticator.h"

#include <fmt/core.h>

#include <algorithm>
#include <chrono>
#include <memory>
#include <utility>
#include <vector>

#include "common/catalog/password.h"
#include "router/base/errors.h"

namespace segue::router {

namespace {

constexpr Duration kMaxWaitForVerification = std::chrono::seconds(3);

}  // namespace

/// The input and output of the work on the background thread.
struct Authenticator::Verification {
  Credentials credentials;
  std::string hash;
  bool matches = false;
  std::string new_hash = {};

  void run() {
    matches = verify_password(credentials.password, hash);
    // Compute exactly one Argon2id hash in every case, so that the time taken does not reveal
    // whether the user exists.
    if (hash.empty() || is_legacy_hash(hash)) new_hash = hash_password(credentials.password);
  }
};

Authenticator::Authenticator(bool require_login, const CatalogView& catalog,
                             CatalogRequests& leader, RunInBackground background,
                             const LoopTime& time, Logger& log)
    : require_login_(require_login),
      catalog_(catalog),
      leader_(leader),
      background_(std::move(background)),
      time_(time),
      log_(log) {}

void Authenticator::log_in(SessionId id, Credentials credentials, Callback callback) {
  if (!require_login_ && catalog_.state().users().count() == 0) return callback(std::string());
  if (credentials.has_certificate) return callback(check_certificate_user(id, credentials));
  if (const Status possible = check_possible(credentials); !possible) return callback(possible);
  const bool trusted = cache_.matches_trusted(credentials, hash_of(credentials.user));
  const bool paused = !throttle_.rank(credentials, time_.now);
  waiting_.emplace(id, Attempt{std::move(credentials), std::move(callback),
                               time_.now + kMaxWaitForVerification});
  if (trusted) return accept(id);
  if (!paused) serve_waiting();
}

Result<std::string> Authenticator::check_certificate_user(SessionId id,
                                                          const Credentials& credentials) {
  const bool known = catalog_.state().users().find(credentials.user) != nullptr;
  log_.audit(known ? "audit_login" : "audit_login_failed",
             {{"user", credentials.user}, {"address", credentials.address}, {"session", id}});
  if (known) return credentials.user;
  return Status(Code::kAccessRefused,
                fmt::format("the client certificate names {}, which is not a user",
                            in_quotes(credentials.user)));
}

Status Authenticator::check_possible(const Credentials& credentials) const {
  if (catalog_.state().users().count() == 0) {
    return Status(catalog_.complete() ? Code::kAccessRefused : Code::kCatalogUnavailable,
                  "logins are required, but this router knows no users; start the catalog leader "
                  "with SEGUE_ADMIN_PASSWORD_FILE or SEGUE_ADMIN_PASSWORD, or recover its catalog");
  }
  if (credentials.user.empty()) {
    return Status(
        Code::kAccessRefused,
        "authentication required: log in with a name and a password (--user and "
        "--password-file, SEGUE_USER and SEGUE_PASSWORD, ConnectionOptions.user and password)");
  }
  if (!credentials.password.empty()) return {};
  return Status(
      Code::kAccessRefused,
      fmt::format("login failed for user {}: no password given (--password-file, SEGUE_PASSWORD, "
                  "ConnectionOptions.password)",
                  in_quotes(credentials.user)));
}

std::string Authenticator::hash_of(const std::string& user) const {
  const v1::UserDefinition* const known = catalog_.state().users().find(user);
  return known == nullptr ? std::string() : known->password_hash();
}

void Authenticator::on_tick() {
  while (!waiting_.empty() && waiting_.begin()->second.deadline <= time_.now) {
    // Clients retry a handshake after CATALOG_UNAVAILABLE, but give up after RESOURCE_ERROR.
    refuse(waiting_.begin()->first,
           Status(Code::kCatalogUnavailable,
                  "too many logins are waiting at this router; retry or use another router"));
  }
  serve_waiting();
}

void Authenticator::serve_waiting() {
  if (verifying_) return;
  std::vector<std::pair<LoginThrottle::Rank, SessionId>> order;
  for (const auto& [id, attempt] : waiting_) {
    if (const auto rank = throttle_.rank(attempt.credentials, time_.now))
      order.emplace_back(*rank, id);
  }
  std::sort(order.begin(), order.end());
  for (const auto& [rank, id] : order) {
    const auto attempt = waiting_.find(id);
    if (attempt == waiting_.end()) continue;  // an earlier callback cancelled it
    const Credentials& credentials = attempt->second.credentials;
    // Consult the cache only when it is the attempt's turn. Otherwise the lack of an immediate
    // answer would show that a guess is wrong, at no cost to the guesser.
    if (!cache_.matches(credentials, hash_of(credentials.user))) return verify(id, credentials);
    accept(id);
  }
}

void Authenticator::verify(SessionId id, const Credentials& credentials) {
  verifying_ = true;
  const auto verification =
      std::make_shared<Verification>(Verification{credentials, hash_of(credentials.user)});
  background_([verification] { verification->run(); },
              [this, id, verification] {
                on_verified(id, *verification);
                verifying_ = false;
                serve_waiting();
              });
}

void Authenticator::on_verified(SessionId id, const Verification& verification) {
  const Credentials& credentials = verification.credentials;
  if (!verification.matches) {
    throttle_.on_failure(credentials, time_.now);
    log_.audit("audit_login_failed",
               {{"user", credentials.user}, {"address", credentials.address}});
    return refuse(
        id, Status(Code::kAccessRefused,
                   fmt::format(
                       "login failed for user {}: there is no such user, or the password is wrong",
                       in_quotes(credentials.user))));
  }
  // If the hash has changed in the meantime, the attempt keeps waiting and is verified again.
  if (verification.hash != hash_of(credentials.user)) return;
  // Cache the result even if the client has given up, so that its retry is cheap.
  cache_.add(credentials, verification.hash);
  if (!verification.new_hash.empty()) upgrade_hash(verification);
  accept(id);
}

void Authenticator::upgrade_hash(const Verification& verification) {
  v1::CatalogOperation operation;
  v1::UserChange& change = *operation.mutable_set_user();
  change.set_name(verification.credentials.user);
  change.set_password_hash(verification.new_hash);
  change.set_expected_password_hash(verification.hash);
  leader_.send(std::move(operation),
               [this, user = verification.credentials.user](const v1::CatalogOutcome& outcome) {
                 // Make the next login repeat a failed upgrade.
                 if (outcome.has_error()) return cache_.forget(user);
                 log_.audit("audit_hash_upgraded", {{"user", user}});
               });
}

void Authenticator::accept(SessionId id) {
  const auto attempt = waiting_.extract(id);
  if (attempt.empty()) return;
  const Credentials& credentials = attempt.mapped().credentials;
  cache_.add(credentials, hash_of(credentials.user));
  log_.audit("audit_login",
             {{"user", credentials.user}, {"address", credentials.address}, {"session", id}});
  attempt.mapped().callback(credentials.user);
}

void Authenticator::refuse(SessionId id, const Status& reason) {
  if (const auto attempt = waiting_.extract(id)) attempt.mapped().callback(reason);
}

}  // namespace segue::router
