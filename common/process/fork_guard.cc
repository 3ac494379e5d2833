#include "common/process/fork_guard.h"

#include <pthread.h>

#include "common/base/check.h"

namespace segue {

namespace {

// The number of forks that have led to this process since the first ForkGuard. It changes only
// while the child has a single thread, so it needs no lock.
std::uint64_t fork_generation = 0;

}  // namespace

ForkGuard::ForkGuard() : generation_(fork_generation) {
  static const int error = ::pthread_atfork(nullptr, nullptr, [] { ++fork_generation; });
  SEGUE_CHECK(error == 0);
}

bool ForkGuard::is_inherited() const {
  return generation_ != fork_generation;
}

}  // namespace segue
