#include "router/login/authenticator.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <memory>
#include <utility>
#include <vector>

#include "common/crypto/password.h"
#include "common/text/ip_address.h"
#include "router/base/errors.h"

namespace segue::router {

namespace {

constexpr Duration kMaxWaitForVerification = std::chrono::minutes(1);
constexpr Duration kMaxRepeatedFailureDelay = std::chrono::seconds(3);

Status wrong_password(const Credentials& credentials) {
  return Status(
      Code::kAccessRefused,
      fmt::format("login failed for user {}: there is no such user, or the password is wrong",
                  in_quotes(credentials.user)));
}

bool is_loopback_client(const std::string& address) {
  const std::optional<IpAddress> ip = IpAddress::parse(address);
  if (!ip) return address == "local";
  return IpNetwork::parse("127.0.0.0/8")->contains(*ip) || IpNetwork::parse("::1")->contains(*ip);
}

}  // namespace

/// The input and output of the work on the background thread.
struct Authenticator::Verification {
  LoginQueue::Turn turn;
  TimePoint started;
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

Authenticator::Authenticator(Options options, const CatalogView& catalog, CatalogRequests& leader,
                             RunInBackground background, const LoopTime& time, AuditLog& audit)
    : options_(options),
      catalog_(catalog),
      leader_(leader),
      background_(std::move(background)),
      time_(time),
      audit_(audit) {}

void Authenticator::log_in(SessionId id, Credentials credentials, Callback callback) {
  if (!options_.require_login && catalog_.state().users().count() == 0)
    return callback(std::string());
  if (credentials.user == kGuestUser && !options_.allow_remote_guest &&
      !is_loopback_client(credentials.address)) {
    record_other_failure(credentials);
    return callback(Status(Code::kAccessRefused,
                           "user 'guest' can log in only from the router's own host; create "
                           "another user, or set security.allow_remote_guest"));
  }
  if (credentials.user == kGuestUser && credentials.is_foreign_page) {
    record_other_failure(credentials);
    return callback(Status(Code::kAccessRefused,
                           "user 'guest' cannot log in from a web page of another origin; create "
                           "another user, or add the origin to the protocol's allowed_origins"));
  }
  if (credentials.has_certificate || credentials.verified || credentials.is_default_user)
    return callback(check_known_user(id, credentials));
  if (const Status possible = check_possible(credentials); !possible) {
    if (!credentials.user.empty() && possible.code() == Code::kAccessRefused)
      record_other_failure(credentials);
    return callback(possible);
  }
  const auto verdict = cache_.look_up_if_trusted(credentials, hash_of(credentials.user));
  Attempt& attempt = waiting_[id] = {std::move(credentials), std::move(callback),
                                     time_.now + kMaxWaitForVerification};
  if (verdict == LoginCache::Verdict::kRight) return accept(id);
  if (verdict == LoginCache::Verdict::kWrong) attempt.state = Attempt::State::kQueuedAndWrong;
  queues_[attempt.credentials.listener].add(id, attempt.credentials);
  serve_waiting();
}

void Authenticator::cancel(SessionId id) {
  const auto attempt = waiting_.extract(id);
  if (attempt.empty()) return;
  const Credentials& credentials = attempt.mapped().credentials;
  queues_[credentials.listener].remove(id, credentials);
  // Leaving before its turn must not make a guess cheaper than one that is hashed.
  if (attempt.mapped().state == Attempt::State::kQueuedAndWrong)
    on_wrong_guess({id}, credentials, LoginQueue::kPauseAfterFailure);
}

Result<std::string> Authenticator::check_known_user(SessionId id, const Credentials& credentials) {
  if (catalog_.state().users().find(credentials.user) != nullptr) {
    if (!credentials.verified) record_login(id, credentials.user, credentials.address);
    return credentials.user;
  }
  record_other_failure(credentials);
  if (!credentials.has_certificate) return wrong_password(credentials);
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
  std::vector<std::pair<SessionId, Status>> due;
  for (const auto& [id, attempt] : waiting_) {
    if (time_.now < attempt.deadline) continue;
    // Clients retry a handshake after CATALOG_UNAVAILABLE, but give up after RESOURCE_ERROR.
    due.emplace_back(
        id,
        attempt.state == Attempt::State::kRepeated
            ? wrong_password(attempt.credentials)
            : Status(Code::kCatalogUnavailable,
                     "too many logins are waiting at this router; retry or use another router"));
  }
  for (const auto& [id, reason] : due) refuse(id, reason);
  for (auto& [listener, queue] : queues_) queue.on_tick(time_.now);
  serve_waiting();
}

std::optional<LoginQueue::Turn> Authenticator::take_turn() {
  for (std::size_t i = 0; i < queues_.size(); ++i) {
    auto next = queues_.upper_bound(last_listener_);
    if (next == queues_.end()) next = queues_.begin();
    last_listener_ = next->first;
    if (const auto turn = next->second.take(time_.now)) return turn;
  }
  return std::nullopt;
}

void Authenticator::serve_waiting() {
  while (running_hashes_ < allowed_hashes_) {
    const std::optional<LoginQueue::Turn> turn = take_turn();
    if (!turn) return;
    Attempt& attempt = waiting_.at(turn->id);
    // Consult the cache only when it is the attempt's turn. Otherwise the lack of an immediate
    // answer would show that a guess is wrong, at no cost to the guesser.
    switch (cache_.look_up(attempt.credentials, hash_of(attempt.credentials.user))) {
      case LoginCache::Verdict::kRight:
        accept(turn->id);
        break;
      case LoginCache::Verdict::kWrong:
        record_other_failure(attempt.credentials);
        attempt.state = Attempt::State::kRepeated;
        // Space these refusals like others, so that retries slow down, but delay nobody else.
        last_repeat_at_ =
            std::min(std::max(last_repeat_at_, time_.now) + LoginQueue::kPauseAfterFailure,
                     time_.now + kMaxRepeatedFailureDelay);
        attempt.deadline = last_repeat_at_;
        break;
      case LoginCache::Verdict::kUnknown:
        attempt.state = Attempt::State::kVerifying;
        verify(*turn, attempt.credentials);
        break;
    }
  }
}

void Authenticator::verify(LoginQueue::Turn turn, const Credentials& credentials) {
  ++running_hashes_;
  const auto verification = std::make_shared<Verification>(
      Verification{turn, time_.now, credentials, hash_of(credentials.user)});
  background_([verification] { verification->run(); },
              [this, verification] {
                on_verified(*verification);
                --running_hashes_;
                serve_waiting();
              });
}

void Authenticator::on_verified(const Verification& verification) {
  const SessionId id = verification.turn.id;
  const Credentials& credentials = verification.credentials;
  if (!verification.matches) {
    cache_.add_wrong(credentials, verification.hash);
    on_wrong_guess(verification.turn, credentials, time_.now - verification.started);
    return refuse(id, wrong_password(credentials));
  }
  // If the hash has changed in the meantime, the attempt is verified again.
  if (verification.hash != hash_of(credentials.user)) {
    if (is_waiting(id)) queues_[credentials.listener].add(id, credentials);
    return;
  }
  allowed_hashes_ = std::min(allowed_hashes_ + 1, options_.max_hashes);
  // Cache the result even if the client has given up, so that its retry is cheap.
  cache_.add_right(credentials, verification.hash);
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
                 audit_.write_unlimited("audit_hash_upgraded", {{"user", user}});
               });
}

void Authenticator::on_wrong_guess(LoginQueue::Turn turn, const Credentials& credentials,
                                   Duration cost) {
  ++failures_;
  allowed_hashes_ = 1;
  // The address pauses on every listener, or each would multiply the rate of its guesses.
  for (auto& [listener, queue] : queues_) {
    queue.on_failure({turn.id, turn.overtook && listener == credentials.listener}, credentials,
                     cost, time_.now);
  }
  audit_.write_unlimited("audit_login_failed",
                         {{"user", credentials.user}, {"address", credentials.address}});
}

void Authenticator::record_other_failure(const Credentials& credentials) {
  ++failures_;
  audit_.write("audit_login_failed", "",
               {{"user", audited_text(credentials.user)}, {"address", credentials.address}});
}

void Authenticator::record_refused_token(const std::string& address, const Status& reason) {
  ++failures_;
  audit_.write("audit_login_failed", "", {{"address", address}, {"reason", reason.message()}});
}

void Authenticator::record_login(SessionId id, const Principal& user, const std::string& address) {
  audit_.write("audit_login", user, {{"user", user.name}, {"address", address}, {"session", id}});
}

void Authenticator::accept(SessionId id) {
  const auto attempt = waiting_.extract(id);
  if (attempt.empty()) return;
  const Credentials& credentials = attempt.mapped().credentials;
  cache_.add_right(credentials, hash_of(credentials.user));
  record_login(id, credentials.user, credentials.address);
  attempt.mapped().callback(credentials.user);
}

void Authenticator::refuse(SessionId id, const Status& reason) {
  const auto attempt = waiting_.find(id);
  if (attempt == waiting_.end()) return;
  const Callback callback = std::move(attempt->second.callback);
  cancel(id);
  callback(reason);
}

}  // namespace segue::router
