#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/base/clock.h"
#include "common/tcp_server/socket.h"
#include "common/tcp_server/socket_io.h"
#include "common/tcp_server/websocket_upgrade.h"
#include "common/zmq/mailbox.h"

namespace segue::tcp {

/// Reads and writes raw connections on the caller's event loop. A Server accepts them on its own
/// thread, and hands each over after its PROXY header and TLS handshake.
class SocketSet {
 public:
  /// `handler` runs inside poll() and Mailbox::poll(). The references must outlive this object.
  SocketSet(Mailbox& mailbox, Poller& poller, std::function<void(SocketEvent&)> handler);
  /// Closes all connections, without an event.
  ~SocketSet();
  SocketSet(const SocketSet&) = delete;
  SocketSet& operator=(const SocketSet&) = delete;

  // ---- called on the server's thread

  /// Announces a connection with its kOpened event. `cancel` closes it while the server still has
  /// it.
  void add(SocketEvent opened, std::function<void()> cancel,
           std::shared_ptr<const WebSocketOptions> websocket);
  /// Returns true if the event loop must catch up before it is given further connections. A burst
  /// of them would otherwise keep it from all other work, including its heartbeats.
  bool is_behind() const { return unannounced_ >= 128; }
  /// Passes on an event of a connection that the server still has. kClosed ends the connection.
  void report(SocketEvent event);
  void hand_over(std::uint64_t id, std::shared_ptr<OpenSocket> socket);

  // ---- called on the event loop

  /// Serves the ready sockets in turn, up to a limit on bytes. Call once after each Poller::wait(),
  /// and at least once per second.
  void poll(TimePoint now);
  /// Returns true if the loop must call poll() without sleeping.
  bool has_pending_work() const { return !ready_.empty(); }
  /// Sends the TCP acknowledgements that are due; see AcknowledgementTimer. Call it after the
  /// writes of a loop iteration.
  void acknowledge_input();
  /// Returns when poll() and acknowledge_input() must be called next.
  TimePoint next_timer() const { return next_acknowledgement_; }

 private:
  class Connection;

  Connection* find(std::uint64_t id);

  Mailbox& mailbox_;
  Poller& poller_;
  const std::function<void(SocketEvent&)> handler_;
  std::atomic<int> unannounced_ = 0;  // the calls of add() that the event loop has yet to handle
  TimePoint now_{};
  std::unordered_map<std::uint64_t, std::shared_ptr<Connection>> connections_;
  std::unordered_map<int, Connection*> by_descriptor_;
  std::deque<std::uint64_t> ready_;
  std::deque<std::pair<TimePoint, std::uint64_t>> lingering_;  // by deadline
  std::vector<std::uint64_t> unanswered_;  // connections that may need acknowledge_input()
  TimePoint next_acknowledgement_ = TimePoint::max();
  std::string scratch_;  // for reads, so that an idle connection needs no buffer of its own
  std::array<std::string_view, SocketIo::kMaxPieces> pieces_;  // scratch space for writes
};

}  // namespace segue::tcp
