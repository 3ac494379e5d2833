#include "common/text/host_port.h"

#include <fmt/format.h>

namespace segue {

HostPort split_host_port(std::string_view address) {
  const std::size_t last = address.find_last_of(":]");
  if (last == std::string_view::npos || address[last] == ']') return {address, {}};
  return {address.substr(0, last), address.substr(last + 1)};
}

HostPort split_endpoint(std::string_view endpoint) {
  constexpr std::string_view kSchemeEnd = "://";
  if (const std::size_t at = endpoint.find(kSchemeEnd); at != std::string_view::npos) {
    endpoint.remove_prefix(at + kSchemeEnd.size());
  }
  return split_host_port(endpoint);
}

std::string host_of(std::string_view endpoint) {
  const std::string_view host = split_endpoint(endpoint).host;
  const bool has_brackets = host.starts_with('[') && host.ends_with(']');
  return std::string(has_brackets ? host.substr(1, host.size() - 2) : host);
}

std::string port_of(std::string_view endpoint) {
  return std::string(split_endpoint(endpoint).port);
}

std::string make_address(std::string_view prefix, std::string_view host, std::string_view port) {
  if (host.find(':') == std::string_view::npos) return fmt::format("{}{}:{}", prefix, host, port);
  return fmt::format("{}[{}]:{}", prefix, host, port);
}

}  // namespace segue
