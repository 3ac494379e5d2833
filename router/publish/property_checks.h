#pragma once

#include <cstddef>
#include <optional>

#include "segue/v1/types.pb.h"

namespace segue::router {

/// The limit of AMQP 0-9-1 on a text property, and on the name of a header.
inline constexpr std::size_t kMaxPropertyBytes = 255;

/// Validates message properties. Returns a PRECONDITION_FAILED error, or nullopt if they are valid.
std::optional<v1::Error> bad_property(const v1::Properties& properties);

}  // namespace segue::router
