#include "storage/copy/file_held_log.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "common/base/check.h"
#include "storage/wal/wal_format.h"
#include "storage/wal/wal_scan.h"

namespace segue::storage {

namespace {

// The background thread deletes files before it prepares new ones, so a long list would stall
// writes.
constexpr int kHeldFilesPerRound = 4;

bool has_record_after(const WalFileUse& file, ShardId shard, LogIndex after) {
  const auto highest = file.highest.find(shard);
  return highest != file.highest.end() && highest->second > after;
}

}  // namespace

// ---- Holding

LogIndex FileHeldLog::hold(ShardId shard, LogIndex after) {
  const LogIndex stored = std::max(context_.table.stored_index(shard, after), lost(shard));
  holds_[shard] = stored;
  return context_.table.log_index(shard, stored);
}

void FileHeldLog::hold_for_export(ShardId shard, LogIndex after, std::uint64_t limit) {
  export_ = {{shard, context_.table.stored_index(shard, after)}, limit};
}

LogIndex FileHeldLog::lost(ShardId shard) const {
  const auto found = lost_.find(shard);
  return std::max(context_.table.file(shard).log_start,
                  found != lost_.end() ? found->second : LogIndex());
}

void FileHeldLog::lose(const WalFileUse& file, ShardId shard) {
  lost_[shard] = std::max(lost_[shard], file.highest.at(shard));
}

bool FileHeldLog::is_needed(const WalFileUse& file) const {
  const auto needs = [&](ShardId shard, LogIndex after) {
    return has_record_after(file, shard, std::max(after, lost(shard)));
  };
  return (export_ && needs(export_->after.shard, export_->after.up_to)) ||
         std::ranges::any_of(holds_, [&](const auto& one) { return needs(one.first, one.second); });
}

void FileHeldLog::restore(std::deque<WalFileUse> files) {
  files_ = std::move(files);
  for (const WalFileUse& file : files_) bytes_ += file.file_bytes;
}

bool FileHeldLog::offer(const WalFileUse& file) {
  if (!is_needed(file)) {
    for (const auto& [shard, index] : file.highest) lose(file, shard);
    return false;
  }
  files_.push_back(file);
  bytes_ += file.file_bytes;
  return true;
}

void FileHeldLog::poll() {
  if (files_.empty() || context_.wal->wants_files()) return;
  const std::uint64_t limit =
      context_.wal->usage().space_low ? 0 : std::max(limit_, export_ ? export_->limit : 0);
  for (int count = 0; count < kHeldFilesPerRound && !files_.empty(); ++count) {
    const WalFileUse& oldest = files_.front();
    if (bytes_ <= limit && is_needed(oldest)) return;
    for (const auto& [shard, index] : oldest.highest) lose(oldest, shard);
    context_.wal->release_held(oldest);
    bytes_ -= oldest.file_bytes;
    files_.pop_front();
  }
}

// ---- Reading

class FileHeldLog::Reader final : public HeldLogReader {
 public:
  explicit Reader(FileHeldLog& log) : log_(log), context_(log.context_) {}

  void read(std::vector<Committed> after, std::size_t max_bytes,
            std::function<void(Records)> done) override {
    SEGUE_CHECK(!done_);
    wanted_ = std::move(after);
    for (Committed& one : wanted_) one.up_to = context_.table.stored_index(one.shard, one.up_to);
    max_bytes_ = max_bytes;
    done_ = std::move(done);
    scan();
  }

 private:
  /// Says that a shard has no record after `after` in the file `file` before `offset`.
  struct Bookmark {
    LogIndex after;
    std::uint64_t file = 0;
    std::uint64_t offset = 0;
  };

  /// Returns RESOURCE_ERROR if a wanted record is no longer held.
  Status check_held() const {
    for (const auto& [shard, after] : wanted_) {
      if (after >= log_.lost(shard)) continue;
      return Status(
          Code::kResourceError,
          fmt::format("the copy of shard {} fell behind by more WAL than the node can keep",
                      shard.value));
    }
    return {};
  }

  /// Returns a scan that begins at the oldest wanted record, or null if there is none.
  std::shared_ptr<WalScan> plan() {
    const auto is_wanted = [this](const WalFileUse& file) {
      return std::ranges::any_of(wanted_, [&](const Committed& one) {
        return has_record_after(file, one.shard, one.up_to);
      });
    };
    const std::vector<WalFileUse> live = context_.wal->extent();
    const auto held = std::ranges::find_if(log_.files_, is_wanted);
    const auto used = std::ranges::find_if(live, is_wanted);
    if (held == log_.files_.end() && used == live.end()) return nullptr;
    auto next = std::make_shared<WalScan>();
    next->file = held != log_.files_.end() ? *held : *used;
    next->offset = next->file.used_bytes;
    for (const auto& [shard, after] : wanted_) {
      if (!has_record_after(next->file, shard, after)) continue;
      Bookmark& mark = bookmarks_[shard];
      if (mark.file != next->file.number || mark.after > after) {
        mark = {after, next->file.number, kWalBlock};
      }
      next->after[shard] = after;
      next->offset = std::min(next->offset, mark.offset);
    }
    return next;
  }

  void scan() {
    const std::shared_ptr<WalScan> next = check_held() ? plan() : nullptr;
    const auto work = [next, &context = context_, bytes = max_bytes_] {
      return next ? next->run(context.wal_files, context.wal->options(), bytes) : Status();
    };
    // Urgent, or a busy node's writes would outpace the reader. They still run between two scans.
    context_.executor.post_urgent(
        job_of(work, [this, next, alive = std::weak_ptr(alive_)](const Status& status) {
          if (!alive.expired()) on_scanned(next.get(), status);
        }));
  }

  void on_scanned(WalScan* scanned, const Status& status) {
    // A file that is no longer held may have been reused during the scan.
    if (const Status held = check_held(); !held) return finish(held);
    if (scanned == nullptr) return finish(std::vector<ReplayedRecord>());
    for (const auto& [shard, after] : scanned->after) {
      if (status) {
        Bookmark& mark = bookmarks_[shard];
        mark = {after, mark.file, std::max(mark.offset, scanned->offset)};
      } else if (scanned->incomplete.value_or(shard) == shard) {
        log_.lose(scanned->file, shard);
      }
    }
    if (!status) return finish(status);
    if (scanned->records.empty()) return scan();
    for (ReplayedRecord& record : scanned->records) {
      record.index = context_.table.log_index(record.shard, record.index);
    }
    finish(std::move(scanned->records));
  }

  void finish(Records records) { std::exchange(done_, nullptr)(std::move(records)); }

  FileHeldLog& log_;
  CopyContext& context_;
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>();
  std::map<ShardId, Bookmark> bookmarks_;
  // The pending call.
  std::vector<Committed> wanted_;
  std::size_t max_bytes_ = 0;
  std::function<void(Records)> done_;
};

std::unique_ptr<HeldLogReader> FileHeldLog::open_reader() {
  return std::make_unique<Reader>(*this);
}

}  // namespace segue::storage
