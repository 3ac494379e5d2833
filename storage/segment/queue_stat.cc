#include "storage/segment/queue_stat.h"

#include <fmt/format.h>

#include <span>
#include <string_view>

namespace segue::storage {

namespace {

Status overwrite_unsynced(FileSystem& files, const std::string& path, std::string_view text) {
  SEGUE_ASSIGN_OR_RETURN(file, files.open(path, OpenMode::kReadWrite));
  SEGUE_RETURN_IF_ERROR(write_bytes(*file, 0, text));
  return file->truncate(text.size());
}

}  // namespace

void write_queue_stat(SegmentContext& context, const std::string& directory, std::uint64_t total,
                      std::uint64_t valid) {
  const Status status = overwrite_unsynced(context.files, directory + "/queue_stat",
                                           fmt::format("{}\t{}\n", total, valid));
  if (!status.is_ok()) context.log.debug("queue_stat_not_written", {{"reason", status}});
}

}  // namespace segue::storage
