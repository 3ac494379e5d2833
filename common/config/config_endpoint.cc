#include <arpa/inet.h>
#include <fmt/format.h>
#include <string>

#include "common/config/config_values.h"
#include "common/text/host_port.h"
#include "common/text/parse_integer.h"

namespace segue {
namespace {

constexpr std::string_view kTcp = "tcp://";
constexpr std::string_view kIpc = "ipc://";
// The size of sockaddr_un::sun_path minus the terminating NUL.
constexpr std::size_t kMaxIpcPath = 107;
constexpr std::size_t kMaxHost = 253;

bool is_ip6(std::string_view host) {
  if (!host.starts_with('[') || !host.ends_with(']') || host.size() < 4) return false;
  return is_alphanumeric(host.substr(1, host.size() - 2), ":.%") &&
         host.find(':') != std::string_view::npos;
}

bool is_host_name(std::string_view host) {
  return !host.empty() && host.size() <= kMaxHost && is_alphanumeric(host, ".-_");
}

bool is_port(std::string_view text) {
  return parse_integer<std::uint16_t>(text) && text.front() != '0';
}

Status check_tcp(std::string_view text, EndpointUse use) {
  const auto [host, port] = split_endpoint(text);
  if (port.empty()) return unexpected_value("tcp://host:port, with a port", text);
  if (!is_port(port)) return unexpected_value("a port from 1 to 65535", text);
  const bool all_addresses = host == "*" || host == "0.0.0.0" || host == "[::]";
  if (all_addresses && use == EndpointUse::kListen) return Status::ok();
  if (all_addresses) {
    return unexpected_value("a host that others can connect to (put the bind address in 'listen')",
                            text);
  }
  if (is_ip6(host) || is_host_name(host)) return Status::ok();
  return unexpected_value(host.empty() ? "a host before the port"
                                       : "a host name, an IPv4 address or an IPv6 address in []",
                          text);
}

Status check_ipc(std::string_view text) {
  const std::string_view path = text.substr(kIpc.size());
  if (path.empty() || path == "@" || path == "*") {
    return unexpected_value("ipc:///path/of/a/socket or ipc://@name", text);
  }
  if (has_control_character(path))
    return unexpected_value("a path without control characters", text);
  if (path.size() > kMaxIpcPath) {
    return unexpected_value(fmt::format("a path of at most {} bytes", kMaxIpcPath), text);
  }
  return Status::ok();
}

}  // namespace

Status check_endpoint(std::string_view text, EndpointUse use) {
  if (text.starts_with(kTcp)) return check_tcp(text, use);
  if (text.starts_with(kIpc)) return check_ipc(text);
  return unexpected_value("an endpoint: tcp://host:port, ipc://path or ipc://@name", text);
}

Status check_http_address(std::string_view text) {
  // An empty address lets an environment variable switch a listener off.
  if (text.empty()) return Status::ok();
  const auto [host, port] = split_host_port(text);
  if ((host == "*" || is_ip6(host) || is_host_name(host)) && (port == "0" || is_port(port))) {
    return Status::ok();
  }
  return unexpected_value("host:port without a scheme, such as 127.0.0.1:15672", text);
}

Status check_server_url(std::string_view text) {
  if (text.starts_with("unix:///")) return Status::ok();
  if (text.find('@') != std::string_view::npos) {
    // The URL is not quoted, because it may contain a password.
    return {Code::kInvalidConfig,
            "expected a URL without credentials; use the keys 'user' and 'password'"};
  }
  if (text.starts_with("http://") || text.starts_with("https://")) {
    const auto [host, port] = split_endpoint(text);
    if (is_port(port) && (is_ip6(host) || is_host_name(host))) return Status::ok();
  }
  return unexpected_value("http://host:port or https://host:port, without a path, or unix:///path",
                          text);
}

Status check_allowed_host(std::string_view text) {
  if (text == "*" || text == "<local>" || is_host_name(text.substr(text.starts_with("*.") ? 2 : 0)))
    return Status::ok();
  return unexpected_value("a host name without a scheme or port, '*.DOMAIN', '<local>' or '*'",
                          text);
}

bool is_local_endpoint(std::string_view endpoint) {
  if (!endpoint.starts_with(kTcp)) return endpoint.starts_with(kIpc);
  const std::string host(split_endpoint(endpoint).host);
  in_addr address{};
  if (inet_pton(AF_INET, host.c_str(), &address) == 1) return host.starts_with("127.");
  return host == "localhost" || host == "[::1]";
}

}  // namespace segue
