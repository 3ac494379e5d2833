#include "common/text/ip_address.h"

#include <arpa/inet.h>

#include <algorithm>

#include "common/base/check.h"
#include "common/text/parse_integer.h"

namespace segue {
namespace {

constexpr std::array<unsigned char, 12> kMappedIp4Prefix = {0, 0, 0, 0, 0,    0,
                                                            0, 0, 0, 0, 0xFF, 0xFF};

}  // namespace

std::optional<IpAddress> IpAddress::parse(std::string_view text) {
  const bool is_v6 = text.find(':') != std::string_view::npos;
  std::array<char, 16> bytes{};
  if (text.find('\0') != std::string_view::npos ||
      inet_pton(is_v6 ? AF_INET6 : AF_INET, std::string(text).c_str(), bytes.data()) != 1) {
    return std::nullopt;
  }
  return from_bytes({bytes.data(), is_v6 ? 16u : 4u});
}

IpAddress IpAddress::from_bytes(std::string_view bytes) {
  SEGUE_CHECK(bytes.size() == 4 || bytes.size() == 16);
  IpAddress address;
  std::ranges::copy(kMappedIp4Prefix, address.bytes_.begin());
  std::ranges::copy_backward(bytes, address.bytes_.end());
  return address;
}

std::string IpAddress::text() const {
  std::array<char, INET6_ADDRSTRLEN> buffer{};
  if (std::equal(kMappedIp4Prefix.begin(), kMappedIp4Prefix.end(), bytes_.begin())) {
    return inet_ntop(AF_INET, &bytes_[kMappedIp4Prefix.size()], buffer.data(), INET6_ADDRSTRLEN);
  }
  return inet_ntop(AF_INET6, bytes_.data(), buffer.data(), INET6_ADDRSTRLEN);
}

std::optional<IpNetwork> IpNetwork::parse(std::string_view text) {
  const std::size_t slash = text.find('/');
  const std::optional<IpAddress> address = IpAddress::parse(text.substr(0, slash));
  if (!address) return std::nullopt;
  IpNetwork network;
  network.first_ = *address;
  if (slash == std::string_view::npos) return network;
  const unsigned width = text.find(':') == std::string_view::npos ? 32 : 128;
  const auto bits = parse_integer<unsigned>(text.substr(slash + 1));
  if (!bits || *bits > width) return std::nullopt;
  network.prefix_bits_ -= width - *bits;
  return network;
}

bool IpNetwork::contains(const IpAddress& address) const {
  for (unsigned bit = 0; bit < prefix_bits_; bit += 8) {
    const unsigned difference = first_.bytes_[bit / 8] ^ address.bytes_[bit / 8];
    if (difference >> (8 - std::min(8u, prefix_bits_ - bit)) != 0) return false;
  }
  return true;
}

std::string host_network(const std::string& address) {
  in6_addr parsed{};
  if (inet_pton(AF_INET6, address.c_str(), &parsed) != 1 || IN6_IS_ADDR_V4MAPPED(&parsed)) {
    return address;
  }
  return "/" + std::string(reinterpret_cast<const char*>(&parsed), sizeof(parsed) / 2);
}

}  // namespace segue
