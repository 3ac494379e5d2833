#include "node/startup_signal_guard.h"

#include <poll.h>
#include <unistd.h>

#include "common/base/check.h"
#include "node/base/exit_codes.h"

namespace segue::node {

StartupSignalGuard::StartupSignalGuard(ShutdownSignals& signals, Logger& log)
    : signals_(signals), log_(log) {
  // Use pthread_create(), because std::thread calls free() on the new thread. That call would
  // assign one of the few malloc arenas to this idle thread, and force busy threads to share one.
  const auto run = [](void* self) -> void* {
    static_cast<StartupSignalGuard*>(self)->wait();
    return nullptr;
  };
  SEGUE_CHECK(::pthread_create(&thread_, nullptr, run, this) == 0);
}

StartupSignalGuard::~StartupSignalGuard() {
  done_.signal();
  SEGUE_CHECK(::pthread_join(thread_, nullptr) == 0);
}

void StartupSignalGuard::wait() {
  for (;;) {
    pollfd fds[] = {{done_.fd(), POLLIN, 0}, {signals_.fd(), POLLIN, 0}};
    if (::poll(fds, std::size(fds), -1) < 0) continue;  // retry if a signal interrupted poll()
    if (fds[0].revents != 0) return;
    if (signals_.take() == 0) continue;
    log_.info("startup_interrupted", {{"effect", "none; recovery runs again at the next start"}});
    log_.flush();
    ::_exit(kExitOk);
  }
}

}  // namespace segue::node
