#pragma once

#include <cstddef>
#include <memory>
#include <string>
#include <string_view>

#include "common/tcp_server/proxy.h"
#include "common/tcp_server/socket_set.h"

namespace segue::tcp {

struct ServerLoop;

enum class Transport { kPlain, kTls };

/// Accepts connections on any number of listeners, and takes them through the PROXY header and the
/// TLS handshake. Its first use starts its thread, so block process signals before that. Call all
/// functions on one thread.
class Server {
 public:
  Server();
  /// Closes the connections that it has not handed over. No handler runs afterwards.
  ~Server();

  /// Listens on `address`, which is host:port, and hands each connection to `sockets`. Returns the
  /// bound address, in which a port of 0 is replaced by the chosen port. Returns RESOURCE_ERROR if
  /// the address is in use, and INVALID_CONFIG if it cannot be bound for another reason.
  /// Transport::kTls requires an earlier set_certificate().
  ///
  /// `protocol` and `sockets` must outlive the server. The handler of `sockets` must limit the
  /// number of connections, and their time before a login. With `websocket`, each connection
  /// starts with an upgrade request, and its Socket carries the payload of the frames.
  Result<std::string> listen(const std::string& address, std::string_view protocol,
                             SocketSet& sockets, Transport transport, ClientCertificate wanted,
                             std::shared_ptr<const WebSocketOptions> websocket = nullptr);
  /// Closes the listeners that listen() has opened. Their connections stay open.
  void stop_listening();
  /// Sets the certificate for new TLS connections, and the memory for all unfinished handshakes.
  /// Open connections are not affected.
  void set_certificate(Certificate certificate, std::size_t handshake_bytes);
  /// Sets the peers whose PROXY headers and X-Forwarded-For headers count. At first there are none.
  void set_trusted_proxies(TrustedProxies proxies);

  /// Returns the thread, for a protocol such as HTTP that serves its connections there.
  ServerLoop& loop();

 private:
  std::unique_ptr<ServerLoop> loop_;
  std::uint32_t listeners_ = 0;
};

}  // namespace segue::tcp
