#pragma once

#include <functional>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "common/base/loop_time.h"
#include "common/config/config.h"
#include "common/process/logging.h"
#include "router/catalog/catalog_view.h"
#include "router/catalog/exclusive_queues.h"
#include "router/delivery/delivery_path.h"
#include "router/login/authenticator.h"
#include "router/login/token_verifier.h"
#include "router/nodes/shard_leaders.h"
#include "router/publish/publish_path.h"
#include "router/requests/request_path.h"
#include "router/session/session_table.h"

namespace segue::router {

/// The entry point for every client protocol. Opens sessions, passes on their requests, publishes
/// and settles, and closes them. A protocol only translates: login, limits and permissions are
/// enforced here and in the paths behind this class. Not thread-safe.
class SessionCore {
 public:
  struct Options {
    LimitsConfig limits;
    /// How long a connecting client waits for this router to catch up to the newest catalog version
    /// that the client has seen.
    Duration catalog_wait = std::chrono::seconds(10);
    /// See MemoryShares::sessions().
    std::uint64_t sessions_in_memory = UINT64_MAX;
  };
  struct Paths {
    PublishPath& publish;
    DeliveryPath& delivery;
    RequestPath& request;
    ExclusiveQueues& exclusive;
    Authenticator& authenticator;
    TokenVerifier& tokens;
    AuditLog& audit;
  };

  SessionCore(Options options, const Paths& paths, CatalogView& catalog,
              const ShardLeaders& leaders, SessionTable& sessions, const LoopTime& time,
              Logger& log);

  void set_options(const Options& options) { options_ = options; }
  /// See MemoryGovernor::has_room_for_lightweight().
  void set_room_for_lightweight(bool has_room) { has_room_for_lightweight_ = has_room; }

  // ---- opening

  /// Returns CONNECTION_FORCED if the router accepts no more sessions because it is stopping.
  Status check_accepting() const;
  /// Returns false if the router has reached its limit on sessions.
  bool has_room() const { return check_session_limits("").is_ok(); }
  /// Creates a session that is not open yet, and assigns `identity.id`. `observes_window` is true
  /// if the client follows Credit.window_bytes. The reference is valid until the output's
  /// on_closed().
  Session& create(Session::Identity identity, bool observes_window,
                  std::unique_ptr<SessionOutput> output);
  /// Opens the session once the catalog has reached `index` and the credentials are verified, or
  /// else closes it. The output learns the result, possibly before this function returns.
  void log_in(Session& session, Credentials credentials, CatalogIndex index);
  /// Opens a management session in its virtual host for a user who has logged in earlier, or closes
  /// it if that user has lost access since.
  void open_as(Session& session, const Principal& user);
  /// Returns true while the session's login waits for its password check. The protocol must not
  /// time out meanwhile, because this wait has its own limit.
  bool awaits_verification(SessionId id) const {
    return paths_.authenticator.is_waiting(id) ||
           (paths_.tokens.is_waiting(id) && !sessions_.find(id)->open());
  }

  // ---- open sessions; each function may move from its message

  Session* find(SessionId id) { return sessions_.find(id); }
  /// Returns the session's user, or null if it is anonymous or the user was deleted. The pointer is
  /// valid until the catalog changes.
  const v1::UserDefinition* account_of(const Session& session) const {
    return rights_of(session).account();
  }
  Rights rights_of(const Session& session, RoutingBudget* budget = nullptr) const {
    return {catalog_.state().users(), session.principal(), budget};
  }
  /// Returns the log for reads and refusals that only a protocol knows of.
  AuditLog& audit() const { return paths_.audit; }
  OversizedHeaders& oversized_headers() const { return paths_.delivery.oversized_headers(); }
  /// Requests and settles may wait for the session's earlier publishes (see PublishQueues).
  /// Returns the CPU time that the request has taken so far (see RoutingBudget).
  std::uint64_t request(Session& session, v1::Request& request);
  /// Returns false while the router is stopping, because the client can resend after reconnecting.
  /// A management session cannot resend, and a client that is leaving may finish its work.
  bool accepts_publishes(const Session& session) const {
    return !draining_ || session.identity().management || session.is_leaving();
  }
  /// Leaves the batch unconfirmed unless accepts_publishes().
  void publish(Session& session, v1::RawPublish& batch, SharedBytes bodies,
               PublishOptions options = {}) {
    if (!accepts_publishes(session)) return;
    if (session.status_only()) return close_without_catalog(session);
    paths_.publish.on_publish(session, batch, std::move(bodies), std::move(options));
  }
  /// See PublishPath::admit_body() and on_body_resumed().
  Step admit_body(Session& session, AnnouncedPublish& publish, RoutingBudget& budget) {
    return paths_.publish.admit_body(session, publish, has_unsettled(session), budget);
  }
  void on_body_resumed(const Session& session) { paths_.publish.on_body_resumed(session); }
  PublishDependence dependence() const { return paths_.publish.dependence(); }
  /// See InflightPublishes::has_full_disk().
  bool has_full_disk(ShardId shard) const { return paths_.publish.shards().has_full_disk(shard); }
  TraceTable& traces() const { return paths_.publish.traces(); }
  const VhostUsage& vhost_usage() const { return paths_.publish.usage(); }
  const StoppedQueues& stopped_queues() const { return paths_.publish.stopped_queues(); }
  /// Returns the error that a message with this header is certain to be rejected with, if any.
  std::optional<v1::Error> check_publish(const Session& session, const v1::MessageHeader& header,
                                         RoutingBudget& budget) const {
    std::optional<v1::Error> error = paths_.publish.router().check_header(session, header, budget);
    if (error) paths_.publish.confirms().audit_rejection(session, *error);
    return error;
  }
  bool has_unsettled(const Session& session) const {
    return paths_.delivery.has_unsettled(session);
  }
  void settle(Session& session, const v1::Settle& settle);
  /// See DeliveryPath::share_prefetch(). Takes effect after the session's earlier requests.
  void share_prefetch(Session& session, std::uint32_t channel, std::uint32_t count);
  /// See DeliveryPath::on_received().
  void received(Session& session, const v1::Received& received,
                std::optional<std::uint64_t> bytes = std::nullopt) {
    paths_.delivery.on_received(session, received, bytes);
  }
  /// Returns a token that counts towards the max_channels of the session's user for as long as it
  /// exists, or NOT_ALLOWED if the user has reached that limit.
  Result<std::shared_ptr<const void>> open_channel(const Session& session);
  /// Replaces the session's token and its rights, and sends a Reply with `request_id`. Does nothing
  /// else if the session has no token. Requires that the previous replacement has been answered.
  void replace_token(Session& session, std::string token, std::uint64_t request_id);
  /// Moves a management session to another virtual host, or to none if `vhost` is empty. Fails as
  /// a login to that virtual host would. Requires that the session has nothing in flight.
  Status switch_vhost(Session& session, const std::string& vhost);

  // ---- closing

  /// Records that the client has disconnected while its publishes wait. The session stays until
  /// they are stored, but no longer counts towards the limits on sessions and channels.
  void on_client_left(Session& session) { sessions_.set_left(session); }
  /// Deletes the exclusive queues of a session whose client has left, so that they can be declared
  /// again while its publishes still wait.
  void release_queues(Session& session);
  /// Returns true until an ended session has been destroyed and its exclusive queues are deleted.
  bool is_releasing(SessionId id) const {
    return sessions_.contains(id) || paths_.exclusive.is_deleting_for(id);
  }
  void on_tick();
  /// Destroys the sessions that are marked as ended.
  void end_iteration();
  /// Stops accepting new sessions and publishes.
  void begin_drain() { draining_ = true; }
  /// Closes the sessions of virtual hosts that are deleted or being deleted.
  void on_vhost_closed();
  /// Call when the cluster's users change. The next end_iteration() closes the sessions that no
  /// longer have access. Once the cluster has users, that includes sessions that never logged in.
  void on_users_changed() { users_changed_ = true; }
  /// Ensures that the sessions of a deleted user end even if the name is used again.
  void on_user_deleted(const std::string& name);

 private:
  /// Calls `next` once the catalog has reached `index`, or closes the session after a timeout.
  void await_catalog(Session& session, CatalogIndex index, std::function<void(Session&)> next);
  void open_for_status(Session& session);
  void close_without_catalog(Session& session);
  void authenticate(SessionId id, const Credentials& credentials, CatalogIndex index);
  void verify(SessionId id, const Credentials& credentials, const TokenVerifier::Callback& done);
  void open(Session& session, const Principal& user);
  void set_principal(Session& session, const Principal& user);
  Status check_replacement(const Session& session, const Principal& holder) const;
  void expire_tokens();
  Status check_admission(const Session& session) const;
  Status check_session_limits(const Principal& principal) const;
  Status check_vhost(const std::string& name) const;
  void register_producer(Session& session);
  void recheck_access();
  /// Revokes a session that was opened without a login, now that the cluster has users.
  void require_login(Session& session);
  void close_if_revoked(Session& session);
  void destroy_session(SessionId id);
  void log_opened(Session& session);
  void log_closed(const Session& session);

  Options options_;
  Paths paths_;
  CatalogView& catalog_;
  const ShardLeaders& leaders_;
  SessionTable& sessions_;
  const LoopTime& time_;
  Logger& log_;
  bool draining_ = false;
  bool users_changed_ = false;
  bool has_room_for_lightweight_ = true;
  Session::EndedList ended_;
  /// The sessions that on_tick() visits: those that are not logged yet, or have lost their access.
  std::set<SessionId> sessions_to_check_;
  /// The sessions whose tokens are valid, by the time of expiry in Unix milliseconds.
  std::set<std::pair<std::int64_t, SessionId>> expiries_;
};

}  // namespace segue::router
