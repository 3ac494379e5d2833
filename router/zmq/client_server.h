#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "common/base/loop_time.h"
#include "common/config/config.h"
#include "common/net/zmq_socket.h"
#include "common/process/logging.h"
#include "router/catalog/catalog_view.h"
#include "router/catalog/exclusive_queues.h"
#include "router/delivery/delivery_path.h"
#include "router/login/authenticator.h"
#include "router/publish/publish_path.h"
#include "router/requests/request_path.h"
#include "router/session/client_output.h"
#include "router/session/pause_detector.h"
#include "router/session/session_table.h"

namespace segue::router {

/// The server side of the ZeroMQ client protocol. Parses and validates frames, opens and closes
/// sessions, and dispatches publishes, settles and requests. Invalid input affects only the
/// sender's session. Not thread-safe.
class ClientServer {
 public:
  struct Options {
    LimitsConfig limits;
    std::uint64_t max_frame_fields = 1 << 20;
    Duration heartbeat = std::chrono::seconds(10);
    /// How long a connecting client waits for this router to catch up to the newest catalog version
    /// that the client has seen.
    Duration catalog_wait = std::chrono::seconds(10);
    std::string cluster;
    std::string router_id;
  };
  struct Paths {
    PublishPath& publish;
    DeliveryPath& delivery;
    RequestPath& request;
    ExclusiveQueues& exclusive;
    Authenticator& authenticator;
  };

  ClientServer(Options options, const Paths& paths, CatalogView& catalog, SessionTable& sessions,
               ClientOutput& output, const LoopTime& time, Logger& log);

  void on_message(WireMessage& message);
  /// Sends heartbeats and closes sessions that have timed out.
  /// `nodes_congested` is true while the link to any node is congested.
  void on_tick(bool nodes_congested);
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
  /// Closes every session and notifies its client.
  void close_all(Code code, const std::string& text);

 private:
  void on_session_frame(Session& session, SharedBytes bodies);
  void on_hello(const WireMessage& message, const v1::LinkHeader& link, v1::Hello& hello);
  Status check_hello(const v1::LinkHeader& link, const v1::Hello& hello) const;
  /// Calls `next` once the catalog has reached `index`, or closes the session after a timeout.
  void await_catalog(Session& session, CatalogIndex index, std::function<void(Session&)> next);
  void log_in(SessionId id, const Credentials& credentials, CatalogIndex index);
  void register_producer(Session& session);
  void open(Session& session, const std::string& user);
  Status check_session_limits(const std::string& user) const;
  Status check_vhost(const Session& session) const;
  void replace_session(Session* other, bool same_socket);
  void reject_frame(Session* session, const std::string& peer, const std::string& text);
  /// Sends a Close frame to a client whose frame does not belong to any session.
  void refuse(const std::string& peer, std::uint64_t epoch, Code code, const std::string& text);
  void recheck_access();
  void close_if_revoked(Session& session);
  void destroy_session(SessionId id);
  void log_opened(Session& session);
  void log_closed(const Session& session);

  const Options options_;
  Paths paths_;
  CatalogView& catalog_;
  SessionTable& sessions_;
  ClientOutput& output_;
  const LoopTime& time_;
  Logger& log_;
  PauseDetector pauses_{time_};
  bool draining_ = false;
  bool users_changed_ = false;
  Session::EndedList ended_;
  v1::RawClientFrame frame_;  // reused to avoid allocations
};

}  // namespace segue::router
