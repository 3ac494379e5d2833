// An LD_PRELOAD library that injects faults into fsync(), fdatasync(), pwritev() and link().
//
// Each environment variable below names a control file. A fault affects the files whose path
// contains the control file's text.
//
//  - SEGUE_TEST_SYNC_FAILS: syncs fail with EIO while the control file exists.
//  - SEGUE_TEST_SYNC_WAITS: syncs block while another process holds an flock() on the control file.
//
// SEGUE_TEST_SYNC_DELAY names a file that holds the microseconds to add to every sync.
// SEGUE_TEST_WRITE_KILLS names a file. Once the WAL has received its text, the process is killed.
// If SEGUE_TEST_NO_LINKS is set, link() fails as on a file system without hard links.

#include <dlfcn.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/uio.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <ctime>

namespace {

bool path_contains(int descriptor, const char* text) {
  char entry[64];
  char path[4096] = {};
  std::snprintf(entry, sizeof entry, "/proc/self/fd/%d", descriptor);
  return readlink(entry, path, sizeof path - 1) > 0 && std::strstr(path, text) != nullptr;
}

/// The text of the control file that an environment variable names. Empty if there is no such file.
struct ControlFile {
  explicit ControlFile(const char* variable) {
    if (const char* path = std::getenv(variable)) descriptor = open(path, O_RDONLY | O_CLOEXEC);
    has_text = descriptor >= 0 && read(descriptor, text, sizeof text - 1) > 0;
  }
  ControlFile(const ControlFile&) = delete;
  ~ControlFile() {
    if (descriptor >= 0) close(descriptor);
  }

  int descriptor = -1;
  char text[256] = {};
  bool has_text = false;
};

bool is_targeted(const char* variable, int descriptor, bool waits = false) {
  const ControlFile control(variable);
  const bool targeted = control.has_text && path_contains(descriptor, control.text);
  while (targeted && waits && flock(control.descriptor, LOCK_SH) != 0 && errno == EINTR) {
  }
  return targeted;
}

void kill_after_write(int descriptor, const iovec& written) {
  const ControlFile control("SEGUE_TEST_WRITE_KILLS");
  if (!control.has_text || !path_contains(descriptor, "/wal/")) return;
  if (memmem(written.iov_base, written.iov_len, control.text, std::strlen(control.text)) != nullptr)
    kill(getpid(), SIGKILL);
}

void delay_sync() {
  const long microseconds = std::atol(ControlFile("SEGUE_TEST_SYNC_DELAY").text);
  timespec left{microseconds / 1'000'000, microseconds % 1'000'000 * 1'000};
  while (microseconds > 0 && nanosleep(&left, &left) != 0 && errno == EINTR) {
  }
}

int faulty_sync(const char* name, int descriptor) {
  delay_sync();
  is_targeted("SEGUE_TEST_SYNC_WAITS", descriptor, true);
  if (is_targeted("SEGUE_TEST_SYNC_FAILS", descriptor)) {
    errno = EIO;
    return -1;
  }
  return reinterpret_cast<int (*)(int)>(dlsym(RTLD_NEXT, name))(descriptor);
}

}  // namespace

extern "C" {
int fsync(int descriptor) {
  return faulty_sync("fsync", descriptor);
}
int fdatasync(int descriptor) {
  return faulty_sync("fdatasync", descriptor);
}
ssize_t pwritev(int descriptor, const iovec* vectors, int count, off_t offset) {
  static const auto next = reinterpret_cast<decltype(&pwritev)>(dlsym(RTLD_NEXT, "pwritev"));
  const ssize_t written = next(descriptor, vectors, count, offset);
  if (written > 0) kill_after_write(descriptor, vectors[0]);
  return written;
}
int link(const char* from, const char* to) noexcept {
  if (std::getenv("SEGUE_TEST_NO_LINKS") == nullptr) return linkat(AT_FDCWD, from, AT_FDCWD, to, 0);
  errno = EPERM;
  return -1;
}
}
