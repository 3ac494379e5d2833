#include "storage/segment/segment_files.h"

#include "storage/io/file_system.h"

namespace segue::storage {

std::string QueueFiles::data_path(SegmentName segment) const {
  return directory + "/" + segment_file_name(segment, ".data");
}
std::string QueueFiles::index_path(SegmentName segment) const {
  return directory + "/" + segment_file_name(segment, ".index");
}

Status SegmentFiles::open_data(const std::string& path, bool direct, OpenSegment& files) {
  if (direct && direct_) {
    auto file = context_.files.open(path, OpenMode::kReadWriteDirect);
    if (file.is_ok()) {
      files.data = std::move(*file);
      files.direct = true;
      return {};
    }
    if (file.status().code() != Code::kNotImplemented) return file.status();
    direct_ = false;
    context_.log.info("segment_direct_io_unavailable", {{"reason", file.status()}});
  }
  SEGUE_ASSIGN_OR_RETURN(file, context_.files.open(path, OpenMode::kReadWrite));
  files.data = std::move(file);
  files.direct = false;
  return {};
}

Status SegmentFiles::make_directory(QueueFiles& queue) {
  if (queue.created) return {};
  SEGUE_RETURN_IF_ERROR(context_.files.make_directories(queue.directory));
  queue.created = true;
  // The parent directories may be new too, so all of them need a sync.
  for (std::string path = queue.directory; path.size() > context_.root.size();) {
    path = parent_of(path);
    unsynced_directories_.insert(path);
  }
  return {};
}

Result<OpenSegment*> SegmentFiles::create(QueueFiles& queue, SegmentName segment, Access access) {
  SEGUE_RETURN_IF_ERROR(make_directory(queue));
  unsynced_directories_.insert(queue.directory);
  auto files = open_or_create(queue, segment, access);
  if (!files.is_ok()) return files;
  // The files may be left over from a failed write, so empty them.
  SEGUE_RETURN_IF_ERROR((*files)->data->truncate(0));
  SEGUE_RETURN_IF_ERROR((*files)->index->truncate(0));
  (*files)->tail.clear();
  (*files)->tail_end = 0;
  return files;
}

Result<OpenSegment*> SegmentFiles::open(QueueFiles& queue, SegmentName segment, Access access) {
  if (!open_.contains({queue.id, segment}) && !context_.files.exists(queue.data_path(segment))) {
    return Status(Code::kNotFound, queue.data_path(segment) + ": there is no such segment");
  }
  return open_or_create(queue, segment, access);
}

Result<OpenSegment*> SegmentFiles::open_or_create(QueueFiles& queue, SegmentName segment,
                                                  Access access) {
  const Key key{queue.id, segment};
  if (const auto found = open_.find(key); found != open_.end()) {
    recent_.splice(recent_.begin(), recent_, found->second.lru_position);
    OpenSegment& files = found->second.files;
    if (access == Access::kLarge && direct_ && !files.direct) {
      SEGUE_RETURN_IF_ERROR(open_data(queue.data_path(segment), true, files));
    }
    return &files;
  }
  while (open_.size() >= max_open_) close_oldest();
  OpenSegment files;
  SEGUE_RETURN_IF_ERROR(open_data(queue.data_path(segment), access != Access::kSmall, files));
  SEGUE_ASSIGN_OR_RETURN(index,
                         context_.files.open(queue.index_path(segment), OpenMode::kReadWrite));
  files.index = std::move(index);
  recent_.push_front(key);
  Slot& slot = open_[key];
  slot.files = std::move(files);
  slot.lru_position = recent_.begin();
  if (const auto unsynced = closed_unsynced_.find(key); unsynced != closed_unsynced_.end()) {
    slot.files.data_unsynced = unsynced->second.data;
    slot.files.index_unsynced = unsynced->second.index;
    closed_unsynced_.erase(unsynced);
  }
  return &slot.files;
}

void SegmentFiles::close_oldest() {
  const Key key = recent_.back();
  const OpenSegment& files = open_[key].files;
  // Remember files that are closed with unsynced writes, so that sync() can reopen them. The kernel
  // may forget a writeback error while a file is closed; checksums then detect the damage.
  if (files.data_unsynced || files.index_unsynced) {
    closed_unsynced_[key] = {files.data_unsynced, files.index_unsynced};
  }
  close(key);
}

Status SegmentFiles::sync_file(File& file, bool& unsynced) {
  if (!unsynced) return {};
  SEGUE_RETURN_IF_ERROR(context_.check_sync(file.sync()));
  unsynced = false;
  return {};
}

Status SegmentFiles::sync(QueueFiles& queue, SegmentName segment) {
  const Key key{queue.id, segment};
  if (!open_.contains(key) && !closed_unsynced_.contains(key)) return {};
  SEGUE_ASSIGN_OR_RETURN(opened, open(queue, segment));
  SEGUE_RETURN_IF_ERROR(sync_file(*opened->data, opened->data_unsynced));
  return sync_file(*opened->index, opened->index_unsynced);
}

Status SegmentFiles::sync_everything() {
  SEGUE_RETURN_IF_ERROR(context_.check_sync(context_.files.sync_all(context_.root)));
  for (auto& [key, slot] : open_) slot.files.data_unsynced = slot.files.index_unsynced = false;
  closed_unsynced_.clear();
  unsynced_directories_.clear();
  return {};
}

Status SegmentFiles::sync_names() {
  while (!unsynced_directories_.empty()) {
    const std::string path = *unsynced_directories_.begin();
    // The queue may have been deleted in the meantime.
    if (context_.files.exists(path)) {
      SEGUE_RETURN_IF_ERROR(context_.check_sync(context_.files.sync_directory(path)));
    }
    unsynced_directories_.erase(path);
  }
  return {};
}

void SegmentFiles::close(const Key& key) {
  const auto found = open_.find(key);
  if (found == open_.end()) return;
  recent_.erase(found->second.lru_position);
  open_.erase(found);
}

bool SegmentFiles::remove_file(const std::string& path) {
  const Status status = context_.files.remove(path);
  if (!status.is_ok()) {
    context_.log.warn("segment_file_not_removed", {{"path", path}, {"reason", status}});
  }
  return status.is_ok();
}

void SegmentFiles::remove(QueueFiles& queue, std::span<const SegmentName> segments) {
  // Durably delete the data files before the indexes. After a crash, a leftover index is harmless.
  // A leftover data file without its index could bring settled messages back.
  std::vector<SegmentName> removed;
  for (const SegmentName& segment : segments) {
    close({queue.id, segment});
    closed_unsynced_.erase({queue.id, segment});
    if (remove_file(queue.data_path(segment))) removed.push_back(segment);
  }
  if (const Status status = context_.files.sync_directory(queue.directory); !status.is_ok()) {
    context_.log.warn("segment_files_not_removed", {{"path", queue.directory}, {"reason", status}});
    return;
  }
  for (const SegmentName& segment : removed) remove_file(queue.index_path(segment));
}

void SegmentFiles::remove_queue(QueueFiles& queue) {
  const auto names = context_.files.list(queue.directory);
  queue.created = false;
  if (!names.is_ok()) return;
  std::vector<SegmentName> segments;
  for (const std::string& name : *names) {
    if (const auto segment = segment_of_file_name(name, ".data")) segments.push_back(*segment);
  }
  if (!segments.empty()) remove(queue, segments);
  for (const std::string& name : *names) {
    if (!segment_of_file_name(name, ".data")) remove_file(queue.directory + "/" + name);
  }
  if (const Status status = context_.files.remove_directory(queue.directory); !status.is_ok()) {
    context_.log.warn("queue_directory_not_removed",
                      {{"path", queue.directory}, {"reason", status}});
  }
}

void SegmentFiles::move_to_trash(QueueFiles& queue) {
  const std::string trash = context_.root + "/" + kTrashName;
  const auto entry = [&] { return trash + "/" + std::to_string(next_trash_name_); };
  while (context_.files.exists(entry())) ++next_trash_name_;
  if (!context_.files.make_directories(trash) || !context_.files.rename(queue.directory, entry()))
    return remove_queue(queue);  // the disk may be full
  has_trash_ = true;
  const Key first{queue.id, {}};
  const Key end{QueueId{queue.id.value + 1}, {}};
  while (open_.lower_bound(first) != open_.lower_bound(end)) close(open_.lower_bound(first)->first);
  closed_unsynced_.erase(closed_unsynced_.lower_bound(first), closed_unsynced_.lower_bound(end));
}

bool SegmentFiles::needs_space_of_trash() {
  constexpr std::uint64_t kAmpleBytes = 256 << 20;
  if (!has_trash_) return false;
  const Result<std::uint64_t> free = context_.files.free_bytes(context_.root);
  return free.is_ok() && *free < kAmpleBytes;
}

Result<Step> SegmentFiles::empty_some_trash() {
  constexpr int kDirectoriesPerCall = 16;
  const std::string trash = context_.root + "/" + kTrashName;
  if (synced_trash_.empty()) {
    SEGUE_ASSIGN_OR_RETURN(names, list_if_exists(context_.files, trash));
    has_trash_ = !names.empty();
    if (!has_trash_) return Step::kDone;
    // Without the sync, a crash could put a directory back without its indexes. See remove().
    SEGUE_RETURN_IF_ERROR(sync_everything());
    synced_trash_ = std::move(names);
  }
  for (int i = 0; i < kDirectoriesPerCall && !synced_trash_.empty(); ++i) {
    const std::string entry = trash + "/" + synced_trash_.back();
    synced_trash_.pop_back();
    SEGUE_RETURN_IF_ERROR(remove_tree(context_.files, entry));
  }
  return Step::kRetryLater;
}

}  // namespace segue::storage
