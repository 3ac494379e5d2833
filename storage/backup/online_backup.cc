#include "storage/backup/online_backup.h"

#include <fmt/format.h>

#include <algorithm>
#include <string_view>
#include <utility>

#include "storage/catalog/catalog_db.h"
#include "storage/io/file_system.h"
#include "storage/io/posix_file_system.h"
#include "storage/wal/wal_format.h"

namespace segue::storage {

namespace {

/// Approximate number of bytes copied per step.
constexpr std::uint64_t kBackupStepBytes = 1u << 20;
/// While copying is rate-limited, each second's byte budget is split over this many background
/// jobs.
constexpr std::uint64_t kThrottledJobsPerSecond = 10;
/// Bytes charged against the rate limit for each file, in addition to its size.
constexpr std::uint64_t kFileCost = 16u << 10;
/// Extra space required in case the catalog grows before it is copied.
constexpr std::uint64_t kSlack = 1u << 20;

bool is_named_below(const std::string& path, const std::string& directory) {
  std::string inside = without_slash(directory);
  if (inside != "/") inside += '/';
  return path.starts_with(inside) && path.size() > inside.size() &&
         (path + "/").find("/../") == std::string::npos;
}

/// Returns true if `path` is inside `directory`, either as written or with symlinks resolved. A
/// symlink inside `directory` is accepted even if it points outside, because users who can write
/// there are trusted.
bool is_path_below(const std::string& path, const std::string& directory) {
  return is_named_below(path, directory) ||
         is_named_below(resolved_path(path), resolved_path(directory));
}

}  // namespace

Status OnlineBackup::begin(BackupOptions options) {
  if (state_.stage == BackupState::Stage::kRunning) {
    return Status(
        Code::kPreconditionFailed,
        fmt::format("a backup to {} is already running; wait for it or cancel it", state_.target));
  }
  options.target = without_slash(options.target);
  if (!options.target.starts_with('/')) {
    return Status(
        Code::kPreconditionFailed,
        fmt::format("'{}' is not an absolute path; specify a full path on the node's machine",
                    options.target));
  }
  if (const std::string& allowed = options.allowed_below;
      !allowed.empty() && !is_path_below(options.target, allowed)) {
    return Status(
        Code::kPreconditionFailed,
        fmt::format(
            "{}: is outside {}, the only directory allowed for backups (storage.backup_directory)",
            options.target, allowed));
  }
  if (options.target == parts_.root || is_path_below(options.target, parts_.root)) {
    return Status(Code::kPreconditionFailed,
                  options.target + ": is in the node's data directory; choose another directory");
  }
  state_ = {};
  state_.stage = BackupState::Stage::kRunning;
  state_.target = options.target;
  parts_.log.info("backup_started", {{"target", options.target}});
  cancelled_ = false;
  work_ = std::make_shared<Work>();
  work_->options = std::move(options);
  work_->target = std::make_unique<BackupTarget>(parts_.files, state_.target);
  work_->manifest.identity = parts_.identity;
  work_->manifest.id = work_->options.id;
  work_->manifest.taken_ms = parts_.clock.wall_ms();
  work_->manifest.online = true;
  work_->walk = std::make_unique<BackupWalk>(parts_.files, parts_.root);
  for (const WalFileUse& file : parts_.log_extent()) work_->log_bytes += file.used_bytes;
  held_since_ = parts_.clock.now();
  holds_ = true;
  parts_.hold(true);
  enter(Phase::kLink);
  return {};
}

void OnlineBackup::resume() {
  if (state_.waiting) enter_next();
}

void OnlineBackup::cancel() {
  if (state_.stage != BackupState::Stage::kRunning || phase_ == Phase::kCleanUp) return;
  cancelled_ = true;
  if (!busy_) fail(Status(Code::kConnectionForced, "the backup was cancelled"));
}

void OnlineBackup::poll(TimePoint now) {
  now_ = now;
  if (state_.stage == BackupState::Stage::kRunning && !busy_ && now >= next_at_) post_next();
}

// ---- jobs

void OnlineBackup::enter(Phase phase) {
  phase_ = phase;
  work_->next = 0;
  work_->finished = false;
  next_at_ = {};
  state_.waiting = false;
  if (phase == Phase::kThrottled) end_hold();
  post_next();
}

/// Posts a background job that repeats `advance` until the backup's current phase is finished or
/// the job has copied about `max_cost` bytes.
void OnlineBackup::post(PhaseWork advance, bool idle, std::uint64_t max_cost) {
  busy_ = true;
  BackgroundJob job;
  job.step = [this, work = work_, advance, max_cost] {
    const Result<Step> step = (this->*advance)(*work);
    work->status = step.status();
    work->finished = step.is_ok() && *step == Step::kDone;
    if (!step.is_ok() || work->job_cost >= max_cost) return Step::kDone;
    return *step;
  };
  job.done = [this] { on_job_done(); };
  if (idle) {
    parts_.executor.post_idle(std::move(job));
  } else {
    parts_.executor.post(std::move(job));
  }
}

void OnlineBackup::post_next() {
  constexpr std::uint64_t kAll = BackupSource::kAll;
  switch (phase_) {
    case Phase::kLink:
      return post(&OnlineBackup::link_some, false, kAll);
    case Phase::kCatalog:
      return post(&OnlineBackup::copy_catalog_file, false, kAll);
    case Phase::kBeforeSnapshot:
    case Phase::kAfterSnapshot:
      state_.waiting = work_->options.waits;
      if (!state_.waiting) enter_next();
      return;
    case Phase::kSnapshot:
      take_log_extent();
      return enter_next();
    case Phase::kHeld:
      return post(&OnlineBackup::copy_held, false, kBackupStepBytes);
    case Phase::kThrottled:
      return post(
          &OnlineBackup::copy_throttled, true,
          std::max(work_->options.bytes_per_second / kThrottledJobsPerSecond, kBackupStepBytes));
    case Phase::kFinish:
      return post(&OnlineBackup::finish, true, kAll);
    case Phase::kCleanUp:
      return post(&OnlineBackup::clean_up, false, kAll);
  }
}

void OnlineBackup::on_job_done() {
  busy_ = false;
  state_.files = work_->target->copied().size();
  state_.copied_bytes = work_->target->copied_bytes();
  const std::uint64_t cost = std::exchange(work_->job_cost, 0);
  state_.total_bytes = work_->total_bytes;
  if (phase_ == Phase::kCleanUp) {
    if (!work_->status) {
      parts_.log.warn("backup_cleanup_failed",
                      {{"target", state_.target}, {"reason", work_->status}});
    }
    state_.stage = BackupState::Stage::kFailed;
    work_.reset();
    return;
  }
  if (!work_->status) return fail(work_->status);
  if (phase_ == Phase::kFinish) {
    state_.stage = BackupState::Stage::kDone;
    parts_.log.info(
        "backup_completed",
        {{"target", state_.target}, {"files", state_.files}, {"bytes", state_.copied_bytes}});
    work_.reset();
    return;
  }
  if (cancelled_) return fail(Status(Code::kConnectionForced, "the backup was cancelled"));
  if (work_->finished) return enter_next();
  if (phase_ != Phase::kThrottled) return post_next();
  // Delay the next job to stay within `bytes_per_second`.
  const double seconds = static_cast<double>(cost) / static_cast<double>(std::max<std::uint64_t>(
                                                         work_->options.bytes_per_second, 1));
  next_at_ = std::max(next_at_, now_) +
             std::chrono::duration_cast<Duration>(std::chrono::duration<double>(seconds));
}

void OnlineBackup::fail(const Status& status) {
  state_.failure = status;
  parts_.log.error("backup_failed", {{"target", state_.target}, {"reason", status}});
  end_hold();
  enter(Phase::kCleanUp);
}

void OnlineBackup::end_hold() {
  if (!std::exchange(holds_, false)) return;
  parts_.hold(false);
  parts_.log.info("backup_hold_ended",
                  {{"held_ms", std::chrono::duration_cast<std::chrono::milliseconds>(
                                   parts_.clock.now() - held_since_)
                                   .count()}});
}

/// Records how much of each WAL file to back up, and puts those files first in the copy list.
/// Requires that the segments and checkpoints are already hard-linked for the backup. This ensures
/// that they are not newer than the backup's WAL.
void OnlineBackup::take_log_extent() {
  std::vector<BackupSource> log;
  for (const WalFileUse& file : parts_.log_extent()) {
    const std::string path = "wal/" + wal_file_name(file.number);
    // Pad the copy to the full size, because recovery treats a shorter WAL file as corrupt.
    log.push_back({parts_.root + "/" + path, path, file.used_bytes, file.file_bytes});
    work_->total_bytes += std::max(file.used_bytes, file.file_bytes);
  }
  work_->held.insert(work_->held.begin(), std::make_move_iterator(log.begin()),
                     std::make_move_iterator(log.end()));
}

// ---- on the background thread

Result<Step> OnlineBackup::link_some(Work& work) const {
  if (!work.target_prepared) SEGUE_RETURN_IF_ERROR(prepare(work));
  std::vector<std::string> paths;
  SEGUE_ASSIGN_OR_RETURN(step, work.walk->next(paths));
  SEGUE_RETURN_IF_ERROR(link_files(work, paths));
  if (step == Step::kRetryLater) return step;
  work.needed_bytes = work.total_bytes + work.log_bytes + kSlack;
  if (const auto catalog = size_of(parts_.files, parts_.root + "/catalog.db"); catalog.is_ok()) {
    work.needed_bytes += *catalog;
  }
  SEGUE_RETURN_IF_ERROR(check_free_space(parts_.files, work.options.target, work.needed_bytes,
                                         work.held.size() + work.throttled.size(),
                                         work.options.keep_free));
  return Step::kDone;
}

Status OnlineBackup::prepare(Work& work) const {
  SEGUE_RETURN_IF_ERROR(work.target->prepare());
  work.target_prepared = true;
  SEGUE_RETURN_IF_ERROR(remove_tree(parts_.files, links()));
  return parts_.files.make_directories(links());
}

Status OnlineBackup::link_files(Work& work, const std::vector<std::string>& paths) const {
  for (const std::string& path : paths) {
    const std::string to = links() + "/" + path;
    if (parent_of(to) != work.last_directory) {
      work.last_directory = parent_of(to);
      SEGUE_RETURN_IF_ERROR(parts_.files.make_directories(work.last_directory));
    }
    SEGUE_RETURN_IF_ERROR(parts_.files.link(parts_.root + "/" + path, to));
    SEGUE_ASSIGN_OR_RETURN(size, size_of(parts_.files, to));
    work.total_bytes += size;
    if (!path.ends_with(".data")) {
      work.held.push_back({to, path, size});
      continue;
    }
    // Copy only the messages that the segment's index lists now. The file size is not a safe limit,
    // because the node may write new messages into the padding at the end of the file. The backup's
    // WAL might not contain those messages.
    SEGUE_ASSIGN_OR_RETURN(stored, end_of_indexed(parts_.messages, parts_.root + "/" + path, size));
    work.throttled.push_back({to, path, stored, size});
  }
  return {};
}

/// Copies catalog.db into the backup. Must run before take_log_extent(), so that the copied catalog
/// is never newer than the copied WAL. Makes no temporary copy on the node's disk, which may be
/// full.
Result<Step> OnlineBackup::copy_catalog_file(Work& work) const {
  const std::string from = parts_.root + "/catalog.db";
  if (!parts_.files.exists(from)) return Step::kDone;
  SEGUE_ASSIGN_OR_RETURN(to, work.target->claim("catalog.db"));
  SEGUE_RETURN_IF_ERROR(copy_catalog(from, to));
  SEGUE_RETURN_IF_ERROR(work.target->add_written("catalog.db"));
  work.total_bytes += work.target->copied().back().bytes;
  return Step::kDone;
}

Result<Step> OnlineBackup::copy_some(Work& work, const std::vector<BackupSource>& items) const {
  // Check again, because the backups of other nodes may be filling the same volume.
  const std::uint64_t left =
      work.needed_bytes - std::min(work.needed_bytes, work.target->copied_bytes());
  SEGUE_RETURN_IF_ERROR(
      check_free_space(parts_.files, work.options.target, left, 0, work.options.keep_free));
  std::uint64_t copied = 0;
  while (copied < kBackupStepBytes && work.next < items.size()) {
    const BackupSource& item = items[work.next];
    const bool messages = item.path.ends_with(".data") || item.path.ends_with(".index");
    const std::uint64_t before = work.target->copied_bytes();
    SEGUE_ASSIGN_OR_RETURN(
        step, work.target->copy_chunk(messages ? parts_.messages : parts_.files, item));
    copied += work.target->copied_bytes() - before + kFileCost;
    if (step == Step::kRetryLater) continue;
    if (item.from.starts_with(links())) SEGUE_RETURN_IF_ERROR(parts_.files.remove(item.from));
    ++work.next;
  }
  work.job_cost += copied;
  return work.next == items.size() ? Step::kDone : Step::kRetryLater;
}

/// Completes the backup by writing the `identity` file and the manifest. These two files come last,
/// so that a partial backup cannot be used.
Result<Step> OnlineBackup::finish(Work& work) const {
  SEGUE_RETURN_IF_ERROR(remove_tree(parts_.files, links()));
  SEGUE_ASSIGN_OR_RETURN(
      step, work.target->copy_chunk(parts_.files, {parts_.root + "/identity", "identity"}));
  if (step == Step::kDone) SEGUE_RETURN_IF_ERROR(work.target->finish(work.manifest));
  return step;
}

Result<Step> OnlineBackup::clean_up(Work& work) const {
  const Status discarded = work.target->discard();
  SEGUE_RETURN_IF_ERROR(remove_tree(parts_.files, links()));
  SEGUE_RETURN_IF_ERROR(discarded);
  return Step::kDone;
}

}  // namespace segue::storage
