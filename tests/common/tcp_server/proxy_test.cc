#include "common/tcp_server/proxy.h"

#include <gtest/gtest.h>

namespace segue::tcp {
namespace {

using namespace std::string_literals;

std::string binary_header(char command, char family, const std::string& rest) {
  return "\r\n\r\n\0\r\nQUIT\n"s + command + family + static_cast<char>(rest.size() >> 8) +
         static_cast<char>(rest.size()) + rest;
}

IpAddress ip(std::string_view text) {
  return IpAddress::parse(text).value();
}

TEST(ProxyHeader, IsParsedOnceItIsComplete) {
  const std::string ip4 = "\xC0\0\2\1\x0A\0\0\1PORT"s;
  const std::string ip6 = "\x20\x01\x0D\xB8"s + std::string(11, '\0') + "\1" + std::string(20, 'x');
  const std::pair<std::string, std::string> cases[] = {
      {"PROXY TCP4 192.0.2.1 10.0.0.1 40000 5672\r\n", "192.0.2.1"},
      {"PROXY TCP6 2001:DB8:0::1 ::1 40000 5672\r\n", "2001:db8::1"},
      {"PROXY TCP6 ::ffff:192.0.2.1 ::1 40000 5672\r\n", "192.0.2.1"},
      {"PROXY UNKNOWN\r\n", ""},
      {"PROXY UNKNOWN 192.0.2.1 10.0.0.1 40000 5672\r\n", ""},
      {binary_header(0x21, 0x11, ip4), "192.0.2.1"},
      {binary_header(0x21, 0x11, ip4 + std::string(300, 'x')), "192.0.2.1"},
      {binary_header(0x21, 0x21, ip6), "2001:db8::1"},
      {binary_header(0x21, 0x31, std::string(216, 'x')), ""},
      {binary_header(0x20, 0x11, ip4), ""},
      {binary_header(0x20, 0, ""), ""}};
  for (const auto& [header, client] : cases) {
    SCOPED_TRACE(header);
    for (std::size_t size = 0; size < header.size(); ++size) {
      EXPECT_FALSE(parse_proxy_header(header.substr(0, size))->has_value());
    }
    const ProxyHeader parsed = parse_proxy_header(header + "AMQP\r\n")->value();
    EXPECT_EQ(parsed.bytes, header.size());
    EXPECT_EQ(parsed.client ? parsed.client->text() : "", client);
  }
}

TEST(ProxyHeader, MayBeAbsent) {
  for (const char* input : {"A", "PO", "PROP", "\x16", "\r\nG"}) {
    EXPECT_EQ(parse_proxy_header(input)->value().bytes, 0u) << input;
  }
}

TEST(ProxyHeader, RefusesMalformedInput) {
  for (const std::string& input :
       {"PROXY \r\n"s, "PROXY TCP4 192.0.2.1\r\n"s, "PROXY UDP4 192.0.2.1 10.0.0.1 1 2\r\n"s,
        "PROXY TCP4 host 10.0.0.1 1 2\r\n"s, "PROXY TCP4 192.0.2.1\0x 10.0.0.1 1 2\r\n"s,
        "PROXY UNKNOWN" + std::string(100, ' '), binary_header(0x11, 0, ""),
        binary_header(0x22, 0, ""), binary_header(0x21, 0x21, std::string(12, 'x')),
        binary_header(0x21, 0x11, std::string(5000, 'x')).substr(0, 16)}) {
    EXPECT_EQ(parse_proxy_header(input).status().code(), Code::kFrameError) << input;
  }
}

TEST(TrustedProxies, ContainsAddressesAndRanges) {
  const TrustedProxies proxies({"192.0.2.7", "10.16.0.0/12", "2001:db8::/33"});
  for (const char* inside : {"192.0.2.7", "::ffff:192.0.2.7", "10.31.255.255", "2001:db8:7fff::"}) {
    EXPECT_TRUE(proxies.contains(ip(inside))) << inside;
  }
  for (const char* outside : {"192.0.2.6", "10.32.0.0", "::10.16.0.1", "2001:db8:8000::"}) {
    EXPECT_FALSE(proxies.contains(ip(outside))) << outside;
  }
  for (const char* invalid : {"", "host", "10.0.0/8", "10.0.0.0/", "10.0.0.0/33", "::/129"}) {
    EXPECT_FALSE(IpNetwork::parse(invalid)) << invalid;
  }
}

TEST(TrustedProxies, FindsTheLastUntrustedHop) {
  const TrustedProxies proxies({"10.0.0.0/8"});
  EXPECT_EQ(proxies.client_of(ip("192.0.2.1"), "192.0.2.2").text(), "192.0.2.1");
  for (const auto& [header, client] : {std::pair("", "10.0.0.1"),
                                       {"192.0.2.9, 192.0.2.1 ,\t10.0.0.2", "192.0.2.1"},
                                       {"10.0.0.3,10.0.0.2", "10.0.0.3"},
                                       {"192.0.2.9, unknown, 10.0.0.2", "10.0.0.2"},
                                       {"192.0.2.1:40000", "192.0.2.1"},
                                       {"[2001:db8::1]:40000", "2001:db8::1"},
                                       {"2001:db8::1", "2001:db8::1"}}) {
    EXPECT_EQ(proxies.client_of(ip("10.0.0.1"), header).text(), client) << header;
  }
}

}  // namespace
}  // namespace segue::tcp
