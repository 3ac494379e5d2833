#include "storage/repair/repair_context.h"

#include <algorithm>
#include <memory>
#include <span>
#include <string_view>
#include <utility>

namespace segue::storage {

namespace {

constexpr std::size_t kCopyBytes = 1u << 20;

}  // namespace

RepairLoss& RepairLoss::operator+=(const RepairLoss& other) {
  log_records += other.log_records;
  messages += other.messages;
  unaccounted += other.unaccounted;
  redelivered += other.redelivered;
  uncounted = uncounted || other.uncounted;
  return *this;
}

RepairContext::RepairContext(FileSystem& files, std::string root, std::string directory,
                             std::string folder, StepHandler on_step)
    : disk_(files),
      files_(files, [](const BadBlocks&) { return Status(); }),
      root_(std::move(root)),
      directory_(std::move(directory)),
      folder_(std::move(folder)),
      on_step_(std::move(on_step)),
      no_log_(null_log_sink(), clock_, Logger::Options{LogLevel::kOff, 0}),
      context_{files_, no_log_, directory_, 0,
               [this](const Status& status) { failure_ = status; }} {}

void RepairContext::report_step(const std::string& path, std::string what, std::string queue,
                                const RepairLoss& loss) {
  on_step_({true, relative_to(root_, path), std::move(queue), std::move(what), loss});
}

void RepairContext::report_unresolved(const std::string& path, std::string what,
                                      std::string queue) {
  on_step_({false, relative_to(root_, path), std::move(queue), std::move(what), {}});
}

Result<std::string> RepairContext::prepare_saved_path(const std::string& path) {
  const std::string saved_path = path_of(folder_) + "/" + relative_to(directory_, path);
  SEGUE_RETURN_IF_ERROR(files_.make_directories(parent_of(saved_path)));
  for (std::string ancestor = parent_of(saved_path); ancestor.size() > directory_.size();) {
    ancestor = parent_of(ancestor);
    SEGUE_RETURN_IF_ERROR(files_.sync_directory(ancestor));
  }
  return saved_path;
}

Status RepairContext::move_aside(const std::string& path) {
  if (!files_.exists(path)) return {};
  saved_files_ = true;
  SEGUE_ASSIGN_OR_RETURN(saved_path, prepare_saved_path(path));
  SEGUE_RETURN_IF_ERROR(files_.rename(path, saved_path));
  // Sync the destination directory first, so that a crash cannot lose the file from both
  // directories.
  SEGUE_RETURN_IF_ERROR(files_.sync_directory(parent_of(saved_path)));
  return files_.sync_directory(parent_of(path));
}

Status RepairContext::keep_copy(const std::string& path, std::uint64_t offset) {
  if (!files_.exists(path)) return {};
  saved_files_ = true;
  SEGUE_ASSIGN_OR_RETURN(saved_path, prepare_saved_path(path));
  SEGUE_ASSIGN_OR_RETURN(from, files_.open(path, OpenMode::kRead));
  SEGUE_ASSIGN_OR_RETURN(to, files_.open(saved_path, OpenMode::kReadWrite));
  SEGUE_RETURN_IF_ERROR(to->truncate(0));
  std::string chunk(kCopyBytes, '\0');
  for (std::uint64_t at = offset;;) {
    SEGUE_ASSIGN_OR_RETURN(read, from->read(at, chunk.data(), chunk.size()));
    if (read == 0) break;
    SEGUE_RETURN_IF_ERROR(write_bytes(*to, at - offset, {chunk.data(), read}));
    at += read;
  }
  SEGUE_RETURN_IF_ERROR(to->sync());
  return files_.sync_directory(parent_of(saved_path));
}

}  // namespace segue::storage
