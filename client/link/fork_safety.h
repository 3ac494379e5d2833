#pragma once

#include <memory>

#include "common/process/fork_guard.h"
#include "segue/error.h"

namespace segue::client {

/// Returns the error for a call on an object that was inherited through fork().
inline Error inherited_error() {
  return Error{ErrorCode::kNotAllowed,
               {},
               "the connection was opened before fork(), and belongs to the parent process; open a "
               "new connection in the child, after the fork"};
}

/// Takes ownership of `object`, but never destroys the copy in a forked child. The destructor would
/// wait for threads that the child does not have, or close the parent's session.
template <typename T>
std::shared_ptr<T> share_within_process(T* object) {
  return std::shared_ptr<T>(object, [fork = ForkGuard()](T* owned) {
    if (!fork.is_inherited()) delete owned;
  });
}

}  // namespace segue::client
