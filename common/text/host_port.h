#pragma once

#include <string>
#include <string_view>

namespace segue {

/// The two parts of an address such as `mq1:5680` or `[::1]:5680`. Both point into the address.
struct HostPort {
  std::string_view host;  // as written, so an IPv6 address keeps its brackets
  std::string_view port;  // empty if the address has none
};

/// Splits an address without a scheme at its last colon outside brackets. Validates nothing.
HostPort split_host_port(std::string_view address);

/// Splits an endpoint such as `tcp://mq1:5680`, a URL without a path, or a plain address.
HostPort split_endpoint(std::string_view endpoint);

/// Returns the host of split_endpoint(), without the brackets of an IPv6 address.
std::string host_of(std::string_view endpoint);

/// Returns the port of split_endpoint().
std::string port_of(std::string_view endpoint);

/// Returns `prefix` followed by host:port. Puts an IPv6 address in brackets.
std::string make_address(std::string_view prefix, std::string_view host, std::string_view port);

}  // namespace segue
