#include "tests/bench/pauses/stop_the_world_queue.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstdio>
#include <cstring>
#include <vector>

namespace segue::bench {
namespace {

constexpr std::uint64_t kBatchMessages = 512;  // max messages per file read or write
constexpr std::size_t kHeaderBytes = 32;

Status io_error(const std::string& what) {
  return Status(Code::kIoError, what + ": " + std::strerror(errno));
}

Result<int> open_new(const std::string& path) {
  const int file = ::open(path.c_str(), O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
  if (file < 0) return io_error("cannot create " + path);
  return file;
}

Status write_all(int file, const std::vector<char>& bytes) {
  for (std::size_t at = 0; at < bytes.size();) {
    const ssize_t written = ::write(file, bytes.data() + at, bytes.size() - at);
    if (written <= 0) return io_error("a write failed");
    at += static_cast<std::size_t>(written);
  }
  return Status::ok();
}

Status sync(int file) {
  return ::fdatasync(file) == 0 ? Status::ok() : io_error("a sync failed");
}

}  // namespace

StopTheWorldQueue::StopTheWorldQueue(const std::string& directory, std::size_t record_bytes)
    : path_(directory + "/queue.data"), record_bytes_(record_bytes) {}

StopTheWorldQueue::~StopTheWorldQueue() {
  if (file_ < 0) return;
  ::close(file_);
  ::unlink(path_.c_str());
}

Result<std::unique_ptr<StopTheWorldQueue>> StopTheWorldQueue::create(const std::string& directory,
                                                                     std::uint64_t messages,
                                                                     std::size_t body_bytes) {
  std::unique_ptr<StopTheWorldQueue> queue(
      new StopTheWorldQueue(directory, kHeaderBytes + body_bytes));
  const auto file = open_new(queue->path_);
  if (!file) return file.status();
  queue->file_ = *file;
  for (std::uint64_t left = messages; left > 0;) {
    const std::uint64_t count = std::min(left, kBatchMessages);
    SEGUE_RETURN_IF_ERROR(queue->add(count));
    left -= count;
  }
  SEGUE_RETURN_IF_ERROR(sync(queue->file_));
  return queue;
}

Status StopTheWorldQueue::add(std::uint64_t messages) {
  SEGUE_RETURN_IF_ERROR(write_all(file_, std::vector<char>(messages * record_bytes_, 'b')));
  messages_ += messages;
  return Status::ok();
}

Status StopTheWorldQueue::publish(std::uint64_t messages) {
  const std::lock_guard hold(mutex_);
  SEGUE_RETURN_IF_ERROR(add(messages));
  return sync(file_);
}

Result<double> StopTheWorldQueue::collect(bool (*acknowledged)(std::uint64_t number)) {
  const std::lock_guard hold(mutex_);
  const auto began = std::chrono::steady_clock::now();
  const std::string copy_path = path_ + ".copy";
  const auto copy = open_new(copy_path);
  if (!copy) return copy.status();
  const auto copied = copy_valid(*copy, acknowledged);
  const Status synced = copied ? sync(*copy) : copied.status();
  if (!synced || std::rename(copy_path.c_str(), path_.c_str()) != 0) {
    ::close(*copy);
    return synced ? io_error("cannot rename " + copy_path) : synced;
  }
  ::close(file_);
  file_ = *copy;
  messages_ = *copied;
  return std::chrono::duration<double, std::micro>(std::chrono::steady_clock::now() - began)
      .count();
}

Result<std::uint64_t> StopTheWorldQueue::copy_valid(
    int to, bool (*acknowledged)(std::uint64_t number)) const {
  std::vector<char> read(kBatchMessages * record_bytes_);
  std::vector<char> valid;
  std::uint64_t copied = 0;
  for (std::uint64_t number = 1; number <= messages_;) {
    const std::uint64_t count = std::min(messages_ - number + 1, kBatchMessages);
    const std::size_t bytes = count * record_bytes_;
    const auto offset = static_cast<off_t>((number - 1) * record_bytes_);
    if (::pread(file_, read.data(), bytes, offset) != static_cast<ssize_t>(bytes)) {
      return io_error("a read failed");
    }
    valid.clear();
    for (std::size_t at = 0; at < bytes; at += record_bytes_, ++number) {
      if (acknowledged(number)) continue;
      const char* const record = read.data() + at;
      valid.insert(valid.end(), record, record + record_bytes_);
    }
    SEGUE_RETURN_IF_ERROR(write_all(to, valid));
    copied += valid.size() / record_bytes_;
  }
  return copied;
}

}  // namespace segue::bench
