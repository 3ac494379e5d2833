#include "common/tcp_server/server.h"

#include <fmt/format.h>

#include <boost/asio/executor_work_guard.hpp>
#include <boost/asio/ip/v6_only.hpp>
#include <sstream>

#include "common/tcp_server/server_loop.h"
#include "common/text/host_port.h"

namespace segue::tcp {

namespace asio = boost::asio;
using boost::system::error_code;
using Accepted = ClientSocket::Accepted;

namespace {

constexpr std::chrono::milliseconds kAcceptBackoff{100};
constexpr std::chrono::milliseconds kCatchUpPause{1};

/// Opens a listening socket on host:port. [::] accepts IPv4 and IPv6, or only IPv4 if the kernel
/// lacks IPv6. Throws boost::system::system_error.
asio::ip::tcp::acceptor bind_address(asio::io_context& io, const std::string& address) {
  std::string host = host_of(address);
  if (host == "*") host = "0.0.0.0";
  if (host == "localhost") host = "127.0.0.1";
  const auto endpoints = asio::ip::tcp::resolver(io).resolve(
      host, port_of(address), asio::ip::tcp::resolver::numeric_service);
  asio::ip::tcp::endpoint endpoint = endpoints.begin()->endpoint();
  if (endpoint.address() != asio::ip::address_v6::any()) return {io, endpoint};
  asio::ip::tcp::acceptor socket(io);
  error_code error;
  socket.open(endpoint.protocol(), error);
  if (error == asio::error::address_family_not_supported)
    return {io, {asio::ip::tcp::v4(), endpoint.port()}};
  if (error) throw boost::system::system_error(error);
  socket.set_option(asio::ip::v6_only(false));  // the default depends on net.ipv6.bindv6only
  socket.set_option(asio::socket_base::reuse_address(true));
  socket.bind(endpoint);
  socket.listen();
  return socket;
}

}  // namespace

/// Accepts the connections of one address.
class Acceptor {
 public:
  Acceptor(asio::ip::tcp::acceptor socket, std::function<void(Accepted)> serve,
           const SocketSet* sockets)
      : socket_(std::move(socket)),
        backoff_(socket_.get_executor()),
        serve_(std::move(serve)),
        sockets_(sockets) {}

  /// Returns true if the connections are handed to a SocketSet.
  bool hands_over() const { return sockets_ != nullptr; }
  void close() {
    error_code ignored;
    socket_.close(ignored);
  }

  void accept() {
    if (!socket_.is_open()) return;
    if (sockets_ != nullptr && sockets_->is_behind()) return accept_after(kCatchUpPause);
    socket_.async_accept(peer_, [this](error_code error, asio::ip::tcp::socket client) {
      // The process is probably out of descriptors, so an immediate retry would spin.
      if (error) return accept_after(kAcceptBackoff);
      serve_({std::move(client), peer_});
      accept();
    });
  }

 private:
  void accept_after(std::chrono::milliseconds pause) {
    backoff_.expires_after(pause);
    backoff_.async_wait([this](error_code) { accept(); });
  }

  asio::ip::tcp::acceptor socket_;
  asio::ip::tcp::endpoint peer_;
  asio::steady_timer backoff_;
  const std::function<void(Accepted)> serve_;
  const SocketSet* const sockets_;  // may be null
};

ServerLoop::ServerLoop() {
  gate->io = &io;
  thread = std::thread([this] {
    const auto keep_running = asio::make_work_guard(io);
    io.run();
  });
}

ServerLoop::~ServerLoop() {
  {
    const std::lock_guard lock(gate->mutex);
    gate->io = nullptr;
  }
  io.stop();
  thread.join();
}

Result<std::string> ServerLoop::accept_on(const std::string& address,
                                          std::function<void(Accepted)> serve,
                                          const SocketSet* sockets) {
  try {
    asio::ip::tcp::acceptor socket = bind_address(io, address);
    const std::string bound = (std::ostringstream() << socket.local_endpoint()).str();
    asio::post(io, [this, acceptor = std::make_shared<Acceptor>(std::move(socket), std::move(serve),
                                                                sockets)] {
      acceptors.emplace_back(acceptor)->accept();
    });
    return bound;
  } catch (const boost::system::system_error& error) {
    const bool is_in_use = error.code() == asio::error::address_in_use;
    return Status(is_in_use ? Code::kResourceError : Code::kInvalidConfig,
                  fmt::format("cannot listen on {}: {}", address, error.code().message()));
  }
}

void ServerLoop::open(ClientSocket& socket, Transport transport, ClientCertificate wanted,
                      const std::function<void(const Status&)>& proxied,
                      const HandshakeQueue::Done& done, const std::function<void()>& started) {
  const auto secure = [=, this, &socket] {
    if (transport == Transport::kPlain) return done(std::nullopt);
    handshakes.add(socket, wanted, started, done);
  };
  if (!proxies.contains(socket.address())) return secure();
  socket.read_proxy_header([=](const Status& header) {
    proxied(header);
    if (header) return secure();
    done("");
  });
}

Server::Server() = default;
Server::~Server() = default;

ServerLoop& Server::loop() {
  if (loop_ == nullptr) loop_ = std::make_unique<ServerLoop>();
  return *loop_;
}

Result<std::string> Server::listen(const std::string& address, std::string_view protocol,
                                   SocketSet& sockets, Transport transport,
                                   ClientCertificate wanted,
                                   std::shared_ptr<const WebSocketOptions> websocket) {
  ServerLoop& running = loop();
  const std::uint32_t listener = ++listeners_;
  const auto serve = [=, &running, &sockets](Accepted client) {
    using Event = SocketEvent::Type;
    const std::uint64_t id = ++running.last_socket;
    const auto socket = std::make_shared<ClientSocket>(std::move(client));
    const auto cancel = [gate = running.gate, weak = std::weak_ptr(socket)] {
      gate->post([weak] {
        if (const auto opening = weak.lock()) opening->close();
      });
    };
    sockets.add({.type = Event::kOpened,
                 .id = id,
                 .text = socket->address().text(),
                 .protocol = protocol,
                 .listener = listener,
                 .is_tls = transport == Transport::kTls},
                cancel, websocket);
    running.open(
        *socket, transport, wanted,
        [&sockets, id, socket](const Status& header) {
          sockets.report(header ? SocketEvent{.type = Event::kProxied,
                                              .id = id,
                                              .text = socket->address().text(),
                                              .client_port = socket->client_port()}
                                : SocketEvent{Event::kBadProxy, id, header.message()});
        },
        [&sockets, &running, id, socket](const std::optional<std::string>& failure) {
          if (failure) {
            socket->close();
            return sockets.report({Event::kClosed, id, *failure});
          }
          if (const SSL* const tls = socket->tls()) {
            sockets.report({Event::kSecured, id, client_name_of(*tls), 0, nullptr,
                            client_verifier_of(*tls, running.certificate)});
          }
          sockets.hand_over(id, socket->release());
        },
        [&sockets, id] { sockets.report({Event::kHandshaking, id}); });
  };
  return running.accept_on(address, serve, &sockets);
}

void Server::stop_listening() {
  if (loop_ == nullptr) return;
  asio::post(loop_->io, [&running = *loop_] {
    for (const std::shared_ptr<Acceptor>& acceptor : running.acceptors) {
      if (acceptor->hands_over()) acceptor->close();
    }
  });
}

void Server::set_certificate(Certificate certificate, std::size_t handshake_bytes) {
  ServerLoop& running = loop();
  running.certificate->set(std::move(certificate));
  asio::post(running.io,
             [&running, handshake_bytes] { running.handshakes.set_memory_limit(handshake_bytes); });
}

void Server::set_trusted_proxies(TrustedProxies proxies) {
  ServerLoop& running = loop();
  asio::post(running.io, [&running, trusted = std::move(proxies)] { running.proxies = trusted; });
}

}  // namespace segue::tcp
