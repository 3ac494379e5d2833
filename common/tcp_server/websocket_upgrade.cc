#include "common/tcp_server/websocket_upgrade.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <fnmatch.h>
#include <openssl/sha.h>

#include <algorithm>
#include <boost/beast/http/parser.hpp>
#include <boost/beast/http/rfc7230.hpp>
#include <boost/beast/http/string_body.hpp>

#include "common/base/utf8.h"
#include "common/crypto/base64.h"

namespace segue::tcp {
namespace {

using HeaderName = boost::beast::http::field;
using UpgradeParser = boost::beast::http::request_parser<boost::beast::http::string_body>;

UpgradeAnswer refuse_upgrade(std::string_view status, const std::string& reason) {
  return {fmt::format("HTTP/1.1 {}\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
                      "Connection: upgrade, close\r\nContent-Type: text/plain; charset=utf-8\r\n"
                      "Content-Length: {}\r\n\r\n{}\n",
                      status, reason.size() + 1, reason),
          reason};
}

/// Returns true if a header called `name` has `token` in its comma-separated list.
bool lists_token(const boost::beast::http::fields& headers, HeaderName name,
                 const std::string& token) {
  const auto [first, last] = headers.equal_range(name);
  return std::any_of(first, last, [&](const auto& header) {
    return boost::beast::http::token_list(header.value()).exists(token);
  });
}

std::string accept_value(const std::string& key) {
  const std::string text = key + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
  std::string digest(SHA_DIGEST_LENGTH, '\0');
  SHA1(reinterpret_cast<const unsigned char*>(text.data()), text.size(),
       reinterpret_cast<unsigned char*>(digest.data()));
  return base64_encode(digest);
}

}  // namespace

UpgradeAnswer answer_upgrade(std::string_view request, const WebSocketOptions& options) {
  constexpr std::string_view kBadRequest = "400 Bad Request";
  if (request.size() > kMaxUpgradeBytes) {
    return refuse_upgrade("431 Request Header Fields Too Large",
                          fmt::format("the request exceeds {} bytes", kMaxUpgradeBytes));
  }
  UpgradeParser parser;
  parser.header_limit(static_cast<std::uint32_t>(kMaxUpgradeBytes));
  boost::system::error_code error;
  parser.put(boost::asio::const_buffer(request.data(), request.size()), error);
  const UpgradeParser::value_type& message = parser.get();
  if (error || !parser.is_done() || message.method() != boost::beast::http::verb::get ||
      message.version() != 11 || !lists_token(message, HeaderName::upgrade, "websocket") ||
      !lists_token(message, HeaderName::connection, "upgrade")) {
    return refuse_upgrade(kBadRequest, "this port accepts only WebSocket connections, at /ws");
  }
  // The query is not shown in errors, because it may contain a token.
  const std::string path(message.target().substr(0, message.target().find('?')));
  // Each of these is the default of some client libraries.
  if (path != "/ws" && path != "/mqtt" && path != "/") {
    return refuse_upgrade("404 Not Found",
                          fmt::format("unknown path {}; connect to /ws", in_quotes(path)));
  }
  if (message[HeaderName::sec_websocket_version] != "13")
    return refuse_upgrade("426 Upgrade Required", "Sec-WebSocket-Version must be 13");
  const std::string key(message[HeaderName::sec_websocket_key]);
  if (base64_decode(key).value_or("").size() != 16)
    return refuse_upgrade(kBadRequest, "Sec-WebSocket-Key must be 16 bytes in base64");
  const std::string origin(message[HeaderName::origin]);
  const bool is_foreign =
      !origin.empty() && std::ranges::none_of(options.allowed_origins, [&](const auto& pattern) {
        return ::fnmatch(pattern.c_str(), origin.c_str(), FNM_CASEFOLD) == 0;
      });
  if (is_foreign && !options.admits_foreign_pages) {
    return refuse_upgrade("403 Forbidden", fmt::format("the origin {} is not allowed; add it to {}",
                                                       in_quotes(origin), options.origins_key));
  }
  const std::string accepted =
      "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
      "Sec-WebSocket-Accept: " +
      accept_value(key);
  for (const std::string& subprotocol : options.subprotocols) {
    if (lists_token(message, HeaderName::sec_websocket_protocol, subprotocol))
      return {fmt::format("{}\r\nSec-WebSocket-Protocol: {}\r\n\r\n", accepted, subprotocol), "",
              is_foreign};
  }
  if (options.is_text && message[HeaderName::sec_websocket_protocol].empty())
    return {accepted + "\r\n\r\n", "", is_foreign};
  return refuse_upgrade(kBadRequest, fmt::format("Sec-WebSocket-Protocol must offer {}",
                                                 fmt::join(options.subprotocols, " or ")));
}

}  // namespace segue::tcp
