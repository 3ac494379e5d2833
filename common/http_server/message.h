#pragma once

#include <functional>
#include <map>
#include <memory>
#include <stop_token>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/status.h"

namespace segue::http {

/// Receives the body of a request. Both functions run on the server's thread and must not block.
struct BodyReader {
  /// Called with the size of each part that arrives. An error refuses the request with status 503.
  std::function<Status(std::size_t bytes)> reserve;
  std::function<void(std::string body)> on_complete;
};

struct Request {
  std::string method;  // a HEAD request appears as GET, and the server omits the response's body
  std::string target;  // the path and query, not yet percent-decoded
  std::map<std::string, std::string, std::less<>> headers = {};  // by lower-case name
  std::string address = {};  // the client's IP address, also behind a trusted proxy
  /// Signalled once no response can be sent, for example because the client has disconnected.
  std::stop_token abandoned = {};
  /// Declares that the client has logged in, and asks for the body. Until then, the server reads no
  /// large body, and may close the connection to make room for another. Call it at most once and
  /// before the response, on any thread.
  std::function<void(BodyReader)> accept = {};

  /// Returns the value of a header, or "" if it is absent. `name` must be in lower case.
  std::string_view header(std::string_view name) const {
    const auto found = headers.find(name);
    return found == headers.end() ? std::string_view() : found->second;
  }
  /// Returns `target` without its query.
  std::string_view path() const { return std::string_view(target).substr(0, target.find('?')); }
};

struct Response {
  int status = 200;
  std::string body = {};
  std::string content_type = "application/json";
  std::vector<std::pair<std::string, std::string>> headers = {};  // the last value of a name wins
  /// Released once the body has been sent. If set, the handler's own budget covers the body, and
  /// Limits::max_buffered_bytes does not apply.
  std::shared_ptr<void> reservation = {};
};

/// Returns a response whose body is {"error": ..., "reason": ...}. The error is a short name for
/// the status, such as "not_found".
Response error_response(int status, std::string_view reason);

/// Sends the response to a request. Call it once, on any thread. Does nothing if the client has
/// disconnected or the server has been destroyed.
using Respond = std::function<void(Response)>;

/// Handles a request, whose body may not have arrived yet. Runs on the server's thread and must not
/// block.
using Handler = std::function<void(Request, Respond)>;

}  // namespace segue::http
