#pragma once

// Include this file only in common/tcp_server and common/http_server, because Asio compiles slowly.

#include <mutex>
#include <thread>
#include <vector>

#include "common/tcp_server/handshake_queue.h"
#include "common/tcp_server/server.h"

namespace segue::tcp {

class Acceptor;

/// Lets other threads post to the server's thread for as long as that thread exists.
struct Gate {
  std::mutex mutex;  // protects io
  boost::asio::io_context* io = nullptr;

  template <typename Task>
  void post(Task task) {
    const std::lock_guard lock(mutex);
    if (io != nullptr) boost::asio::post(*io, std::move(task));
  }
};

/// The server's thread, and the objects that only this thread uses.
struct ServerLoop {
  ServerLoop();
  ~ServerLoop();

  /// Passes each connection to `address` to `serve`, on the server's thread. Call it on the thread
  /// that owns the Server. For the result, see Server::listen(). While `sockets` is behind,
  /// new connections wait in the kernel.
  Result<std::string> accept_on(const std::string& address,
                                std::function<void(ClientSocket::Accepted)> serve,
                                const SocketSet* sockets = nullptr);
  /// Takes a new connection through the PROXY header and the TLS handshake. If the peer is a
  /// trusted proxy, passes the outcome of reading its header to `proxied`. Calls `started` when
  /// the TLS handshake gets its turn, and `done` last, possibly inline. All are callbacks of
  /// `socket`.
  void open(
      ClientSocket& socket, Transport transport, ClientCertificate wanted,
      const std::function<void(const Status&)>& proxied, const HandshakeQueue::Done& done,
      const std::function<void()>& started = [] {});

  boost::asio::io_context io{1};
  const std::shared_ptr<Gate> gate = std::make_shared<Gate>();
  const std::shared_ptr<CurrentCertificate> certificate = std::make_shared<CurrentCertificate>();
  TrustedProxies proxies;
  HandshakeQueue handshakes{io, certificate};
  std::vector<std::shared_ptr<Acceptor>> acceptors;
  std::uint64_t last_socket = 0;
  std::thread thread;
};

}  // namespace segue::tcp
