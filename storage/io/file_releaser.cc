#include "storage/io/file_releaser.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <utility>

namespace segue::storage {

namespace {

constexpr std::int64_t kTruncateStepBytes = 2 << 20;
/// With more files than this queued, the steps follow each other without a pause.
constexpr std::size_t kMaxThrottledFiles = 8;

/// Returns true if nobody else has the file open. The file is already unlinked, so nobody can open
/// it later either, except through /proc/PID/fd.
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

void FileReleaser::drain() {
  std::unique_lock lock(mutex_);
  ++drains_;
  work_.notify_one();
  idle_.wait(lock, [this] { return waiting_.empty() && !closing_; });
  --drains_;
}

void FileReleaser::run() {
  std::unique_lock lock(mutex_);
  for (;;) {
    work_.wait(lock, [this] { return stopping_ || !waiting_.empty(); });
    if (waiting_.empty()) return;
    {
      const FileDescriptor closing = std::move(waiting_.front());
      waiting_.pop_front();
      closing_ = true;
      lock.unlock();
      truncate_gradually(closing.get());
    }
    lock.lock();
    closing_ = false;
    if (waiting_.empty()) idle_.notify_all();
  }
}

void FileReleaser::truncate_gradually(int descriptor) {
  struct stat info {};
  // Do not truncate a file that still has a hard link, for example from a backup.
  if (::fstat(descriptor, &info) != 0 || info.st_nlink != 0) return;
  if (!is_only_descriptor(descriptor)) return;
  for (std::int64_t left = info.st_size; left > kTruncateStepBytes;) {
    left -= kTruncateStepBytes;
    const TimePoint began = clock_.now();
    if (::ftruncate(descriptor, left) != 0) return;
    if (!pause(began)) return;
  }
}

void FileReleaser::set_budget(DiskBudget* budget) {
  const std::lock_guard lock(mutex_);
  budget_ = budget;
}

bool FileReleaser::pause(TimePoint began) {
  std::unique_lock lock(mutex_);
  const TimePoint now = clock_.now();
  if (budget_ != nullptr) budget_->add_deferrable_step(began, now);
  const Duration time = budget_ != nullptr ? budget_->allowed_at() - now : Duration::zero();
  const auto is_awaited = [this] { return stopping_ || drains_ > 0; };
  work_.wait_for(lock, time, [&] { return is_awaited() || waiting_.size() > kMaxThrottledFiles; });
  return !is_awaited();
}

}  // namespace segue::storage
