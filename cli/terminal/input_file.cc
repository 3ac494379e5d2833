#include "cli/terminal/input_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <utility>

namespace segue::cli {

namespace {

constexpr std::size_t kBlockBytes = std::size_t{256} << 10;

}  // namespace

InputFile::InputFile(Console& console, int fd, bool owned, std::string name)
    : console_(&console), fd_(fd), owned_(owned), name_(std::move(name)) {
  struct stat status{};
  if (::fstat(fd, &status) == 0 && S_ISREG(status.st_mode)) {
    // An earlier command may have read a part of standard input.
    const off_t rest = status.st_size - ::lseek(fd, 0, SEEK_CUR);
    if (rest > 0) total_bytes_ = static_cast<std::size_t>(rest);
  }
}

InputFile::InputFile(InputFile&& other) noexcept
    : console_(other.console_),
      fd_(std::exchange(other.fd_, -1)),
      owned_(other.owned_),
      name_(std::move(other.name_)),
      bytes_read_(other.bytes_read_),
      total_bytes_(other.total_bytes_) {}

InputFile::~InputFile() {
  if (owned_ && fd_ >= 0) ::close(fd_);
}

Result<InputFile> InputFile::open(Console& console, const std::string& path,
                                  const std::string& content) {
  if (path.empty() || path == "-") {
    if (::isatty(console.input()) == 1) {
      console.note(fmt::format("segue: reading {} from the terminal until Ctrl-D", content));
    }
    return InputFile(console, console.input(), false, "the input");
  }
  // Without O_NONBLOCK, opening a FIFO blocks until it has a writer. Wait in read() instead, where
  // Ctrl-C can interrupt the wait.
  const int fd = ::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  if (fd < 0)
    return Status(Code::kIoError, fmt::format("cannot read {}: {}", path, std::strerror(errno)));
  return InputFile(console, fd, true, path);
}

Status InputFile::read(std::string& block) {
  block.clear();
  ssize_t size = 0;
  do {
    // Only pipes and terminals block here. A regular file is always readable.
    if (!console_->wait_readable(fd_, -1)) {
      block.clear();
      return Status::ok();
    }
    block.resize(kBlockBytes);
    size = ::read(fd_, block.data(), block.size());
  } while (size < 0 && (errno == EINTR || errno == EAGAIN));
  if (size < 0) {
    block.clear();
    return Status(Code::kIoError, fmt::format("cannot read {}: {}", name_, std::strerror(errno)));
  }
  block.resize(static_cast<std::size_t>(size));
  bytes_read_ += block.size();
  return Status::ok();
}

}  // namespace segue::cli
