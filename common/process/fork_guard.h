#pragma once

#include <cstdint>

namespace segue {

/// Tells whether an object was inherited through fork(). The child has none of the parent's other
/// threads, and their locks stay locked. It must therefore neither use nor destroy an object that
/// relies on them. Thread-safe.
class ForkGuard {
 public:
  ForkGuard();

  /// Returns true if another process has constructed this object. Makes no system call.
  bool is_inherited() const;

 private:
  std::uint64_t generation_;
};

}  // namespace segue
