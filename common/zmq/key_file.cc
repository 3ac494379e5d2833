#include "common/zmq/key_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <sstream>
#include <string_view>
#include <system_error>
#include <utility>

#include "common/process/text_file.h"
#include "common/zmq/curve_keys.h"

namespace segue {
namespace {

constexpr std::size_t kMaxKeyFileBytes = 1 << 20;

Status wrong_key_file(const std::string& where, std::string_view problem) {
  return {
      Code::kInvalidConfig,
      fmt::format(
          "{}: {}; `segue keygen FILE` writes a secret key to FILE and its public key to FILE.pub",
          where, problem)};
}

Result<std::vector<std::string>> read_labelled_keys(const std::string& path,
                                                    std::string_view kind) {
  const Result<std::string> text = read_text_file(path, kMaxKeyFileBytes);
  if (!text) {
    return Status(text.status().code(),
                  fmt::format("cannot read the key file '{}': {}", path, text.status().message()));
  }
  std::vector<std::string> keys;
  std::istringstream lines(*text);
  std::string line;
  for (int number = 1; std::getline(lines, line); ++number) {
    std::string label;
    std::string key;
    std::string surplus;
    std::istringstream(line) >> label >> key >> surplus;
    if (label.empty() || label.starts_with('#')) continue;
    if (label != kind || !is_curve_key(key) || !surplus.empty()) {
      return wrong_key_file(fmt::format("{}:{}", path, number),
                            fmt::format("expected a {} key", kind));
    }
    keys.push_back(std::move(key));
  }
  if (keys.empty()) return wrong_key_file(path, fmt::format("found no {} key", kind));
  return keys;
}

Status write_key_file(const std::string& path, const std::string& line, mode_t mode) {
  const int fd = ::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
  Status status;
  if (fd < 0 || ::dprintf(fd, "%s\n", line.c_str()) < 0 || ::fsync(fd) != 0) {
    status = Status(Code::kIoError, fmt::format("cannot create the key file '{}': {}", path,
                                                std::generic_category().message(errno)));
  }
  if (fd < 0) return status;
  ::close(fd);
  if (!status) ::unlink(path.c_str());
  return status;
}

}  // namespace

Result<std::string> read_secret_key(const std::string& path) {
  SEGUE_ASSIGN_OR_RETURN(keys, read_labelled_keys(path, "secret"));
  if (keys.size() > 1) return wrong_key_file(path, "found more than one secret key");
  return keys.front();
}

Result<std::vector<std::string>> read_public_keys(const std::string& path) {
  return read_labelled_keys(path, "public");
}

Status create_key_files(const std::string& path) {
  const std::string secret = generate_secret_key();
  SEGUE_RETURN_IF_ERROR(write_key_file(path, "secret " + secret, 0600));
  Status written = write_key_file(path + ".pub", "public " + public_key_of(secret), 0644);
  if (!written) ::unlink(path.c_str());
  return written;
}

}  // namespace segue
