#pragma once

#include <functional>

namespace segue::router {

using Task = std::function<void()>;

/// Runs `work` on another thread, and then `done` on the event loop thread. The caller must not
/// start more work until `done` has been called.
using RunInBackground = std::function<void(Task work, Task done)>;

/// A RunInBackground without a thread, for deterministic tests.
inline void run_inline(const Task& work, const Task& done) {
  work();
  done();
}

}  // namespace segue::router
