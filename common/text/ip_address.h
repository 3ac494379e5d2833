#pragma once

#include <array>
#include <optional>
#include <string>
#include <string_view>

namespace segue {

/// An IPv4 or IPv6 address. An IPv4 address equals its IPv6 form, such as ::ffff:192.0.2.1.
class IpAddress {
 public:
  /// Parses an address without a port or brackets. Returns nullopt for any other text.
  static std::optional<IpAddress> parse(std::string_view text);
  /// Requires 4 or 16 bytes in network order.
  static IpAddress from_bytes(std::string_view bytes);

  /// Returns the one canonical spelling of the address.
  std::string text() const;

 private:
  friend class IpNetwork;

  std::array<unsigned char, 16> bytes_{};
};

/// Returns a key for the addresses that one host may have: the first 64 bits of an IPv6 address,
/// since a host can choose the rest freely. Returns any other text unchanged.
std::string host_network(const std::string& address);

/// A range of IP addresses.
class IpNetwork {
 public:
  /// Parses an address, or a CIDR range such as 10.0.0.0/8. Returns nullopt for any other text.
  static std::optional<IpNetwork> parse(std::string_view text);

  bool contains(const IpAddress& address) const;

 private:
  IpAddress first_;
  unsigned prefix_bits_ = 128;  // of the IPv6 form
};

}  // namespace segue
