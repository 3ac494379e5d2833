#pragma once

#include <string>
#include <string_view>

#include "common/base/status.h"
#include "segue/v1/types.pb.h"

namespace segue::router::rabbitmq {

/// Returns RabbitMQ's wording of a common error or close reason, because applications match on it.
/// Returns `text` for any other error.
std::string error_text(const v1::ErrorCause& cause, const std::string& text,
                       std::string_view vhost);
/// Converts an error of the session core.
Status translate_error(const v1::Error& error, std::string_view vhost);

}  // namespace segue::router::rabbitmq
