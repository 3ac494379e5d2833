#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

namespace segue::tcp {

/// The WebSocket connections that a listener accepts.
struct WebSocketOptions {
  std::vector<std::string> subprotocols;  // a client must offer one of them; the best is first
  /// Shell patterns for the Origin header. A request without that header is always allowed.
  std::vector<std::string> allowed_origins = {"*"};
  std::string origins_key = {};  // the configuration key of allowed_origins, for errors
  /// True for a protocol of text. The client may then send text frames and omit the subprotocol,
  /// and output that is UTF-8 is sent in text frames. A NUL followed by a line feed ends a message.
  bool is_text = false;
  /// True if pages of other origins may connect too. See Socket::is_foreign_page().
  bool admits_foreign_pages = false;
};

inline constexpr std::size_t kMaxUpgradeBytes = 16 << 10;

struct UpgradeAnswer {
  std::string response;      // a complete HTTP response
  std::string refusal = {};  // the reason, or empty if the connection is now a WebSocket
  bool is_foreign_page = false;
};

/// Answers the HTTP request that opens a WebSocket (RFC 6455, section 4). Refuses a request that is
/// incomplete or longer than kMaxUpgradeBytes.
UpgradeAnswer answer_upgrade(std::string_view request, const WebSocketOptions& options);

}  // namespace segue::tcp
