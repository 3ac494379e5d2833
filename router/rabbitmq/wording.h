#pragma once

#include <cstdint>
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

/// Returns RabbitMQ's text for an AMQP method, such as "basic.get", that streams do not support.
std::string unsupported_by_stream_text(std::string_view method, std::string_view queue,
                                       std::string_view vhost);
/// Returns RabbitMQ's text for a property, such as "auto-delete", that a stream cannot have.
std::string invalid_property_text(std::string_view property, std::string_view queue,
                                  std::string_view vhost);
/// Returns RabbitMQ's text for a queue that would exceed the `limit` of its virtual host.
std::string queue_limit_text(std::string_view queue, std::string_view vhost, std::uint64_t limit);

}  // namespace segue::router::rabbitmq
