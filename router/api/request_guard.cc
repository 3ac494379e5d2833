#include "router/api/request_guard.h"

#include <arpa/inet.h>

#include <algorithm>

#include "common/base/utf8.h"
#include "common/crypto/base64.h"
#include "common/crypto/password.h"
#include "router/base/url.h"

namespace segue::router::api {

bool is_allowed_host(const http::Request& request, const std::vector<std::string>& names) {
  const std::string_view header = request.header("host");
  // Browsers always send the header, and put only IPv6 addresses in brackets.
  if (header.empty() || header.starts_with('[')) return true;
  std::string host = lower_case(header.substr(0, header.find(':')));
  if (host.ends_with('.')) host.pop_back();
  in_addr address{};
  return host == "localhost" || inet_pton(AF_INET, host.c_str(), &address) == 1 ||
         std::ranges::any_of(names, [&](const std::string& name) {
           if (name == "<local>") return host.find('.') == std::string::npos;
           if (name.starts_with('*')) return host.ends_with(lower_case(name.substr(1)));
           return lower_case(name) == host || lower_case(name) == host + '.';
         });
}

bool is_cross_origin(const http::Request& request) {
  const std::string_view site = request.header("sec-fetch-site");
  if (!site.empty()) return site != "same-origin" && site != "none";
  // Browsers omit Sec-Fetch-Site for plain HTTP beyond loopback.
  const std::string_view origin = request.header("origin");
  const std::string host(request.header("host"));
  return !origin.empty() && origin != "http://" + host && origin != "https://" + host;
}

std::optional<Credentials> credentials_of(const http::Request& request) {
  constexpr std::string_view kScheme = "basic ";
  const std::string_view header = request.header("authorization");
  if (header.empty()) return Credentials{"", "", request.address};
  if (constexpr std::string_view kBearer = "bearer ";
      lower_case(header.substr(0, kBearer.size())) == kBearer) {
    if (!is_token(header.substr(kBearer.size()))) return std::nullopt;
    return Credentials{"", std::string(header.substr(kBearer.size())), request.address};
  }
  if (lower_case(header.substr(0, kScheme.size())) != kScheme) return std::nullopt;
  const std::optional<std::string> pair = base64_decode(header.substr(kScheme.size()));
  const std::size_t colon = pair ? pair->find(':') : std::string::npos;
  if (colon > kMaxPasswordBytes || is_oversized_secret(pair->substr(colon + 1)) ||
      !is_utf8(*pair)) {
    return std::nullopt;
  }
  return Credentials{pair->substr(0, colon), pair->substr(colon + 1), request.address};
}

}  // namespace segue::router::api
