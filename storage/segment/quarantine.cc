#include "storage/segment/quarantine.h"

#include <fmt/format.h>

#include <span>
#include <string_view>

namespace segue::storage {

Quarantine::Quarantine(SegmentContext& context, std::uint64_t max_bytes)
    : context_(context), path_(context.root + "/quarantine"), max_bytes_(max_bytes) {}

std::string Quarantine::relative_path(const std::string& path) const {
  return relative_to(context_.root, path);
}

Status Quarantine::load() {
  auto scan = scan_quarantine(context_.files, path_, [this](const QuarantineRecord& record) {
    known_[{record.queue, record.sequence}] = true;
  });
  if (!scan.is_ok()) return scan.status();
  count_ = scan->records;
  if (scan->records > 0) {
    context_.log.warn("quarantine_not_empty",
                      {{"path", path_}, {"messages", scan->records}, {"bytes", scan->file_bytes}});
  }
  if (scan->lost_bytes > 0) {
    context_.log.warn("quarantine_damaged", {{"path", path_},
                                             {"offset", scan->lost_at},
                                             {"bytes", scan->lost_bytes},
                                             {"reason", "a record is incomplete or damaged"}});
  }
  return {};
}

std::vector<Sequence> Quarantine::set_aside(const std::vector<QuarantineRecord>& damaged) {
  if (damaged.empty()) return {};
  const QuarantineRecord& oldest = damaged.front();
  context_.report_damage(
      {oldest.shard, oldest.queue, oldest.sequence, damaged.back().sequence,
       fmt::format("{}: the message at offset {} is corrupt", oldest.file, oldest.offset)});
  std::vector<const QuarantineRecord*> fresh;
  std::vector<Sequence> unsaved;
  for (const QuarantineRecord& record : damaged) {
    const auto known = known_.find({record.queue, record.sequence});
    if (known == known_.end() || !known->second) fresh.push_back(&record);
  }
  if (fresh.empty()) return unsaved;
  std::uint64_t size = 0;
  if (context_.files.exists(path_)) {
    const auto bytes = size_of(context_.files, path_);
    size = bytes.is_ok() ? *bytes : max_bytes_;
  }
  std::string bytes;
  std::vector<const QuarantineRecord*> taken;
  Status full;
  for (const QuarantineRecord* const record : fresh) {
    if (size + bytes.size() + record->record_bytes() <= max_bytes_) {
      record->append_to(bytes);
      taken.push_back(record);
    } else if (full.is_ok()) {
      full = Status(Code::kNoSpace, fmt::format("{} is full: {} of {} bytes used", path_,
                                                size + bytes.size(), max_bytes_));
    }
  }
  const Status written = taken.empty() ? Status() : append(bytes);
  std::size_t next = 0;
  for (const QuarantineRecord* const record : fresh) {
    const bool was_taken = next < taken.size() && taken[next] == record;
    if (was_taken) ++next;
    const bool in_file = was_taken && written.is_ok();
    const auto [known, first] = known_.try_emplace({record->queue, record->sequence}, in_file);
    known->second = in_file;
    if (first) ++found_;
    if (in_file) ++count_;
    if (!in_file) unsaved.push_back(record->sequence);
    if (first) log_damage(*record, in_file, written.is_ok() ? full : written);
  }
  if (!full.is_ok() && !logged_full_) {
    logged_full_ = true;
    context_.log.error("quarantine_full",
                       {{"path", path_},
                        {"bytes", size},
                        {"max_bytes", max_bytes_},
                        {"effect",
                         "further damaged messages stay in their segments; they are skipped on "
                         "delivery and reported again after a restart"},
                        {"advice",
                         "the disk is probably failing; replace it. To quarantine more messages, "
                         "move this file away and restart the node"}});
  }
  return unsaved;
}

Status Quarantine::append(const std::string& bytes) {
  SEGUE_ASSIGN_OR_RETURN(file, context_.files.open(path_, OpenMode::kReadWrite));
  SEGUE_ASSIGN_OR_RETURN(size, file->size());
  SEGUE_RETURN_IF_ERROR(write_bytes(*file, size, bytes));
  Status synced = file->sync();
  if (synced.is_ok() && size == 0) synced = context_.files.sync_directory(context_.root);
  // A failed sync is fatal, because there is no way to tell which writes reached the disk.
  return context_.check_sync(synced);
}

void Quarantine::log_damage(const QuarantineRecord& record, bool set_aside,
                            const Status& reason) const {
  context_.log.error("message_corrupt", {{"queue", record.queue_name},
                                         {"queue_id", record.queue},
                                         {"sequence", record.sequence},
                                         {"path", context_.root + "/" + record.file},
                                         {"offset", record.offset},
                                         {"bytes", record.bytes.size()},
                                         {"set_aside", set_aside ? path_ : reason.to_string()}});
}

}  // namespace segue::storage
