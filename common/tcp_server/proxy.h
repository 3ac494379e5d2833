#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "common/text/ip_address.h"

namespace segue::tcp {

/// The proxies that may report the addresses of their clients.
class TrustedProxies {
 public:
  TrustedProxies() = default;
  /// Requires that IpNetwork::parse() accepts each element.
  explicit TrustedProxies(const std::vector<std::string>& networks);

  bool contains(const IpAddress& address) const;
  /// Returns the client of a request that came from `peer` with this X-Forwarded-For header. Each
  /// proxy appends its own peer, so the client is the last address that is no trusted proxy.
  IpAddress client_of(IpAddress peer, std::string_view forwarded_for) const;

 private:
  std::vector<IpNetwork> networks_;
};

/// The header of the PROXY protocol, with which a proxy starts a connection.
struct ProxyHeader {
  static constexpr std::size_t kMaxBytes = 4096;

  /// The header's size, or 0 if the connection does not start with a header.
  std::size_t bytes = 0;
  /// The address of the client behind the proxy. Empty if the proxy sent none, as it does for its
  /// own health checks and for clients that do not use IP.
  std::optional<IpAddress> client = {};
  std::uint16_t client_port = 0;
};

/// Parses the start of a connection as a header of version 1 or 2. Returns nullopt if it needs more
/// input, which it never does after ProxyHeader::kMaxBytes. Returns FRAME_ERROR for a malformed
/// header.
Result<std::optional<ProxyHeader>> parse_proxy_header(std::string_view input);

}  // namespace segue::tcp
