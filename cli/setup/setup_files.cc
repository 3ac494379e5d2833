#include "cli/setup/setup_files.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>

#include "common/process/text_file.h"

namespace segue::cli {

Result<std::string> read_setup_file(const std::string& path) {
  Result<std::string> content = read_text_file(path, kMaxSetupFileBytes);
  if (content) return content;
  return Status(Code::kIoError,
                fmt::format("cannot read {}: {}", path, content.status().message()));
}

bool may_exist(const std::string& path) {
  return ::access(path.c_str(), F_OK) == 0 || errno != ENOENT;
}

Status replace_file(const std::string& path, std::string_view content, mode_t mode,
                    std::optional<gid_t> group) {
  std::string temporary = path + ".XXXXXX";
  const int file = ::mkostemp(temporary.data(), O_CLOEXEC);
  const int directory = ::open(std::filesystem::absolute(path).parent_path().c_str(), O_RDONLY);
  errno = file < 0 ? errno : ENOSPC;  // a short write sets no errno
  const bool replaced = file >= 0 &&
                        ::write(file, content.data(), content.size()) == std::ssize(content) &&
                        (!group || ::fchown(file, ::geteuid(), *group) == 0) &&
                        ::fchmod(file, mode) == 0 && ::fsync(file) == 0 &&
                        ::rename(temporary.c_str(), path.c_str()) == 0 && ::fsync(directory) == 0;
  const int error = errno;
  ::close(file);
  ::close(directory);
  if (replaced) return {};
  if (file >= 0) ::unlink(temporary.c_str());
  return {Code::kIoError, fmt::format("cannot write {}: {}", path, std::strerror(error))};
}

}  // namespace segue::cli
