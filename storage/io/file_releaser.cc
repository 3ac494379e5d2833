#include "storage/io/file_releaser.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <utility>

namespace segue::storage {

namespace {

constexpr std::int64_t kTruncateStepBytes = 2 << 20;
/// The pause between two truncations shrinks as the queue grows, so that the releaser keeps up.
/// It halves each time the queue grows by this number of files.
constexpr std::size_t kFilesPerHalving = 2;
/// While clients are idle the budget sets no limit, so the pause is this multiple of a truncation's
/// time instead. Without a pause, the truncations would slow GC's next copy.
constexpr int kIdlePauseFactor = 8;
constexpr Duration kOpenFileRetryDelay = std::chrono::milliseconds(50);

/// Returns true if nobody else has the file open. The file is already unlinked, so nobody can open
/// it later either, except through /proc/PID/fd. Otherwise sets errno, to EAGAIN if it is open.
///
/// The test briefly takes a write lease, which Linux grants only if the file is not open elsewhere.
/// An open() during the lease sends this process a signal. The default, SIGIO, would kill the
/// process, so the harmless SIGURG is selected instead.
bool is_only_descriptor(int descriptor) {
  if (::fcntl(descriptor, F_SETSIG, SIGURG) != 0) return false;
  if (::fcntl(descriptor, F_SETLEASE, F_WRLCK) != 0) return false;
  return ::fcntl(descriptor, F_SETLEASE, F_UNLCK) == 0;
}

}  // namespace

FileReleaser::~FileReleaser() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  work_.notify_one();
  if (thread_.joinable()) thread_.join();
}

void FileReleaser::release(FileDescriptor descriptor) {
  {
    const std::lock_guard lock(mutex_);
    if (waiting_.size() >= kMaxQueuedFiles) return;
    waiting_.push_back(std::move(descriptor));
    if (!thread_.joinable()) thread_ = std::thread([this] { run(); });
  }
  work_.notify_one();
}

void FileReleaser::run() {
  std::unique_lock lock(mutex_);
  for (;;) {
    work_.wait(lock, [this] { return stopping_ || !waiting_.empty(); });
    if (waiting_.empty()) return;
    {
      FileDescriptor closing = std::move(waiting_.front());
      waiting_.pop_front();
      lock.unlock();
      if (!truncate_gradually(closing.get())) keep(std::move(closing));
    }
    lock.lock();
  }
}

void FileReleaser::keep(FileDescriptor descriptor) {
  std::unique_lock lock(mutex_);
  if (stopping_) return;
  waiting_.push_back(std::move(descriptor));
  work_.wait_for(lock, kOpenFileRetryDelay / waiting_.size(), [this] { return stopping_; });
}

bool FileReleaser::truncate_gradually(int descriptor) {
  struct stat info{};
  // Do not truncate a file that still has a hard link, for example from a backup.
  if (::fstat(descriptor, &info) != 0 || info.st_nlink != 0) return true;
  if (!is_only_descriptor(descriptor)) return errno != EAGAIN;
  for (std::int64_t left = info.st_size; left > kTruncateStepBytes;) {
    left -= kTruncateStepBytes;
    const TimePoint began = clock_.now();
    // Without the sync, the next sync of the log would pay for all steps since the previous one.
    const bool needs_sync = !clients_are_idle();
    if (::ftruncate(descriptor, left) != 0 || (needs_sync && ::fdatasync(descriptor) != 0)) break;
    if (!pause(began)) break;
  }
  return true;
}

void FileReleaser::set_budget(DiskBudget* budget) {
  const std::lock_guard lock(mutex_);
  budget_ = budget;
}

bool FileReleaser::clients_are_idle() {
  const std::lock_guard lock(mutex_);
  return budget_ == nullptr || budget_->clients_are_idle(clock_.now());
}

bool FileReleaser::pause(TimePoint began) {
  std::unique_lock lock(mutex_);
  const TimePoint now = clock_.now();
  Duration time = Duration::zero();
  if (budget_ != nullptr) {
    budget_->add_deferrable_step(began, now);
    time = budget_->clients_are_idle(now) ? kIdlePauseFactor * (now - began)
                                          : budget_->allowed_at(now) - now;
  }
  const auto halvings = waiting_.size() / kFilesPerHalving;
  return !work_.wait_for(lock, time / (std::int64_t{1} << halvings), [this] { return stopping_; });
}

}  // namespace segue::storage
