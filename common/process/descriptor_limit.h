#pragma once

#include <cstdint>

namespace segue {

/// Raises the soft limit on open files to the hard limit and returns the resulting limit. Call it
/// before starting any thread.
std::uint64_t raise_descriptor_limit();

}  // namespace segue
