#pragma once

#include <string>
#include <string_view>

#include "common/base/utf8.h"
#include "common/proto_helpers/error_cause.h"

namespace segue::router {

/// In the native protocol and in AMQP 0-9-1, a client closes with a lower code if nothing has
/// failed.
inline constexpr std::uint32_t kFirstErrorCode = 300;

/// Builds a protocol error. `entity` names the affected queue, exchange or field.
v1::Error make_error(Code code, std::string_view entity, std::string text);

v1::Error make_error(const Status& status, std::string_view entity);

/// Returns true if `error` is NOT_FOUND. Returns false for the unset error of a successful reply.
inline bool is_not_found(const v1::Error& error) {
  return code_from_number(error.code()) == Code::kNotFound;
}

/// Returns true if a request that failed with this code may succeed when a node is back.
inline bool is_temporary(Code code) {
  return code == Code::kShardUnavailable || code == Code::kCatalogUnavailable ||
         code == Code::kTimeout || code == Code::kShardBlocked;
}

/// Returns true if the cause of an error can pass without a change to the client, such as a
/// restart, an outage or a lack of space.
///
/// A connection that fails for such a cause must end in a way that its client retries. Many MQTT
/// and STOMP clients stop for good after any error, so those protocols only close the socket.
bool is_retryable(Code code, const Cause& cause);
bool is_retryable(const Status& error);

/// Returns NOT_FOUND for an object of a `kind` such as "queue".
Status no_such_object(std::string_view kind, std::string_view name);

}  // namespace segue::router
