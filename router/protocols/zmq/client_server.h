#pragma once

#include <cstdint>
#include <string>

#include "common/base/loop_time.h"
#include "common/config/config.h"
#include "common/process/logging.h"
#include "common/zmq/zmq_socket.h"
#include "router/core/session_core.h"
#include "router/protocols/zmq/client_output.h"
#include "router/protocols/zmq/zmq_session.h"

namespace segue::router {

/// The server side of the ZeroMQ client protocol. Parses and validates frames, and passes them to
/// the session core. Invalid input affects only the sender's session. Not thread-safe.
class ClientServer {
 public:
  struct Options {
    LimitsConfig limits;
    std::uint64_t max_frame_fields = 1 << 20;
    Duration heartbeat = std::chrono::seconds(10);
    std::string cluster;
    std::string router_id;
  };

  ClientServer(Options options, SessionCore& core, ClientOutput& output, const LoopTime& time,
               Logger& log);

  /// Sets the message size limit that HelloOk reports to new sessions.
  void set_max_message_bytes(std::uint64_t bytes) { shared_.hello_ok.set_max_message_bytes(bytes); }

  void on_message(WireMessage& message);
  /// Sends heartbeats and closes sessions that have timed out. Visits only the sessions that are
  /// logging in, or whose timer is due.
  /// `nodes_congested` is true while the link to any node is congested.
  void on_tick(bool nodes_congested);

 private:
  Session* find_peer(const std::string& peer) const;
  void on_session_frame(Session& session, SharedBytes bodies);
  void on_hello(const WireMessage& message, const v1::LinkHeader& link, v1::Hello& hello);
  Status check_hello(const v1::LinkHeader& link, const v1::Hello& hello) const;
  void reject_frame(Session* session, const WireMessage& message, const std::string& text);
  /// Sends a Close frame to a client whose frame does not belong to any session.
  void refuse(const WireMessage& message, std::uint64_t epoch, Code code, const std::string& text);

  const Options options_;
  SessionCore& core_;
  ZmqSession::Shared shared_;
  Logger& log_;
  v1::RawClientFrame frame_;  // reused to avoid allocations
};

}  // namespace segue::router
