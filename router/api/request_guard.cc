#include "router/api/request_guard.h"

#include "common/base/utf8.h"
#include "common/crypto/base64.h"
#include "common/crypto/password.h"
#include "router/base/url.h"

namespace segue::router::api {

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
