#include "common/config/startup_record.h"

#include <fmt/format.h>
#include <sys/mman.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <functional>

#include "common/process/regular_file.h"

namespace segue {
namespace {

// The file has the record's fields, each followed by a null byte. Another format needs another
// name.
constexpr const char* kStartupRecordName = "segue-startup-1";

}  // namespace

void StartupRecord::publish(const ServerArguments& arguments, const ClusterConfig& config) {
  const Result<std::string> text = read_regular_file(arguments.config, kMaxConfigBytes);
  if (!text) return;
  std::error_code ignored;
  const std::string content = arguments.id + '\0' +
                              std::filesystem::absolute(arguments.config, ignored).string() + '\0' +
                              definitions_digest(config) + '\0' + *text + '\0';
  // The descriptor stays open until the process ends.
  const int file = ::memfd_create(kStartupRecordName, MFD_CLOEXEC);
  if (file >= 0 && ::write(file, content.data(), content.size()) != std::ssize(content))
    ::close(file);
}

std::optional<StartupRecord> StartupRecord::read(const std::string& pid) {
  const std::string wanted = fmt::format("/memfd:{} (deleted)", kStartupRecordName);
  std::error_code error;
  for (std::filesystem::directory_iterator entry("/proc/" + pid + "/fd", error), end; entry != end;
       entry.increment(error)) {
    if (std::filesystem::read_symlink(entry->path(), error) != wanted) continue;
    std::ifstream file(entry->path());
    StartupRecord record;
    for (std::string* field : {&record.id, &record.path, &record.definitions, &record.text})
      std::getline(file, *field, '\0');
    if (file.good()) return record;
  }
  return std::nullopt;
}

std::string definitions_digest(const ClusterConfig& config) {
  std::size_t digest = 0;
  for (const std::string& path : config.definitions) {
    std::ifstream file(path);
    for (std::string piece(4096, '\0'); file.read(piece.data(), std::ssize(piece)).gcount() > 0;)
      digest = digest * 31 + std::hash<std::string>()(piece);
  }
  return std::to_string(digest);
}

}  // namespace segue
