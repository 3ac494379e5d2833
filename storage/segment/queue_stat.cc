#include "storage/segment/queue_stat.h"

#include <fmt/core.h>

#include <span>
#include <string_view>

namespace segue::storage {

Status write_queue_stat(FileSystem& files, const std::string& directory, std::uint64_t total,
                        std::uint64_t valid) {
  const std::string text = fmt::format("{}\t{}\n", total, valid);
  SEGUE_ASSIGN_OR_RETURN(file, files.open(directory + "/queue_stat", OpenMode::kReadWrite));
  SEGUE_RETURN_IF_ERROR(write_bytes(*file, 0, text));
  return file->truncate(text.size());
}

}  // namespace segue::storage
