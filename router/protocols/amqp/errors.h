#pragma once

#include <string>

#include "common/base/status.h"

namespace segue::router::amqp {

// The reply codes that the native protocol does not use.
inline constexpr Code kCommandInvalid{503};
inline constexpr Code kUnexpectedFrame{505};

/// Returns true if an error with this code closes only its channel.
bool is_channel_error(Code code);

/// Returns the reply code for a close method. Segue's own codes are replaced by AMQP's.
Code reply_code(Code code);
/// Returns the text for a close method, such as "NOT_FOUND - no queue 'q' in vhost '/'". It is
/// valid UTF-8 and fits a short string.
std::string reply_text(const Status& error);

}  // namespace segue::router::amqp
