#pragma once

#include <optional>

#include "segue/v1/types.pb.h"

namespace segue::router {

/// Validates message properties. Returns a PRECONDITION_FAILED error, or nullopt if they are valid.
std::optional<v1::Error> bad_property(const v1::Properties& properties);

}  // namespace segue::router
