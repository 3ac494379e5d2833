#include "storage/segment/queue_stat.h"

#include <fmt/core.h>

#include <span>
#include <string_view>

namespace segue::storage {

Status write_queue_stat(FileSystem& files, const std::string& directory, std::uint64_t total,
                        std::uint64_t valid) {
  const std::string text = fmt::format("{}\t{}\n", total, valid);
  auto file = files.open(directory + "/queue_stat", OpenMode::kReadWrite);
  if (!file.is_ok()) return file.status();
  SEGUE_RETURN_IF_ERROR(write_bytes(**file, 0, text));
  return (*file)->truncate(text.size());
}

}  // namespace segue::storage
