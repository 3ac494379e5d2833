#include "node/startup_signal_guard.h"

#include <poll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "common/base/check.h"
#include "node/base/exit_codes.h"

namespace segue::node {

StartupSignalGuard::StartupSignalGuard(ShutdownSignals& signals, Logger& log)
    : signals_(signals), log_(log), over_(::eventfd(0, EFD_CLOEXEC)) {
  SEGUE_CHECK(over_ >= 0);
  // Not a std::thread, which frees memory when it begins: it would take one of the allocator's few
  // arenas, and leave the threads that need them to share the other.
  const auto run = [](void* self) -> void* {
    static_cast<StartupSignalGuard*>(self)->wait();
    return nullptr;
  };
  SEGUE_CHECK(::pthread_create(&thread_, nullptr, run, this) == 0);
}

StartupSignalGuard::~StartupSignalGuard() {
  SEGUE_CHECK(::eventfd_write(over_, 1) == 0);
  SEGUE_CHECK(::pthread_join(thread_, nullptr) == 0);
  ::close(over_);
}

void StartupSignalGuard::wait() {
  for (;;) {
    pollfd waited[] = {{over_, POLLIN, 0}, {signals_.fd(), POLLIN, 0}};
    if (::poll(waited, std::size(waited), -1) < 0) continue;  // EINTR
    if (waited[0].revents != 0) return;
    if (signals_.take() == 0) continue;
    log_.info("stopped_at_start", {{"effect", "none: the next start does the same again"}});
    log_.flush();
    ::_exit(kExitOk);
  }
}

}  // namespace segue::node
