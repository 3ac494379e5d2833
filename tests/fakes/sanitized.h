#pragma once

namespace segue {

/// True in sanitizer builds, which are much slower and use more memory. CMake defines the macro
/// because GCC and Clang expose sanitizers differently.
inline constexpr bool kSanitized = SEGUE_SANITIZED != 0;

}  // namespace segue
