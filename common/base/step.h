#pragma once

namespace segue {

// clang-format off
/// The outcome of an operation that may have to wait. A function that returns it documents when
/// another call is worthwhile.
enum class [[nodiscard]] Step {
  kDone,
  /// The operation is not complete. The caller must repeat the call, with the same arguments.
  kRetryLater,
};
// clang-format on

}  // namespace segue
