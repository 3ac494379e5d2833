#pragma once

#include <cstddef>
#include <string>
#include <string_view>

namespace segue {

/// Returns the first `size` bytes of the BLAKE2b-256 hash of `data`. Requires that `size` is at
/// most 32. Thread-safe.
std::string digest(std::string_view data, std::size_t size);

}  // namespace segue
