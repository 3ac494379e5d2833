#pragma once

#include <optional>

#include "common/http_server/message.h"
#include "router/login/credentials.h"

namespace segue::router::api {

/// Defends against cross-site request forgery. Returns true if a browser sent the request on behalf
/// of another origin, according to its Sec-Fetch-Site or Origin header. Other clients send neither.
bool is_cross_origin(const http::Request& request);

/// Returns the Basic (RFC 7617) or Bearer (RFC 6750) credentials, or empty ones if there are none.
/// Returns nullopt if the Authorization header is malformed.
std::optional<Credentials> credentials_of(const http::Request& request);

}  // namespace segue::router::api
