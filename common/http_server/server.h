#pragma once

#include <chrono>
#include <cstddef>
#include <string>

#include "common/base/status.h"
#include "common/http_server/message.h"
#include "common/tcp_server/server.h"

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

/// Serves HTTP/1.1 on `address`, on the thread of `server`. Malformed and oversized requests get a
/// JSON error without reaching `handler`. For the result, see tcp::Server::listen().
Result<std::string> listen(tcp::Server& server, const std::string& address, const Limits& limits,
                           Handler handler, tcp::Transport transport = tcp::Transport::kPlain);

}  // namespace segue::http
