#include "common/tcp_server/proxy.h"

#include <algorithm>
#include <charconv>

#include "common/text/host_port.h"

namespace segue::tcp {
namespace {

using Parsed = std::optional<ProxyHeader>;

constexpr std::string_view kTextSignature = "PROXY ";
constexpr std::string_view kBinarySignature{"\r\n\r\n\0\r\nQUIT\n", 12};
constexpr std::size_t kMaxTextBytes = 107;
constexpr std::size_t kBinaryPrefixBytes = 16;

Status malformed(const std::string& problem) {
  return {Code::kFrameError, "the PROXY header " + problem};
}

/// Parses a line such as "PROXY TCP4 192.0.2.1 192.0.2.2 40000 5672\r\n".
Result<Parsed> parse_text(std::string_view input) {
  const std::size_t end = input.substr(0, kMaxTextBytes).find("\r\n");
  if (end == std::string_view::npos) {
    if (input.size() < kMaxTextBytes) return Parsed();
    return malformed("is too long");
  }
  const std::string_view line = input.substr(0, end).substr(kTextSignature.size());
  if (line.starts_with("UNKNOWN")) return Parsed(ProxyHeader{end + 2});
  if ((!line.starts_with("TCP4 ") && !line.starts_with("TCP6 ")) ||
      std::ranges::count(line, ' ') != 4) {
    return malformed("needs TCP4 or TCP6, two addresses and two ports");
  }
  const std::string_view fields = line.substr(line.find(' ') + 1);
  const std::optional<IpAddress> client = IpAddress::parse(fields.substr(0, fields.find(' ')));
  if (!client) return malformed("has an invalid source address");
  ProxyHeader header{end + 2, client};
  const std::string_view ports = fields.substr(fields.find(' ', fields.find(' ') + 1) + 1);
  std::from_chars(ports.data(), ports.data() + ports.size(), header.client_port);
  return Parsed(header);
}

/// Parses the signature, a command, an address family, a length, two addresses and two ports.
/// Skips the extensions after them.
Result<Parsed> parse_binary(std::string_view input) {
  constexpr unsigned kLocal = 0x20;
  constexpr unsigned kProxy = 0x21;
  constexpr unsigned kTcp4 = 0x11;
  constexpr unsigned kTcp6 = 0x21;
  if (input.size() < kBinaryPrefixBytes) return Parsed();
  const auto byte = [&](std::size_t at) -> unsigned {
    return static_cast<unsigned char>(input[at]);
  };
  const unsigned command = byte(12);
  const unsigned family = byte(13);
  const std::size_t bytes = kBinaryPrefixBytes + (byte(14) << 8 | byte(15));
  if (command != kLocal && command != kProxy) return malformed("has an unknown version or command");
  if (bytes > ProxyHeader::kMaxBytes) return malformed("is too long");
  if (input.size() < bytes) return Parsed();
  if (command == kLocal || (family != kTcp4 && family != kTcp6)) return Parsed(ProxyHeader{bytes});
  const std::size_t width = family == kTcp4 ? 4 : 16;
  if (bytes < kBinaryPrefixBytes + 2 * width + 4)
    return malformed("is too short for its addresses");
  const std::size_t port = kBinaryPrefixBytes + 2 * width;
  return Parsed(ProxyHeader{bytes, IpAddress::from_bytes(input.substr(kBinaryPrefixBytes, width)),
                            static_cast<std::uint16_t>(byte(port) << 8 | byte(port + 1))});
}

/// Parses an element of X-Forwarded-For. Some proxies add the client's port.
std::optional<IpAddress> parse_hop(std::string_view hop) {
  hop.remove_prefix(std::min(hop.size(), hop.find_first_not_of(" \t")));
  hop = hop.substr(0, hop.find_last_not_of(" \t") + 1);
  const bool is_bare_ip6 = !hop.starts_with('[') && std::ranges::count(hop, ':') > 1;
  if (is_bare_ip6) return IpAddress::parse(hop);
  return IpAddress::parse(host_of(split_host_port(hop).host));
}

}  // namespace

TrustedProxies::TrustedProxies(const std::vector<std::string>& networks) {
  for (const std::string& text : networks) {
    const std::optional<IpNetwork> network = IpNetwork::parse(text);
    SEGUE_CHECK(network.has_value());
    networks_.push_back(*network);
  }
}

bool TrustedProxies::contains(const IpAddress& address) const {
  return std::ranges::any_of(networks_,
                             [&](const IpNetwork& network) { return network.contains(address); });
}

IpAddress TrustedProxies::client_of(IpAddress peer, std::string_view forwarded_for) const {
  while (contains(peer)) {
    const std::size_t comma = forwarded_for.rfind(',');
    const std::optional<IpAddress> hop = parse_hop(forwarded_for.substr(comma + 1));
    if (!hop) break;
    peer = *hop;
    forwarded_for = forwarded_for.substr(0, comma == std::string_view::npos ? 0 : comma);
  }
  return peer;
}

Result<Parsed> parse_proxy_header(std::string_view input) {
  if (input.starts_with(kTextSignature)) return parse_text(input);
  if (input.starts_with(kBinarySignature)) return parse_binary(input);
  if (kTextSignature.starts_with(input) || kBinarySignature.starts_with(input)) return Parsed();
  return Parsed(ProxyHeader{});
}

}  // namespace segue::tcp
