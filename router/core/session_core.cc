#include "router/core/session_core.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/crypto/password.h"
#include "common/monitoring/cluster_health.h"
#include "common/text/number_format.h"
#include "router/base/errors.h"
#include "router/catalog/access.h"

namespace segue::router {

namespace {

// Sessions shorter than this are logged at info level only if they end with an error.
constexpr Duration kShortSession = std::chrono::seconds(1);
// The first publish window is this size divided by the number of sessions, so that many producers
// can resend at once after a failover. MemoryGovernor then adjusts it.
constexpr std::uint64_t kInitialWindowBytes = 4 << 20;
// How long a client's handshake waits while the router has no catalog yet. The wait is short, so
// that the client receives the error before its own timeout expires.
constexpr Duration kWaitForAnyNode = std::chrono::seconds(1);
constexpr Duration kRevocationGracePeriod = std::chrono::seconds(1);
// The command that has created the first users counts as finished after this long without another.
constexpr Duration kFirstUserIdleTime = std::chrono::seconds(10);

}  // namespace

SessionCore::SessionCore(Options options, const Paths& paths, CatalogView& catalog,
                         const ShardLeaders& leaders, SessionTable& sessions, const LoopTime& time,
                         Logger& log)
    : options_(options),
      paths_(paths),
      catalog_(catalog),
      leaders_(leaders),
      sessions_(sessions),
      time_(time),
      log_(log) {}

// ---- opening sessions

Status SessionCore::check_accepting() const {
  if (!draining_) return {};
  return with_cause(Status(Code::kConnectionForced, "this router is stopping; use another"),
                    Cause::ROUTER_SHUTDOWN);
}

Session& SessionCore::create(Session::Identity identity, bool observes_window,
                             std::unique_ptr<SessionOutput> output) {
  identity.id = sessions_.next_id();
  PublishLedger::Options ledger = paths_.publish.ledger_options(identity);
  if (observes_window) ledger.window_bytes = kInitialWindowBytes / (sessions_.size() + 1);
  return sessions_.add(std::make_unique<Session>(std::move(identity), std::move(ledger),
                                                 std::move(output), time_, ended_,
                                                 sessions_.shared_bodies()));
}

void SessionCore::log_in(Session& session, Credentials credentials, CatalogIndex index) {
  if (session.identity().accepts_no_catalog && leaders_.catalog_is_lost() &&
      !paths_.authenticator.requires_login()) {
    return open_for_status(session);
  }
  credentials.listener = session.identity().ends.local_port;
  // Require at least version 1, the entry that creates the cluster.
  index = std::max(index, CatalogIndex(1));
  // If the list of users is current, verify the login first. A peer then needs credentials to make
  // the router wait for an index of its choice.
  await_catalog(session, catalog_.complete() ? CatalogIndex(1) : index,
                [this, index, login = std::move(credentials)](Session& waiting) {
                  authenticate(waiting.id(), login, index);
                });
}

void SessionCore::await_catalog(Session& session, CatalogIndex index,
                                std::function<void(Session&)> next) {
  const Duration wait =
      catalog_.ready() ? options_.catalog_wait : std::min(options_.catalog_wait, kWaitForAnyNode);
  if (!catalog_.complete() || catalog_.index() < index) session.output().on_login_delayed(wait);
  auto resume = [this, id = session.id(), next = std::move(next)](bool reached) {
    Session* waiting = sessions_.find(id);
    if (waiting == nullptr || waiting->ended()) return;
    if (reached) return next(*waiting);
    if (!catalog_.ready()) return close_without_catalog(*waiting);
    waiting->close(Code::kCatalogUnavailable,
                   fmt::format("this router's catalog (index {}) is older than the session "
                               "requires; retry or use another router",
                               catalog_.index().value));
  };
  catalog_.when_reached(index, time_.now + wait, std::move(resume), session.id());
}

void SessionCore::open_for_status(Session& session) {
  if (const Status status = check_session_limits(""); !status) return session.close(status);
  session.set_user("", true);
  session.set_status_only();
  sessions_.open(session);
  sessions_to_check_.insert(session.id());
  session.output().on_opened(session);
}

void SessionCore::close_without_catalog(Session& session) {
  std::string reason =
      "the router is up, but no node has sent it the catalog yet; check that the nodes are "
      "running, and have this router's version";
  if (leaders_.catalog_is_lost()) reason = kEmptyNodesProblem;
  if (catalog_.ready()) reason = "this router has now received the catalog; reconnect";
  session.close(Code::kCatalogUnavailable, std::move(reason));
}

void SessionCore::authenticate(SessionId id, const Credentials& credentials, CatalogIndex index) {
  // The session exists during the callback, because destroy_session() cancels the attempt.
  verify(id, credentials, [this, id, credentials, index](const Result<Principal>& user) {
    Session& session = *sessions_.find(id);
    if (!user) return session.close(user.status());
    if (session.ended()) return;
    if (catalog_.index() >= index) return open(session, *user);
    // Log in again after the wait, because the users may have changed.
    await_catalog(session, index, [this, credentials, index](Session& ready) {
      authenticate(ready.id(), credentials, index);
    });
  });
}

void SessionCore::verify(SessionId id, const Credentials& credentials,
                         const TokenVerifier::Callback& done) {
  if (!paths_.tokens.enabled() || !is_token(credentials.password)) {
    return paths_.authenticator.log_in(id, credentials, [done](const Result<std::string>& user) {
      if (!user) return done(user.status());
      done(Principal(*user));
    });
  }
  // Only the token names the user, so the login name is ignored.
  const auto verified = [this, id, done, address = credentials.address,
                         repeated = credentials.verified](const Result<Principal>& holder) {
    if (!holder) paths_.authenticator.record_refused_token(address, holder.status());
    if (holder && !repeated) paths_.authenticator.record_login(id, *holder, address);
    done(holder);
  };
  paths_.tokens.verify(id, credentials.password, verified);
}

Status SessionCore::check_session_limits(const Principal& principal) const {
  const bool lightweight = principal.dialect.lightweight;
  const std::string& user = principal.name;
  const SessionTable::Count own = sessions_.count_of(principal.key());
  const SessionTable::Count total = sessions_.count();
  const LimitsConfig& limits = options_.limits;
  // Lightweight sessions do not use up the memory's limit for the others, because MemoryGovernor
  // closes them to make room.
  const std::uint64_t in_memory = options_.sessions_in_memory;
  if (total.all >= limits.max_sessions ||
      (lightweight ? total.all >= in_memory && !has_room_for_lightweight_
                   : total.regular >= in_memory)) {
    return Status(Code::kResourceError,
                  fmt::format("this router has reached its limit of {}; use another router, or "
                              "raise limits.max_sessions and the router's memory_limit",
                              counted(total.all, "session")));
  }
  const v1::UserDefinition* const account = Rights(catalog_.state().users(), principal).account();
  if (account != nullptr && account->has_max_connections() &&
      own.all >= account->max_connections()) {
    const Status refusal(
        Code::kNotAllowed,
        fmt::format("connection refused for user {}: user connection limit ({}) is reached",
                    in_quotes(user), account->max_connections()));
    return with_cause(refusal, Cause::CONNECTION_LIMIT);
  }
  const auto has_share = [&](std::uint64_t count, std::uint64_t limit) {
    return count <
           (limits.max_sessions_per_user != 0 ? limits.max_sessions_per_user : limit - limit / 10);
  };
  if (user.empty() || (has_share(own.all, limits.max_sessions) &&
                       (lightweight || has_share(own.regular, in_memory))))
    return {};
  return Status(Code::kResourceError, fmt::format("user {} already has {} at this router; close "
                                                  "some, or raise limits.max_sessions_per_user",
                                                  in_quotes(user), counted(own.all, "session")));
}

void SessionCore::open(Session& session, const Principal& user) {
  set_principal(session, user);
  if (const Status status = check_admission(session); !status) {
    paths_.audit.on_refused(session, "open_vhost", session.identity().vhost, status);
    return session.close(status);
  }
  register_producer(session);
  sessions_.open(session);
  sessions_to_check_.insert(session.id());
  session.output().on_opened(session);
}

void SessionCore::open_as(Session& session, const Principal& user) {
  open(session, user);
  if (const Status status = switch_vhost(session, session.identity().vhost); !status)
    session.close(status);
}

void SessionCore::set_principal(Session& session, const Principal& user) {
  if (const auto& token = session.principal().token)
    expiries_.erase({token->expires_ms, session.id()});
  Principal principal = user;
  principal.login = session.identity().login;
  principal.client_id = session.identity().client_id;
  principal.dialect = session.dialect();
  session.set_user(std::move(principal), user.name.empty() && !catalog_.complete());
  // A request of the HTTP API may finish with the token that it began with.
  if (user.token != nullptr && !user.expired && !session.identity().management)
    expiries_.emplace(user.token->expires_ms, session.id());
}

Status SessionCore::check_admission(const Session& session) const {
  if (session.user().empty() && catalog_.state().users().count() > 0)
    return Status(Code::kAccessRefused, "the client did not log in, but the cluster now has users");
  // Operators need the management API most when the router has reached its limits.
  if (session.identity().management) {
    const bool is_api = session.identity().protocol == "http";
    return is_api ? check_api_access(catalog_.state().users(), session.principal()) : Status();
  }
  const std::string& name = session.identity().vhost;
  SEGUE_RETURN_IF_ERROR(check_vhost_access(catalog_.state().users(), session.principal(), name));
  SEGUE_RETURN_IF_ERROR(check_session_limits(session.principal()));
  SEGUE_RETURN_IF_ERROR(check_vhost(name));
  const v1::VhostDefinition& vhost = *catalog_.state().find_vhost(name);
  if (!vhost.has_max_sessions() || sessions_.size(name) < vhost.max_sessions()) return {};
  return Status(
      Code::kResourceError,
      fmt::format("virtual host {} has {} at this router, and its max_sessions is {}",
                  in_quotes(name), counted(sessions_.size(name), "session"), vhost.max_sessions()));
}

Result<std::shared_ptr<const void>> SessionCore::open_channel(const Session& session) {
  const v1::UserDefinition* const account = account_of(session);
  if (account != nullptr && account->has_max_channels() &&
      sessions_.channel_count_of(session.principal().key()) >= account->max_channels()) {
    const Status refusal(
        Code::kNotAllowed,
        fmt::format("number of channels opened for user {} has reached the maximum "
                    "allowed user limit of ({})",
                    in_quotes(session.user()), account->max_channels()));
    paths_.audit.on_refused(session, "open_channel", "", refusal);
    return refusal;
  }
  return sessions_.add_channel(session);
}

Status SessionCore::switch_vhost(Session& session, const std::string& vhost) {
  SEGUE_CHECK(session.identity().management);
  Status allowed =
      check_vhost_access(catalog_.state().users(), session.principal(), vhost, /*management=*/true);
  if (!allowed) {
    paths_.audit.on_refused(session, "open_vhost", vhost, allowed);
    return allowed;
  }
  if (!vhost.empty()) SEGUE_RETURN_IF_ERROR(check_vhost(vhost));
  session.set_vhost(vhost);
  return {};
}

/// Registers the producer id, prefixed with the user name so that one user's publishes are never
/// treated as duplicates of another's.
void SessionCore::register_producer(Session& session) {
  std::string id = session.identity().producer_id;
  if (!id.empty() && !session.user().empty()) id = session.principal().key() + '\0' + id;
  if (Session* const other = sessions_.find_producer(id)) {
    other->close(Code::kNotAllowed, "another session was opened with the same producer id");
    end_iteration();
  }
  sessions_.register_producer(session, id, time_.wall_ms);
}

Status SessionCore::check_vhost(const std::string& name) const {
  const v1::VhostDefinition* vhost = catalog_.state().find_vhost(name);
  if (vhost == nullptr) {
    const Status missing(
        Code::kNotFound,
        fmt::format("no virtual host {}; create it first (segue vhost create), or use another",
                    in_quotes(name)));
    return with_cause(catalog_.not_found(missing), Cause::NO_SUCH_VHOST);
  }
  if (vhost->closing()) {
    return Status(Code::kNotFound,
                  fmt::format("virtual host {} is being deleted; use another, or recreate it when "
                              "the deletion has finished (segue vhost list)",
                              in_quotes(name)));
  }
  return {};
}

// ---- open sessions

std::uint64_t SessionCore::request(Session& session, v1::Request& request) {
  // Once there is a catalog, the client must log in, because that catalog may list users.
  if (session.status_only() &&
      (catalog_.ready() || !(request.has_cluster_status() || request.has_shard_status()))) {
    close_without_catalog(session);
    return 0;
  }
  // An import ends with the users and their permissions.
  if (session.revocation() && session.user_creations() > 0 &&
      (request.has_set_user() || request.has_set_permission()))
    session.revocation()->deadline = time_.now + kFirstUserIdleTime;
  PublishQueues& queues = paths_.publish.queues();
  const std::uint64_t end_seq = session.ledger()->received_end();
  if (queues.defers_operations(session)) {
    const std::size_t bytes = request.SpaceUsedLong();
    queues.defer(session, bytes,
                 [this, &session, end_seq, deferred = std::move(request)]() mutable {
                   paths_.request.on_request(session, deferred, end_seq);
                 });
    return 0;
  }
  const RoutingBudget& budget = paths_.publish.budget();
  const std::uint64_t before = budget.spent();
  paths_.request.on_request(session, request, end_seq);
  const std::uint64_t work = budget.spent() - before;
  if (work > 0 && budget.exhausted()) queues.end_turn(session);
  return work;
}

void SessionCore::settle(Session& session, const v1::Settle& settle) {
  PublishQueues& queues = paths_.publish.queues();
  if (!queues.defers_operations(session)) return paths_.delivery.on_settle(session, settle);
  queues.defer(session, settle.SpaceUsedLong(),
               [this, &session, settle] { paths_.delivery.on_settle(session, settle); });
}

void SessionCore::share_prefetch(Session& session, std::uint32_t channel, std::uint32_t count) {
  const auto apply = [this, &session, channel, count] {
    paths_.delivery.share_prefetch(session, channel, count);
  };
  PublishQueues& queues = paths_.publish.queues();
  if (!queues.defers_operations(session)) return apply();
  queues.defer(session, sizeof apply, apply);
}

// ---- tokens

void SessionCore::replace_token(Session& session, std::string token, std::uint64_t request_id) {
  const auto reply = [&session, request_id](const Status& status) {
    v1::RouterFrame frame;
    frame.mutable_reply()->set_request_id(request_id);
    if (!status) *frame.mutable_reply()->mutable_error() = make_error(status, "");
    session.send(frame);
  };
  if (session.principal().token == nullptr) return reply({});
  if (!is_token(token)) return reply(Status(Code::kAccessRefused, "the new secret is not a token"));
  // The session exists during the callback, because destroy_session() cancels the attempt.
  paths_.tokens.verify(
      session.id(), std::move(token), [this, &session, reply](const Result<Principal>& holder) {
        const Status status = holder ? check_replacement(session, *holder) : holder.status();
        if (status) {
          // The new token can have the same user name but another subject.
          if (holder->subject() != session.principal().subject()) session.audited_reads().clear();
          paths_.authenticator.record_login(session.id(), *holder, session.identity().address);
          set_principal(session, *holder);
          paths_.delivery.on_rights_changed(session);
        } else {
          paths_.audit.on_refused(session, "update_secret", "", status);
        }
        reply(status);
      });
}

Status SessionCore::check_replacement(const Session& session, const Principal& holder) const {
  if (holder.key() != session.principal().key()) {
    return Status(Code::kAccessRefused,
                  fmt::format("the new token is for user {} instead of {}", in_quotes(holder.name),
                              in_quotes(session.user())));
  }
  return check_vhost_access(catalog_.state().users(), holder, session.identity().vhost);
}

void SessionCore::expire_tokens() {
  while (!expiries_.empty() && expiries_.begin()->first <= time_.wall_ms) {
    Session& session = *sessions_.find(expiries_.begin()->second);
    Principal expired = session.principal();
    expired.expired = true;
    set_principal(session, expired);
    if (session.dialect().replaces_tokens) {
      paths_.delivery.on_rights_changed(session);
    } else {
      session.set_awaits_claims();
      session.close(Code::kConnectionForced, "the token has expired; reconnect with a new one");
    }
  }
}

// ---- closing sessions

void SessionCore::release_queues(Session& session) {
  if (!session.owns_queues()) return;
  session.disown_queues();
  paths_.exclusive.on_session_ended(session.id());
}

void SessionCore::end_iteration() {
  if (std::exchange(users_changed_, false)) recheck_access();
  // ended_ can grow during this loop. Destroying one session may send frames to another session,
  // which also ends if the send fails.
  while (!ended_.empty()) {
    const SessionId id = ended_.back();
    ended_.pop_back();
    destroy_session(id);
  }
}

void SessionCore::destroy_session(SessionId id) {
  Session* session = sessions_.find(id);
  if (session == nullptr) return;
  paths_.authenticator.cancel(id);
  paths_.tokens.cancel(id);
  if (const auto& token = session->principal().token) expiries_.erase({token->expires_ms, id});
  if (!session->open()) catalog_.cancel_waits(id);
  paths_.publish.confirms().flush(*session);
  session->send_close();
  session->output().on_closed(*session, draining_);
  paths_.publish.end_session(*session);
  // A client disconnects when it misses heartbeats because the router is paused.
  if (time_.recent_pause > session->output().heartbeat() || (draining_ && session->was_closed()))
    session->set_awaits_claims();
  // A worker that dies or closes while it should move will not claim its jobs.
  if (draining_ || session->is_leaving()) session->set_interrupted();
  paths_.delivery.end_session(*session);
  paths_.request.end_session(*session);
  log_closed(*session);
  sessions_to_check_.erase(id);
  sessions_.remove(id);
  paths_.exclusive.on_session_ended(id);
}

void SessionCore::log_closed(const Session& session) {
  const Status& reason = session.end_reason();
  const bool notable = session.logged() || !reason.is_ok();
  log_.log(notable ? LogLevel::kInfo : LogLevel::kDebug, "session_closed",
           {{"session", session.id().value},
            {"client", session.identity().client_name},
            {"user", session.user()},
            {"address", session.identity().address},
            {"code", reason.code()},
            {"reason", reason.message()}});
}

void SessionCore::log_opened(Session& session) {
  session.set_logged();
  log_.info("session_opened", {{"session", session.id().value},
                               {"client", session.identity().client_name},
                               {"user", session.user()},
                               {"sessions", sessions_.open_count()}});
}

void SessionCore::on_tick() {
  sessions_.on_tick(time_.now);
  expire_tokens();
  std::erase_if(sessions_to_check_, [&](SessionId id) {
    Session& session = *sessions_.find(id);
    close_if_revoked(session);
    const bool unlogged = !session.logged() && !session.identity().management;
    if (unlogged && session.open_for() >= kShortSession) log_opened(session);
    return !unlogged && !session.revocation();
  });
}

void SessionCore::on_vhost_closed() {
  sessions_.for_each([&](Session& session) {
    const std::string& name = session.identity().vhost;
    const v1::VhostDefinition* vhost = catalog_.state().find_vhost(name);
    if (!session.open() || name.empty() || (vhost != nullptr && !vhost->closing())) return;
    const std::string text = fmt::format("virtual host {} was deleted", in_quotes(name));
    session.close(with_cause(Status(Code::kConnectionForced, text), Cause::VHOST_DELETED));
  });
}

void SessionCore::on_user_deleted(const std::string& name) {
  if (sessions_.count_of(name).all == 0 && sessions_.size() == sessions_.open_count()) return;
  sessions_.for_each([&](Session& session) {
    if (session.principal().key() == name) session.set_user_deleted();
  });
}

void SessionCore::recheck_access() {
  const Users& users = catalog_.state().users();
  sessions_.for_each([&](Session& session) {
    if (!session.open() || session.principal().token != nullptr) return;
    if (session.user().empty() && users.count() > 0) return require_login(session);
    if (session.provisional_login()) return set_principal(session, "");
    if (session.user_deleted() && users.find(session.user()) != nullptr) {
      return session.close(
          Code::kConnectionForced,
          fmt::format("user {} was replaced; log in again", in_quotes(session.user())));
    }
    const Status status = check_vhost_access(users, session.principal(), session.identity().vhost,
                                             session.identity().management);
    if (status) return session.revocation().reset();
    if (session.revocation()) return;
    // Let pending requests finish, so that users who delete themselves still get the reply.
    session.revocation() = Session::Revocation{status, time_.now + kRevocationGracePeriod};
    sessions_to_check_.insert(session.id());
    close_if_revoked(session);
  });
}

void SessionCore::require_login(Session& session) {
  if (session.revocation()) return;
  // A client that has valid credentials reconnects by itself after CONNECTION_FORCED.
  session.revocation() = Session::Revocation{
      Status(Code::kConnectionForced,
             "authentication required: the cluster now has users; reconnect and log in"),
      time_.now + kFirstUserIdleTime};
  session.set_interrupted();
  sessions_to_check_.insert(session.id());
  close_if_revoked(session);
}

void SessionCore::close_if_revoked(Session& session) {
  const std::optional<Session::Revocation>& revocation = session.revocation();
  if (!revocation) return;
  const bool is_busy = paths_.request.has_pending(session);
  const bool is_early = time_.now < revocation->deadline;
  // A session without a login has all rights, so only one that has created a user may go on.
  if (session.user().empty() ? session.user_creations() > 0 && (is_busy || is_early)
                             : is_busy && is_early)
    return;
  session.close(revocation->reason);
}

}  // namespace segue::router
