#include "router/zmq/client_server.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "common/catalog/password.h"
#include "common/text/number_format.h"
#include "router/base/errors.h"
#include "router/catalog/access.h"
#include "router/zmq/frame_fields.h"

namespace segue::router {

namespace {

constexpr std::uint32_t kProtocolVersion = 1;
constexpr std::size_t kMaxVhostName = 255;
constexpr std::size_t kMaxProducerId = 64;
constexpr std::size_t kMaxClientName = 255;
// Sessions shorter than this are logged at info level only if they end with an error.
constexpr Duration kShortSession = std::chrono::seconds(1);
// The first publish window is this size divided by the number of sessions, so that many producers
// can resend at once after a failover. MemoryGovernor then adjusts it.
constexpr std::uint64_t kInitialWindowBytes = 4 << 20;
// The most output that may stay queued for a session that has ended. It is small because no
// budget covers it.
constexpr std::uint64_t kMaxAbandonedBytes = 64 << 10;
constexpr Duration kMinHeartbeat = std::chrono::milliseconds(100);
constexpr Duration kMaxHeartbeat = std::chrono::minutes(10);
// How long a client's handshake waits while the router has no catalog yet. The wait is short, so
// that the client receives the error before its own timeout expires.
constexpr Duration kWaitForAnyNode = std::chrono::seconds(1);
constexpr Duration kRevocationGracePeriod = std::chrono::seconds(1);

Status field_too_long(const char* field, std::size_t size, std::size_t limit) {
  return Status(Code::kFrameError,
                fmt::format("the {} has {} bytes; the limit is {}", field, size, limit));
}

std::uint32_t milliseconds(Duration duration) {
  return static_cast<std::uint32_t>(
      std::chrono::duration_cast<std::chrono::milliseconds>(duration).count());
}

}  // namespace

ClientServer::ClientServer(Options options, const Paths& paths, CatalogView& catalog,
                           SessionTable& sessions, ClientOutput& output, const LoopTime& time,
                           Logger& log)
    : options_(std::move(options)),
      paths_(paths),
      catalog_(catalog),
      sessions_(sessions),
      output_(output),
      time_(time),
      log_(log) {}

// ---- frames

void ClientServer::on_message(WireMessage& message) {
  Session* session = sessions_.find_peer(message.peer);
  if (session != nullptr && session->ended()) {
    end_iteration();
    session = nullptr;
  }
  if (message.disconnected) {
    if (session == nullptr) return;
    if (message.evicted) session->set_interrupted();
    return session->drop(Status(Code::kConnectionForced, "the connection ended"));
  }
  if (message.malformed) {
    return reject_frame(session, message.peer, "a message must have one or two frames");
  }
  if (std::max(message.header.size(), message.bodies.size()) > options_.limits.max_frame_bytes) {
    return reject_frame(
        session, message.peer,
        fmt::format("the frame has {} bytes; the limit is {} (HelloOk.max_frame_bytes)",
                    std::max(message.header.size(), message.bodies.size()),
                    options_.limits.max_frame_bytes));
  }
  if (!fields_within(message.header.view(), options_.max_frame_fields)) {
    return reject_frame(session, message.peer,
                        fmt::format("frame 1 is malformed or has more than {} fields; send smaller "
                                    "batches or raise the router's memory_limit",
                                    options_.max_frame_fields));
  }
  if (!frame_.ParseFromArray(message.header.data(), static_cast<int>(message.header.size()))) {
    return reject_frame(session, message.peer, "frame 1 is not a ClientFrame");
  }
  if (!message.bodies.empty() && !frame_.has_publish()) {
    return reject_frame(session, message.peer, "only Publish may have a body frame");
  }
  const std::uint64_t epoch = frame_.link().epoch();
  if (frame_.has_hello() && (session == nullptr || session->link().epoch() != epoch)) {
    return on_hello(message, frame_.link(), *frame_.mutable_hello());
  }
  if (session == nullptr) {
    if (frame_.has_close()) return;
    return refuse(message.peer, epoch, Code::kStaleEpoch,
                  "unknown session; send Hello to open a new one");
  }
  switch (session->link().on_frame(epoch, frame_.link().sequence(), time_.now)) {
    case Link::Verdict::kOtherEpoch:
      return refuse(message.peer, epoch, Code::kStaleEpoch,
                    "the frame's epoch does not match the session's Hello");
    case Link::Verdict::kGap:
      return session->close(Code::kStaleEpoch,
                            fmt::format("frames were lost before frame {}; open a new session",
                                        frame_.link().sequence()));
    case Link::Verdict::kAccept:
      on_session_frame(*session, std::move(message.bodies));
  }
}

void ClientServer::on_session_frame(Session& session, SharedBytes bodies) {
  if (frame_.has_close()) return session.drop(Status(Code::kOk, "closed by the client"));
  if (frame_.has_heartbeat()) return;
  if (!session.open()) return session.close(Code::kFrameError, "frame sent before HelloOk");
  switch (frame_.body_case()) {
    case v1::RawClientFrame::kRequest:
      return paths_.request.on_request(session, *frame_.mutable_request());
    case v1::RawClientFrame::kPublish:
      // Ignore publishes while the router is shutting down. They stay unconfirmed, so the client
      // resends them after it reconnects.
      if (draining_) return;
      return paths_.publish.on_publish(session, *frame_.mutable_publish(), std::move(bodies));
    case v1::RawClientFrame::kSettle:
      return paths_.delivery.on_settle(session, frame_.settle());
    case v1::RawClientFrame::kReceived:
      return paths_.delivery.on_received(session, frame_.received());
    case v1::RawClientFrame::kHello:
      return session.close(Code::kFrameError, "duplicate Hello in the session");
    default:
      return session.close(Code::kFrameError,
                           "unknown frame type; this router supports protocol version 1");
  }
}

void ClientServer::reject_frame(Session* session, const std::string& peer,
                                const std::string& text) {
  if (session != nullptr) return session->close(Code::kFrameError, text);
  refuse(peer, 0, Code::kFrameError, text);
}

void ClientServer::refuse(const std::string& peer, std::uint64_t epoch, Code code,
                          const std::string& text) {
  v1::RouterFrame frame;
  frame.mutable_link()->set_epoch(epoch);
  frame.mutable_close()->set_code(static_cast<std::uint32_t>(code));
  frame.mutable_close()->set_text(text);
  output_.send(peer, frame.SerializeAsString(), {}, false, ZmqSocket::Bound::kReading);
  log_.info("client_refused", {{"code", code}, {"reason", text}});
}

// ---- opening sessions

Status ClientServer::check_hello(const v1::LinkHeader& link, const v1::Hello& hello) const {
  if (draining_) return Status(Code::kConnectionForced, "this router is stopping; use another");
  if (link.epoch() == 0 || link.sequence() != 1) {
    return Status(Code::kFrameError, "Hello must have a nonzero epoch and sequence number 1");
  }
  if (hello.protocol_version() != kProtocolVersion) {
    return Status(
        Code::kNotImplemented,
        fmt::format("the client uses protocol version {}, but this router supports version {}",
                    hello.protocol_version(), kProtocolVersion));
  }
  if (hello.producer_id().size() > kMaxProducerId) {
    return field_too_long("producer id", hello.producer_id().size(), kMaxProducerId);
  }
  if (hello.client_name().size() > kMaxClientName) {
    return field_too_long("client name", hello.client_name().size(), kMaxClientName);
  }
  if (hello.vhost().size() > kMaxVhostName) {
    return field_too_long("virtual host name", hello.vhost().size(), kMaxVhostName);
  }
  if (std::max(hello.user().size(), hello.password().size()) > kMaxPasswordBytes) {
    return Status(
        Code::kFrameError,
        fmt::format("the user name or password is longer than {} bytes", kMaxPasswordBytes));
  }
  return {};
}

void ClientServer::on_hello(const WireMessage& message, const v1::LinkHeader& link,
                            v1::Hello& hello) {
  const std::string& peer = message.peer;
  const Status status = check_hello(link, hello);
  if (!status) return refuse(peer, link.epoch(), status.code(), status.message());
  replace_session(sessions_.find_peer(peer), true);
  const Duration heartbeat =
      hello.heartbeat_ms() == 0
          ? options_.heartbeat
          : std::clamp<Duration>(std::chrono::milliseconds(hello.heartbeat_ms()), kMinHeartbeat,
                                 kMaxHeartbeat);
  Session::Identity identity;
  identity.id = sessions_.next_id();
  identity.peer = peer;
  identity.address = message.address;
  identity.client_name = std::move(*hello.mutable_client_name());
  identity.vhost =
      hello.vhost().empty() ? std::string(kDefaultVhost) : std::move(*hello.mutable_vhost());
  identity.producer_id = std::move(*hello.mutable_producer_id());
  Link session_link(link.epoch(), heartbeat, time_.now);
  session_link.on_frame(link.epoch(), 1, time_.now);
  PublishLedger::Options ledger = paths_.publish.ledger_options(identity);
  if (hello.accepts_window()) ledger.window_bytes = kInitialWindowBytes / (sessions_.size() + 1);
  Session& session = sessions_.add(std::make_unique<Session>(
      std::move(identity), session_link, std::move(ledger), output_, time_, ended_));
  // Open the session only when the router's catalog is as new as the version the client last saw.
  // Require at least version 1, the entry that creates the cluster.
  const CatalogIndex index(std::max<std::uint64_t>(hello.catalog_index(), 1));
  // If the list of users is current, verify the login first. A peer then needs credentials to make
  // the router wait for an index of its choice.
  await_catalog(
      session, catalog_.complete() ? CatalogIndex(1) : index,
      [this, index, credentials = Credentials{hello.user(), hello.password(), message.address}](
          Session& waiting) { log_in(waiting.id(), credentials, index); });
}

void ClientServer::await_catalog(Session& session, CatalogIndex index,
                                 std::function<void(Session&)> next) {
  const Duration wait =
      catalog_.ready() ? options_.catalog_wait : std::min(options_.catalog_wait, kWaitForAnyNode);
  if (!catalog_.complete() || catalog_.index() < index)
    output_.extend_login(session.identity().peer, wait);
  auto resume = [this, id = session.id(), next = std::move(next)](bool reached) {
    Session* waiting = sessions_.find(id);
    if (waiting == nullptr || waiting->ended()) return;
    if (reached) return next(*waiting);
    waiting->close(Code::kCatalogUnavailable,
                   catalog_.ready()
                       ? fmt::format("this router's catalog (index {}) is older than the "
                                     "session requires; retry or use another router",
                                     catalog_.index().value)
                       : "the router is up, but no node has sent it the catalog yet; check "
                         "that the nodes are running");
  };
  catalog_.when_reached(index, time_.now + wait, std::move(resume), session.id());
}

void ClientServer::log_in(SessionId id, const Credentials& credentials, CatalogIndex index) {
  // The session exists during the callback, because destroy_session() cancels the attempt.
  paths_.authenticator.log_in(
      id, credentials, [this, id, credentials, index](const Result<std::string>& user) {
        Session& session = *sessions_.find(id);
        if (!user) return session.close(user.status().code(), user.status().message());
        if (session.ended()) return;
        if (catalog_.index() >= index) return open(session, *user);
        // Log in again after the wait, because the users may have changed.
        await_catalog(session, index, [this, credentials, index](Session& ready) {
          log_in(ready.id(), credentials, index);
        });
      });
}

Status ClientServer::check_session_limits(const std::string& user) const {
  const LimitsConfig& limits = options_.limits;
  if (sessions_.open_count() >= limits.max_sessions) {
    return Status(Code::kResourceError,
                  fmt::format("this router has reached its limit of {}; use another router, or "
                              "raise limits.max_sessions and the router's memory_limit",
                              counted(limits.max_sessions, "session")));
  }
  const std::uint32_t per_user = limits.max_sessions_per_user != 0
                                     ? limits.max_sessions_per_user
                                     : limits.max_sessions - limits.max_sessions / 10;
  if (user.empty() || sessions_.open_count_of(user) < per_user) return {};
  return Status(Code::kResourceError, fmt::format("user {} already has {} at this router; close "
                                                  "some, or raise limits.max_sessions_per_user",
                                                  in_quotes(user), counted(per_user, "session")));
}

void ClientServer::open(Session& session, const std::string& user) {
  session.set_user(user, user.empty() && !catalog_.complete());
  Status status = check_vhost_access(catalog_.state().users(), user, session.identity().vhost);
  if (status) status = check_session_limits(user);
  if (status) status = check_vhost(session);
  if (!status) return session.close(status.code(), status.message());
  register_producer(session);
  sessions_.open(session);
  output_.set_logged_in(session.identity().peer, true);
  v1::RouterFrame frame;
  v1::HelloOk& ok = *frame.mutable_hello_ok();
  ok.set_session_id(session.id().value);
  ok.set_heartbeat_ms(milliseconds(session.link().heartbeat()));
  ok.set_max_frame_bytes(options_.limits.max_frame_bytes);
  ok.set_max_message_bytes(options_.limits.max_message_bytes);
  ok.set_publish_credit(session.ledger()->granted_bytes());
  ok.set_publish_window(session.ledger()->options().window_bytes);
  ok.set_max_unconfirmed(options_.limits.max_unconfirmed);
  ok.set_cluster(options_.cluster);
  ok.set_router_id(options_.router_id);
  ok.set_server_version(SEGUE_VERSION);
  session.send(frame);
}

/// Registers the producer id, prefixed with the user name so that one user's publishes are never
/// treated as duplicates of another's.
void ClientServer::register_producer(Session& session) {
  std::string id = session.identity().producer_id;
  if (!id.empty() && !session.user().empty()) id = session.user() + '\0' + id;
  if (!id.empty()) replace_session(sessions_.find_producer(id), false);
  sessions_.register_producer(session, id, time_.wall_ms);
}

Status ClientServer::check_vhost(const Session& session) const {
  const std::string& name = session.identity().vhost;
  const v1::VhostDefinition* vhost = catalog_.state().find_vhost(name);
  if (vhost == nullptr) {
    return catalog_.not_found(
        fmt::format("no virtual host {}; create it first (segue vhost create), or use another",
                    in_quotes(name)));
  }
  if (vhost->closing()) {
    return Status(Code::kNotFound,
                  fmt::format("virtual host {} is being deleted; use another, or recreate it when "
                              "the deletion has finished (segue vhost list)",
                              in_quotes(name)));
  }
  if (!vhost->has_max_sessions() || sessions_.size(name) < vhost->max_sessions()) return {};
  return Status(Code::kResourceError,
                fmt::format("virtual host {} has {} at this router, and its max_sessions is {}",
                            in_quotes(name), counted(sessions_.size(name), "session"),
                            vhost->max_sessions()));
}

// Ends the old session `other`, because a new session uses the same socket or producer id.
void ClientServer::replace_session(Session* other, bool same_socket) {
  if (other == nullptr) return;
  if (same_socket) {
    other->drop(Status(Code::kOk, "the client opened a new session"));
  } else {
    other->close(Code::kNotAllowed, "another session was opened with the same producer id");
  }
  end_iteration();
}

// ---- closing sessions

void ClientServer::end_iteration() {
  if (std::exchange(users_changed_, false)) recheck_access();
  // ended_ can grow during this loop. Destroying one session may send frames to another session,
  // which also ends if the send fails.
  while (!ended_.empty()) {
    const SessionId id = ended_.back();
    ended_.pop_back();
    destroy_session(id);
  }
}

void ClientServer::destroy_session(SessionId id) {
  Session* session = sessions_.find(id);
  if (session == nullptr) return;
  paths_.authenticator.cancel(id);
  if (!session->open()) catalog_.cancel_waits(id);
  paths_.publish.flush(*session);
  session->send_close();
  output_.set_logged_in(session->identity().peer, false);
  if (!draining_ && output_.unsent_bytes(session->identity().peer) > kMaxAbandonedBytes) {
    output_.disconnect(session->identity().peer);
  }
  paths_.publish.end_session(*session);
  // A client disconnects when it misses heartbeats because the router is paused.
  if (draining_ || pauses_.was_paused_for(session->link().heartbeat())) session->set_interrupted();
  paths_.delivery.end_session(*session);
  paths_.request.end_session(*session);
  log_closed(*session);
  sessions_.remove(id);
  paths_.exclusive.on_session_ended(id);
}

void ClientServer::log_closed(const Session& session) {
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

void ClientServer::log_opened(Session& session) {
  session.set_logged();
  log_.info("session_opened", {{"session", session.id().value},
                               {"client", session.identity().client_name},
                               {"user", session.user()},
                               {"sessions", sessions_.open_count()}});
}

void ClientServer::on_tick(bool nodes_congested) {
  pauses_.update();
  sessions_.for_each([&](Session& session) {
    // Skip sessions that are still in the handshake. They have their own timeout,
    // Options::catalog_wait.
    if (!session.open()) return;
    close_if_revoked(session);
    if (!session.logged() && session.open_for() >= kShortSession) log_opened(session);
    session.set_nodes_congested(nodes_congested);
    session.link().watch_bytes(time_.now,
                               [&] { return output_.received_bytes(session.identity().peer); });
    if (session.link().expired(time_.now)) {
      session.close(Code::kConnectionForced, "the client sent nothing for two heartbeat intervals");
    } else if (session.link().heartbeat_due(time_.now)) {
      v1::RouterFrame frame;
      frame.mutable_heartbeat();
      session.send(frame);
    }
  });
}

void ClientServer::on_vhost_closed() {
  sessions_.for_each([&](Session& session) {
    const std::string& name = session.identity().vhost;
    const v1::VhostDefinition* vhost = catalog_.state().find_vhost(name);
    if (!session.open() || (vhost != nullptr && !vhost->closing())) return;
    session.close(Code::kConnectionForced,
                  fmt::format("virtual host {} was deleted", in_quotes(name)));
  });
}

void ClientServer::on_user_deleted(const std::string& name) {
  if (sessions_.open_count_of(name) == 0) return;
  sessions_.for_each([&](Session& session) {
    if (session.user() == name) session.set_user_deleted();
  });
}

void ClientServer::recheck_access() {
  const Users& users = catalog_.state().users();
  sessions_.for_each([&](Session& session) {
    if (!session.open()) return;
    if (session.provisional_login() && users.count() > 0) {
      return session.close(Code::kAccessRefused,
                           "authentication required: this router has now learned that the cluster "
                           "has users; reconnect and log in");
    }
    if (session.provisional_login()) return session.set_user("", !catalog_.complete());
    if (session.user_deleted() && users.find(session.user()) != nullptr) {
      return session.close(
          Code::kConnectionForced,
          fmt::format("user {} was replaced; log in again", in_quotes(session.user())));
    }
    paths_.delivery.recheck_access(session);
    const Status status = check_vhost_access(users, session.user(), session.identity().vhost);
    if (status) return session.revocation().reset();
    if (session.revocation()) return;
    // Let pending requests finish, so that users who delete themselves still get the reply.
    session.revocation() = Session::Revocation{status, time_.now + kRevocationGracePeriod};
    close_if_revoked(session);
  });
}

void ClientServer::close_if_revoked(Session& session) {
  const std::optional<Session::Revocation>& revocation = session.revocation();
  if (!revocation || (paths_.request.has_pending(session) && time_.now < revocation->deadline))
    return;
  session.close(revocation->reason.code(), revocation->reason.message());
}

void ClientServer::close_all(Code code, const std::string& text) {
  sessions_.for_each([&](Session& session) { session.close(code, text); });
  end_iteration();
}

}  // namespace segue::router
