#pragma once

#include <functional>

#include "tests/conformance/program.h"

namespace segue::conformance {

/// Returns the simplest failing variant of `program` found within `attempts` calls of `fails`.
Program shrink(Program program, const std::function<bool(const Program&)>& fails, int attempts);

}  // namespace segue::conformance
