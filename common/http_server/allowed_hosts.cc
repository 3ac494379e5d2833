#include "common/http_server/allowed_hosts.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/algorithm/string/case_conv.hpp>
#include <utility>

#include "common/base/utf8.h"
#include "common/text/host_port.h"
#include "common/text/ip_address.h"

namespace segue::http {

void AllowedHosts::set(std::vector<std::string> names) {
  for (std::string& name : names) boost::to_lower(name);
  const std::lock_guard lock(mutex_);
  names_ = std::move(names);
}

bool AllowedHosts::allows(std::string_view header) const {
  // Browsers always send the header, and put only IPv6 addresses in brackets.
  if (header.empty() || header.starts_with('[')) return true;
  std::string host = boost::to_lower_copy(std::string(split_host_port(header).host));
  if (host.ends_with('.')) host.pop_back();
  if (host == "localhost" || IpAddress::parse(host)) return true;
  const std::lock_guard lock(mutex_);
  return std::ranges::any_of(names_, [&](const std::string& name) {
    if (name == "<local>") return host.find('.') == std::string::npos;
    if (name.starts_with('*')) return host.ends_with(name.substr(1));
    return name == host || name == host + '.';
  });
}

std::optional<Response> AllowedHosts::refusal(const Request& request) const {
  const std::string_view header = request.header("host");
  if (allows(header)) return std::nullopt;
  return error_response(421,
                        fmt::format("this server does not answer to the host {}; add its name to "
                                    "http.allowed_hosts",
                                    in_quotes(header)));
}

}  // namespace segue::http
