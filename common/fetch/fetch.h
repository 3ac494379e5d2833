#pragma once

#include <chrono>
#include <cstddef>
#include <stop_token>
#include <string>

#include "common/base/status.h"

namespace segue {

struct FetchOptions {
  std::chrono::seconds timeout;
  std::size_t max_bytes;
  std::string user = {};  // for Basic authentication, unless it is empty
  std::string password = {};
  std::string ca_file = {};  // empty for the system's authorities
  std::string certificate_file = {};
  std::string key_file = {};
  std::stop_token stop = {};  // makes the request fail within about a second
  std::string method = "GET";
  std::string json = {};  // the request's body, unless it is empty
};

/// Sends a request through libcurl, and blocks until it has the body. Follows no redirect. Only
/// https:// URLs use the proxy that the environment names. Thread-safe.
///
/// Returns ACCESS_REFUSED for status 401, and IO_ERROR for any other failure or status than 2xx.
/// The message names the URL without its query. If a change gets status 400, the code is
/// PRECONDITION_FAILED, and the message is the response's body.
Result<std::string> fetch_url(const std::string& url, const FetchOptions& options);

}  // namespace segue
