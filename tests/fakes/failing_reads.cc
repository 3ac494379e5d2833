// An LD_PRELOAD library that injects faults into pread() and pwritev().
//
// SEGUE_TEST_READ_FAILS names a control file containing "OFFSET SUBSTRING". While it exists, reads
// of the 4096 bytes at OFFSET fail with EIO in files whose path contains SUBSTRING. Overwriting the
// entire block deletes the control file, like a disk that remaps a bad sector.
//
// SEGUE_TEST_TRANSFERS_BREAK is a random seed. If it is set, a third of the calls fail with EINTR
// and another third transfer only some of the bytes.
//
// SEGUE_TEST_READS_LAG names a control file. While it exists, a read of more than 4096 bytes takes
// 2.2 s longer.

#include <dlfcn.h>
#include <fcntl.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <cstring>

namespace {

constexpr off_t kBlock = 4096;
// A partial transfer is a multiple of this size, as direct I/O requires.
constexpr std::size_t kSector = 512;

/// Returns true if the byte range overlaps the simulated bad block. If `all` is set, the range must
/// cover the entire block.
bool is_bad(int descriptor, off_t offset, std::size_t size, bool all = false) {
  const char* control_path = std::getenv("SEGUE_TEST_READ_FAILS");
  std::FILE* const file = control_path == nullptr ? nullptr : std::fopen(control_path, "re");
  if (file == nullptr) return false;
  long long bad = 0;
  char part[256] = {};
  const bool parsed = std::fscanf(file, "%lld %255s", &bad, part) == 2;
  std::fclose(file);
  char link[64];
  char path[4096] = {};
  std::snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
  const off_t end = offset + static_cast<off_t>(size);
  const bool hit = all ? offset <= bad && end >= bad + kBlock : offset < bad + kBlock && end > bad;
  return parsed && hit && readlink(link, path, sizeof path - 1) > 0 &&
         std::strstr(path, part) != nullptr;
}

std::uint64_t random_bits(std::uint64_t seed, std::uint64_t call) {
  std::uint64_t bits = (seed + call) * 0x9e3779b97f4a7c15;
  bits = (bits ^ bits >> 30) * 0xbf58476d1ce4e5b9;
  bits = (bits ^ bits >> 27) * 0x94d049bb133111eb;
  return bits ^ bits >> 31;
}

/// Returns the number of bytes to transfer, or 0 to simulate EINTR.
std::size_t transfer_size(std::size_t size) {
  static const char* const seed = std::getenv("SEGUE_TEST_TRANSFERS_BREAK");
  static std::atomic<std::uint64_t> calls{0};
  if (seed == nullptr) return size;
  const std::uint64_t chance = random_bits(std::strtoull(seed, nullptr, 10), calls++);
  if (chance % 3 == 0) return 0;
  if (chance % 3 == 1 || size <= kSector) return size;
  return (1 + chance / 3 % (size / kSector)) * kSector;
}

template <typename Call>
Call next(const char* name) {
  return reinterpret_cast<Call>(dlsym(RTLD_NEXT, name));
}

ssize_t faulty_read(const char* name, int descriptor, void* to, std::size_t size, off_t offset) {
  static const char* const lag = std::getenv("SEGUE_TEST_READS_LAG");
  if (lag != nullptr && size > kBlock && access(lag, F_OK) == 0) usleep(2'200'000);
  if (is_bad(descriptor, offset, size)) {
    errno = EIO;
    return -1;
  }
  const std::size_t allowed = transfer_size(size);
  if (allowed == 0 && size > 0) {
    errno = EINTR;
    return -1;
  }
  return next<ssize_t (*)(int, void*, std::size_t, off_t)>(name)(descriptor, to, allowed, offset);
}

ssize_t faulty_write(const char* name, int descriptor, const iovec* buffers, int count,
                     off_t offset) {
  std::size_t size = 0;
  for (int i = 0; i < count; ++i) size += buffers[i].iov_len;
  if (is_bad(descriptor, offset, size, true)) unlink(std::getenv("SEGUE_TEST_READ_FAILS"));
  const std::size_t allowed = transfer_size(size);
  if (allowed == 0 && size > 0) {
    errno = EINTR;
    return -1;
  }
  const auto write = next<ssize_t (*)(int, const iovec*, int, off_t)>(name);
  if (allowed == size) return write(descriptor, buffers, count, offset);
  // Simulate a short write by writing from the first buffer only. Direct I/O uses just one buffer.
  const iovec first{buffers[0].iov_base, std::min(allowed, buffers[0].iov_len)};
  return write(descriptor, &first, 1, offset);
}

}  // namespace

extern "C" {
ssize_t pread(int descriptor, void* to, std::size_t size, off_t offset) {
  return faulty_read("pread", descriptor, to, size, offset);
}
ssize_t pread64(int descriptor, void* to, std::size_t size, off_t offset) {
  return faulty_read("pread64", descriptor, to, size, offset);
}
ssize_t pwritev(int descriptor, const iovec* buffers, int count, off_t offset) {
  return faulty_write("pwritev", descriptor, buffers, count, offset);
}
ssize_t pwritev64(int descriptor, const iovec* buffers, int count, off_t offset) {
  return faulty_write("pwritev64", descriptor, buffers, count, offset);
}
}
