#pragma once

#include <string_view>

#include "common/base/status.h"
#include "router/protocols/amqp10/types.h"
#include "segue/v1/types.pb.h"

namespace segue::router::amqp10 {

// The error conditions of AMQP 1.0 that have no equivalent among Segue's codes.
inline constexpr Code kDecodeError{801};
inline constexpr Code kInvalidField{802};
inline constexpr Code kIllegalState{803};
inline constexpr Code kResourceDeleted{804};
inline constexpr Code kHandleInUse{805};
inline constexpr Code kUnattachedHandle{806};
inline constexpr Code kTransferLimitExceeded{807};
/// Has the condition of ACCESS_REFUSED, but is no missing permission. So it ends only the link.
inline constexpr Code kPublishRefused{808};

/// Returns the error for a frame or a field whose elements have the wrong types.
Status malformed(std::string_view what);
/// Returns the error for a feature that Segue lacks, such as "transactions".
Status unsupported(std::string_view features, std::string_view advice);
/// Returns the error for a publish to an internal exchange, given the session core's `cause`.
Status internal_exchange_refusal(const v1::ErrorCause& cause, std::string_view vhost);

/// Appends an error with the condition that matches its code, or null if `error` is OK. The
/// description is shortened to fit the smallest frame. `queue`, if set, has refused a message.
void append_error(Encoder& encoder, const Status& error, std::string_view queue = {});

}  // namespace segue::router::amqp10
