#pragma once

#include <chrono>
#include <cstddef>
#include <memory>
#include <string>

#include "common/base/status.h"
#include "common/http/certificate.h"
#include "common/http/message.h"
#include "common/http/proxy.h"
#include "common/http/socket_io.h"
#include "common/http/stream_set.h"

namespace segue::http {

/// Bounds the resources that the clients of one listener can use.
struct Limits {
  /// When this many connections are open, a new one replaces one that has not logged in, from the
  /// address that has the most. Failing that, it replaces an unfinished upload, or is closed.
  std::size_t max_connections = 32;
  std::size_t max_header_bytes = 16 << 10;
  std::size_t max_body_bytes = 0;
  /// Limits the total size of the response bodies above 64 KiB. One that would exceed it is
  /// replaced by status 503. A single response may be larger.
  std::size_t max_buffered_bytes = 32 << 20;
  /// How long a client may take to send a request or to read a response, and may stay idle.
  std::chrono::milliseconds io_timeout = std::chrono::seconds(30);
  /// How long the handler may take. The client then gets status 503.
  std::chrono::milliseconds handler_timeout = std::chrono::minutes(2);
};

/// An HTTP/1.1 server with any number of listeners. The first listener starts the server's thread.
/// Malformed and oversized requests get a JSON error without reaching a handler.
///
/// Call all functions on one thread, and block process signals before calling listen().
class Server {
 public:
  enum class Transport { kPlain, kTls };

  Server();
  /// Closes all connections. No handler runs afterwards.
  ~Server();
  Server(const Server&) = delete;
  Server& operator=(const Server&) = delete;

  /// Listens on `address`, which is host:port. Returns the bound address, in which a port of 0 is
  /// replaced by the chosen port. Returns INVALID_CONFIG if the address cannot be bound.
  /// Transport::kTls requires an earlier set_certificate().
  Result<std::string> listen(const std::string& address, const Limits& limits, Handler handler,
                             Transport transport = Transport::kPlain);
  /// Like listen(), but hands each connection to `streams` instead of speaking HTTP. `streams` must
  /// outlive the server, and its handler must limit the number of connections.
  Result<std::string> listen_for_streams(const std::string& address, StreamSet& streams,
                                         Transport transport, ClientCertificate client_certificate);
  /// Sets the certificate for new TLS connections, and the memory for all unfinished handshakes.
  /// Open connections are not affected.
  void set_certificate(Certificate certificate, std::size_t handshake_bytes);
  /// Sets the peers whose PROXY headers and X-Forwarded-For headers count. At first there are none.
  void set_trusted_proxies(TrustedProxies proxies);

 private:
  struct Loop;
  Loop& loop();
  template <typename Serve>
  Result<std::string> accept_on(const std::string& address, Serve serve);

  std::unique_ptr<Loop> loop_;
};

}  // namespace segue::http
