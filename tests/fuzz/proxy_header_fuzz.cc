// Fuzzes the PROXY protocol and X-Forwarded-For. A header must be bounded, and mean the same
// whichever bytes follow it.
#include <cstdint>

#include "common/tcp_server/proxy.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* bytes, std::size_t size) {
  namespace tcp = segue::tcp;
  const std::string_view input(reinterpret_cast<const char*>(bytes), size);
  const segue::IpAddress client =
      tcp::TrustedProxies({"::/1"}).client_of(segue::IpAddress(), input);
  SEGUE_CHECK(segue::IpAddress::parse(client.text()).has_value());

  const auto parsed = tcp::parse_proxy_header(input);
  if (!parsed) return 0;
  SEGUE_CHECK(parsed->has_value() || size < tcp::ProxyHeader::kMaxBytes);
  if (!*parsed || (*parsed)->bytes == 0) return 0;
  const std::size_t used = (*parsed)->bytes;
  SEGUE_CHECK(used <= size && used <= tcp::ProxyHeader::kMaxBytes);
  SEGUE_CHECK(tcp::parse_proxy_header(input.substr(0, used))->value().bytes == used);
  SEGUE_CHECK(!tcp::parse_proxy_header(input.substr(0, used - 1))->has_value());
  return 0;
}
