#pragma once

#include <cstddef>
#include <functional>

namespace segue::router {

using Task = std::function<void()>;

inline constexpr std::size_t kMaxBackgroundTasks = 8;

/// Runs `work` on another thread, and then `done` on the event loop thread. At most
/// kMaxBackgroundTasks calls may be unfinished.
using RunInBackground = std::function<void(Task work, Task done)>;

/// A RunInBackground without a thread, for deterministic tests.
inline void run_inline(const Task& work, const Task& done) {
  work();
  done();
}

}  // namespace segue::router
