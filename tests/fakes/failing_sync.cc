// An LD_PRELOAD library that injects faults into fsync(), fdatasync() and link().
//
// Each environment variable below names a control file. A fault affects the files whose path
// contains the control file's text.
//
//  - SEGUE_TEST_SYNC_FAILS: syncs fail with EIO while the control file exists.
//  - SEGUE_TEST_SYNC_WAITS: syncs block while another process holds an flock() on the control file.
//
// SEGUE_TEST_SYNC_DELAY names a file that holds the microseconds to add to every sync.
// If SEGUE_TEST_NO_LINKS is set, link() fails as on a file system without hard links.

#include <dlfcn.h>
#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <ctime>

namespace {

bool is_targeted(const char* variable, int descriptor, bool waits = false) {
  const char* control_path = std::getenv(variable);
  const int file = control_path == nullptr ? -1 : open(control_path, O_RDONLY | O_CLOEXEC);
  if (file < 0) return false;
  char text[256] = {};
  const ssize_t length = read(file, text, sizeof text - 1);
  char entry[64];
  char path[4096] = {};
  std::snprintf(entry, sizeof entry, "/proc/self/fd/%d", descriptor);
  const bool targeted = length > 0 && readlink(entry, path, sizeof path - 1) > 0 &&
                        std::strstr(path, text) != nullptr;
  while (targeted && waits && flock(file, LOCK_SH) != 0 && errno == EINTR) {
  }
  close(file);
  return targeted;
}

void delay_sync() {
  const char* control_path = std::getenv("SEGUE_TEST_SYNC_DELAY");
  const int file = control_path == nullptr ? -1 : open(control_path, O_RDONLY | O_CLOEXEC);
  if (file < 0) return;
  char text[32] = {};
  const long microseconds = read(file, text, sizeof text - 1) > 0 ? std::atol(text) : 0;
  close(file);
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
int link(const char* from, const char* to) noexcept {
  if (std::getenv("SEGUE_TEST_NO_LINKS") == nullptr) return linkat(AT_FDCWD, from, AT_FDCWD, to, 0);
  errno = EPERM;
  return -1;
}
}
