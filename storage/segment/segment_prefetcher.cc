#include "storage/segment/segment_prefetcher.h"

#include <utility>

namespace segue::storage {

SegmentPrefetcher::~SegmentPrefetcher() {
  if (!thread_.joinable()) return;
  {
    std::unique_lock lock(mutex_);
    wait_until_idle(lock);
    state_ = State::kStopping;
  }
  changed_.notify_all();
  thread_.join();
}

void SegmentPrefetcher::begin(const Segment& segment, std::shared_ptr<File> file,
                              std::uint64_t offset, std::size_t size) {
  {
    std::unique_lock lock(mutex_);
    wait_until_idle(lock);
    segment_ = segment;
    offset_ = offset;
    end_ = offset + size;
    file_ = std::move(file);
    bytes_.clear();
    bytes_.resize(size);
    state_ = State::kReading;
  }
  if (!thread_.joinable()) thread_ = std::thread([this] { run(); });
  changed_.notify_all();
}

std::uint64_t SegmentPrefetcher::end_of(const Segment& segment, std::uint64_t offset) const {
  return segment_ == segment && offset_ <= offset && offset < end_ ? end_ : 0;
}

std::optional<std::uint64_t> SegmentPrefetcher::take(SegmentBuffer& to) {
  std::unique_lock lock(mutex_);
  wait_until_idle(lock);
  end_ = 0;
  if (failed_) return std::nullopt;
  std::swap(bytes_, to);
  return offset_;
}

void SegmentPrefetcher::wait_until_idle(std::unique_lock<std::mutex>& lock) {
  changed_.wait(lock, [this] { return state_ != State::kReading; });
}

void SegmentPrefetcher::run() {
  std::unique_lock lock(mutex_);
  for (;;) {
    changed_.wait(lock, [this] { return state_ != State::kIdle; });
    if (state_ == State::kStopping) return;
    lock.unlock();
    const Result<std::size_t> read = file_->read(offset_, bytes_.data(), bytes_.size());
    failed_ = !read.is_ok();
    if (read.is_ok()) bytes_.resize(*read);
    file_.reset();
    lock.lock();
    state_ = State::kIdle;
    changed_.notify_all();
  }
}

}  // namespace segue::storage
