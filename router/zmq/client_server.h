#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "common/config/config.h"
#include "common/net/zmq_socket.h"
#include "common/process/logging.h"
#include "common/base/loop_time.h"
#include "router/catalog/catalog_view.h"
#include "router/catalog/exclusive_queues.h"
#include "router/delivery/delivery_path.h"
#include "router/publish/publish_path.h"
#include "router/requests/request_path.h"
#include "router/session/client_output.h"
#include "router/session/session_table.h"

namespace segue::router {

/// The clients' door: reads frames, checks the link, opens sessions and takes them down, hands what
/// is in the frames to the paths. Whatever a client sends, the others' sessions go on. One thread.
class ClientServer {
 public:
  struct Options {
    LimitsConfig limits;
    Duration heartbeat = std::chrono::seconds(10);
    /// How long a hello waits for the catalog index that it names.
    Duration catalog_wait = std::chrono::seconds(10);
    std::string cluster;
    std::string router_id;
  };
  struct Paths {
    PublishPath& publish;
    DeliveryPath& delivery;
    RequestPath& request;
    ExclusiveQueues& exclusive;
  };

  ClientServer(Options options, const Paths& paths, CatalogView& catalog, SessionTable& sessions,
               ClientOutput& output, const LoopTime& turn, Logger& log);

  void on_message(WireMessage& message);
  /// Heartbeats, and sessions that fell silent.
  void on_tick();
  /// Takes down the sessions that were marked ended.
  void end_turn();

  /// No new sessions and no new publishes from here on.
  void begin_drain() { draining_ = true; }
  /// Ends the sessions of virtual hosts that are gone or being deleted.
  void on_vhost_closed();
  /// The turn's end will end the sessions of users that are gone, or may not be where they are any
  /// longer, and of nobody where it turns out that there are users.
  void on_users_changed() { users_changed_ = true; }
  /// Ends every session, telling the clients.
  void close_all(Code code, const std::string& text);

 private:
  void on_session_frame(Session& session, SharedBytes bodies);
  void on_hello(const std::string& peer, const v1::LinkHeader& link, v1::Hello& hello);
  Status check_hello(const v1::LinkHeader& link, const v1::Hello& hello) const;
  Status check_login(const v1::Hello& hello) const;
  void name_producer(Session& session);
  void open(SessionId id, bool reached, const std::string& user, const std::string& password);
  Status check_vhost(const Session& session) const;
  void take_place_of(Session* other, bool same_socket);
  void broken(Session* session, const std::string& peer, const std::string& text);
  /// A Close to a socket that has no session.
  void refuse(const std::string& peer, std::uint64_t epoch, Code code, const std::string& text);
  void end_refused_sessions();
  void end_if_left(Session& session);
  void take_down(SessionId id);
  void log_opened(Session& session);
  void log_closed(const Session& session);

  const Options options_;
  Paths paths_;
  CatalogView& catalog_;
  SessionTable& sessions_;
  ClientOutput& output_;
  const LoopTime& turn_;
  Logger& log_;
  bool draining_ = false;
  bool users_changed_ = false;
  Session::EndedList ended_;
  v1::RawClientFrame frame_;  // memory used again
};

}  // namespace segue::router
