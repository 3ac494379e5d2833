#include "storage/wal/wal_writer.h"

#include <fmt/format.h>
#include <pthread.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <utility>

#include "common/base/check.h"
#include "storage/io/disk_budget.h"
#include "storage/io/file_system.h"
#include "storage/wal/held_wal_files.h"
#include "storage/wal/wal_format.h"

namespace segue::storage {

namespace {

/// The maximum number of record batches waiting for the WAL thread. At the limit, flush() leaves
/// new records queued, and they are passed on later as one batch.
constexpr std::size_t kMaxInFlight = 64;
/// Space that no record may use, kept for padding and the clean-shutdown marker.
constexpr std::uint64_t kMargin = 16 * kWalBlock;
/// The granularity at which WAL usage is tracked. Records are grouped into spans of about this
/// size. A span counts as used until all its records are checkpointed.
constexpr std::uint64_t kLogSpanBytes = 1 << 20;
constexpr std::uint64_t kMinWalFileBytes = 4 * kWalBlock;
constexpr int kFatalExitCode = 71;

WalOptions adjusted(WalOptions options) {
  options.file_bytes = std::max(wal_round_up(options.file_bytes), kMinWalFileBytes);
  options.small_file_bytes = std::min(options.small_file_bytes, options.file_bytes);
  options.sync_interval = std::max(options.sync_interval, std::chrono::milliseconds{1});
  return options;
}

/// Returns true if all records are acks or similar records that no client waits for. The reactor
/// leaves such writes to the WAL thread, because a busy disk could stall the reactor.
bool has_only_acks(const std::vector<LogRecord>& records) {
  return std::all_of(records.begin(), records.end(),
                     [](const LogRecord& record) { return record.uses_reserve && !record.sync; });
}

/// Syncs the last recovered file. A killed process may have left records only in the page cache,
/// and from now on they are treated as durable.
Status sync_last(FileSystem& files, const std::string& directory, const RecoveredWal& recovered) {
  if (recovered.files.empty()) return Status::ok();
  auto file = files.open(directory + "/" + wal_file_name(recovered.files.back().number),
                         OpenMode::kReadWrite);
  return file ? (*file)->sync() : file.status();
}

}  // namespace

Result<std::unique_ptr<WalWriter>> WalWriter::open(FileSystem& files, WalOptions options,
                                                   const RecoveredWal& recovered) {
  SEGUE_RETURN_IF_ERROR(files.make_directories(options.directory));
  SEGUE_RETURN_IF_ERROR(files.sync_directory(parent_of(options.directory)));
  SEGUE_RETURN_IF_ERROR(sync_last(files, options.directory, recovered));
  std::unique_ptr<WalWriter> writer(new WalWriter(files, adjusted(std::move(options)), recovered));
  if (Status started = writer->start(recovered); !started) {
    writer->stopped_ = true;
    return started;
  }
  return writer;
}

WalWriter::WalWriter(FileSystem& files, WalOptions options, const RecoveredWal& recovered)
    : options_(std::move(options)),
      clock_(options_.clock != nullptr ? *options_.clock : system_clock_),
      files_(files, options_),
      used_(recovered.files.begin(), recovered.files.end()),
      handovers_(kMaxInFlight),
      reports_(kMaxInFlight),
      appender_(files_, recovered.last_group, stopping_) {
  // Count every WAL file except the newest as full. The higher usage triggers an earlier
  // checkpoint, which frees the files. Each restart begins a new file, so a crash loop could
  // otherwise fill the disk with nearly empty files.
  for (const WalFileUse& file : used_) {
    const bool last = &file == &used_.back();
    spans_.push_back({(last ? file.used_bytes : file.file_bytes) - kWalBlock, file.highest});
    written_bytes_ += spans_.back().bytes;
  }
  for (const Committed& end : recovered.ends) ends_[end.shard].written = end.up_to;
}

Status WalWriter::start(const RecoveredWal& recovered) {
  SEGUE_RETURN_IF_ERROR(files_.open(recovered));
  SEGUE_RETURN_IF_ERROR(appender_.start());
  if (appender_.has_file()) {
    begin_file(appender_.file_number());
    used_.back().file_bytes = appender_.file_bytes();
    used_.back().used_bytes = appender_.position();
  }
  if (options_.may_write) {
    stopping_.store(true);  // never wait for disk space
  } else {
    thread_ = std::thread([this] { run(); });
  }
  return Status::ok();
}

WalWriter::~WalWriter() {
  if (!stopped_) static_cast<void>(stop());
}

void WalWriter::begin_file(std::uint64_t number) {
  used_.push_back({number, 0, 0, {}});
  writing_ = true;
}

Status WalWriter::append(LogRecord record) {
  if (failed_.load(std::memory_order_relaxed)) {
    return Status(Code::kIoError, "the write-ahead log is unusable after an earlier failure");
  }
  const std::uint64_t bytes = wal_record_bytes(record);
  if (bytes > kWalMaxPayload) {
    return Status(
        Code::kContentTooLarge,
        fmt::format("a log record of {} bytes exceeds the limit of {}", bytes, kWalMaxPayload));
  }
  const bool may_not_fit =
      bytes > affordable_bytes_ && reserving_ && !record.uses_reserve && !record.bodies.empty();
  if (may_not_fit || files_.is_short_of_space())
    SEGUE_RETURN_IF_ERROR(check_space(bytes, record.uses_reserve));
  affordable_bytes_ -= std::min(affordable_bytes_, bytes);
  queued_bytes_ += bytes;
  queued_.push_back(std::move(record));
  return Status::ok();
}

void WalWriter::set_free_bytes(std::uint64_t bytes) {
  // A message takes space twice: in the log, and in a segment file before the next checkpoint.
  const std::uint64_t promised = written_bytes_ + 2 * (queued_bytes_ + flight_bytes_) +
                                 options_.reserve_bytes + 2 * options_.file_bytes;
  affordable_bytes_ = (bytes - std::min(bytes, promised)) / 2;
}

std::uint64_t WalWriter::room() const {
  const std::uint64_t total = appender_.room() + files_.prepared_bytes();
  const std::uint64_t taken = queued_bytes_ + flight_bytes_ + kMargin;
  return total > taken ? total - taken : 0;
}

Status WalWriter::check_space(std::uint64_t bytes, bool uses_reserve) const {
  const std::uint64_t kept = uses_reserve ? 0 : options_.reserve_bytes;
  if (room() >= kept + bytes) return Status::ok();
  return Status(Code::kNoSpace, fmt::format("the write-ahead log cannot grow: {} bytes are left, "
                                            "and {} are reserved for draining queues ({})",
                                            room(), kept, files_.problem().message()));
}

bool WalWriter::flush() {
  if (!queued_.empty() && !write_inline()) hand_over();
  // Without a thread, poll() does the writing.
  return !committed_.empty() || options_.may_write != nullptr;
}

void WalWriter::probe() {
  if (writing_ && in_flight_ == 0 && queued_.empty() && !files_.is_short_of_space()) {
    hand_over(/*switches_file=*/false, /*probes=*/true);
  }
}

LogTimings WalWriter::timings() const {
  LogTimings current = timings_;
  const TimePoint since = writing_since_.load(std::memory_order_relaxed);
  if (since != TimePoint::max()) current.unfinished = clock_.now() - since;
  return current;
}

bool WalWriter::write_inline() {
  if (!writes_inline_ || queued_bytes_ > options_.inline_bytes || has_only_acks(queued_))
    return false;
  if (options_.may_write && !options_.may_write()) return false;
  drain_reports();
  if (in_flight_ > 0 || failed_.load(std::memory_order_relaxed) || !try_own()) return false;
  if (!appender_.fits(queued_bytes_)) {
    disown();
    return false;
  }
  Report report;
  const TimePoint began = clock_.now();
  DiskBudget* const budget = options_.budget;
  if (budget != nullptr) budget->begin_log_write();
  Status status = appender_.write_small(queued_, report.progress);
  const bool disk_is_full = status.code() == Code::kNoSpace;
  const bool sync = std::any_of(queued_.begin(), queued_.end(),
                                [](const LogRecord& record) { return record.sync; });
  if (status && sync) status = sync_log();
  if (budget != nullptr) budget->end_log_write(queued_bytes_, began, clock_.now());
  if (disk_is_full) {
    disown();
    return false;
  }
  if (status && !sync && !unsynced_since_) {
    note_unsynced();
    signal_.notify();  // wake the WAL thread so that it schedules an fsync for these records
  }
  disown();
  queued_.clear();
  queued_bytes_ = 0;
  if (status) {
    take_report(report);
  } else {
    fail(status);
  }
  return true;
}

void WalWriter::follow_load() {
  const std::uint64_t idle_periods = load_.idle_periods();
  const WalMode mode = load_.update(clock_.now());
  files_.set_mode(reserving_ ? WalMode::kReserving : mode);
  if (!writing_) return;
  const bool idle = !reserving_ && mode == WalMode::kIdle;
  const std::uint64_t size = used_.back().file_bytes;
  const bool too_large = idle && size > options_.small_file_bytes;
  // A small file would have to grow for a large record, which blocks the writer on a full disk.
  const bool too_small = reserving_ && size < options_.file_bytes;
  if (idle && load_.idle_periods() != idle_periods && (too_large || used_.size() > 1))
    ++shrink_requests_;
  const bool files_ready = !files_.wants_preparation() && !files_.is_short_of_space();
  if ((too_large || too_small) && files_ready && in_flight_ == 0 && queued_.empty()) {
    hand_over(/*switches_file=*/true);
  }
}

void WalWriter::hand_over(bool switches_file, bool probes) {
  flush_wanted_ = in_flight_ >= kMaxInFlight;
  if (flush_wanted_) return;
  Handover handover{std::move(queued_), queued_bytes_ + kWalBlock, switches_file, probes};
  flight_bytes_ += handover.bytes;
  ++in_flight_;
  queued_ = {};
  queued_bytes_ = 0;
  SEGUE_CHECK(handovers_.push(handover));
  signal_.notify();
}

void WalWriter::write_without_thread() {
  std::vector<Handover> taken;
  if (in_flight_ > 0) note_writing();  // a refusal by may_write() stands for a slow disk
  if (in_flight_ > 0 && (stopped_ || options_.may_write()) && take_handovers(taken)) {
    write_handovers(taken);
    if (!stop_status_) fail(stop_status_);
  }
  static_cast<void>(sync_if_due());
}

std::vector<Committed> WalWriter::poll() {
  if (options_.may_write) write_without_thread();
  drain_reports();
  if (flush_wanted_) hand_over();
  if (!stopped_) follow_load();
  if (committed_.size() <= 1) return std::exchange(committed_, {});
  std::vector<Committed> all = std::exchange(committed_, {});
  std::sort(all.begin(), all.end(), [](const Committed& a, const Committed& b) {
    return a.shard != b.shard ? a.shard < b.shard : a.up_to > b.up_to;
  });
  const auto same = [](const Committed& a, const Committed& b) { return a.shard == b.shard; };
  all.erase(std::unique(all.begin(), all.end(), same), all.end());
  return all;
}

void WalWriter::drain_reports() {
  // Clear report_waits_ first, so that any report added from now on wakes the reactor. Unlike a
  // plain store, exchange() also makes all earlier reports visible to this thread.
  report_waits_.exchange(false);
  Report report;
  while (reports_.pop(report)) {
    in_flight_ -= report.handovers;
    flight_bytes_ -= report.bytes;
    ++timings_.writes;
    timings_.bytes += report.bytes;
    timings_.total += report.took;
    take_report(report);
  }
}

void WalWriter::take_report(Report& report) {
  for (WalFileProgress& file : report.progress) {
    if (!writing_ || used_.back().number != file.number) begin_file(file.number);
    // The writer has switched files early, and no further checkpoint may come to release it.
    if (file.highest.empty()) release_files();
    WalFileUse& use = used_.back();
    note_written(file.used_bytes - std::max<std::uint64_t>(use.used_bytes, kWalBlock),
                 file.highest);
    use.file_bytes = file.file_bytes;
    use.used_bytes = file.used_bytes;
    for (const Committed& highest : file.highest) {
      LogIndex& index = use.highest[highest.shard];
      index = std::max(index, highest.up_to);
      ShardEnd& end = ends_[highest.shard];
      end = {index, file.last_group, end.durable(appender_.synced_group())};
    }
    committed_.insert(committed_.end(), file.highest.begin(), file.highest.end());
  }
}

void WalWriter::release(ShardId shard, LogIndex applied) {
  LogIndex& index = released_[shard];
  index = std::max(index, applied);
  release_files();
  while (!spans_.empty() && is_released(spans_.front().highest)) {
    written_bytes_ -= spans_.front().bytes;
    spans_.pop_front();
  }
}

void WalWriter::release_files() {
  const std::size_t kept = writing_ ? 1 : 0;
  while (!held_ && used_.size() > kept && is_released(used_.front().highest)) {
    const WalFileUse& file = used_.front();
    const bool holds = options_.holds && options_.holds(file);
    files_.release(file.number, file.file_bytes, holds ? encode_held_summary(file) : "");
    used_.pop_front();
  }
}

void WalWriter::hold(bool holds) {
  held_ = holds;
  release_files();
}

void WalWriter::note_written(std::uint64_t bytes, const std::vector<Committed>& highest) {
  // With small files, the limit on the log may be less than one span of the usual size.
  const std::uint64_t span_bytes = std::min(kLogSpanBytes, options_.file_bytes);
  if (spans_.empty() || spans_.back().bytes >= span_bytes) spans_.emplace_back();
  LogSpan& span = spans_.back();
  span.bytes += bytes;
  written_bytes_ += bytes;
  load_.add(bytes);
  for (const Committed& one : highest) {
    LogIndex& index = span.highest[one.shard];
    index = std::max(index, one.up_to);
  }
}

LogIndex WalWriter::released(ShardId shard) const {
  const auto found = released_.find(shard);
  return found == released_.end() ? LogIndex{0} : found->second;
}

bool WalWriter::is_released(const std::map<ShardId, LogIndex>& highest) const {
  return std::all_of(highest.begin(), highest.end(),
                     [this](const auto& entry) { return entry.second <= released(entry.first); });
}

std::vector<ShardId> WalWriter::pinning() const {
  std::vector<ShardId> shards;
  if (used_.size() < (writing_ ? 2u : 1u)) return shards;
  for (const auto& [shard, index] : used_.front().highest) {
    if (index > released(shard)) shards.push_back(shard);
  }
  return shards;
}

std::map<ShardId, LogIndex> WalWriter::durable_ends() const {
  std::map<ShardId, LogIndex> ends = released_;
  for (const auto& [shard, end] : ends_) {
    ends[shard] = std::max(released(shard), end.durable(appender_.synced_group()));
  }
  return ends;
}

bool WalWriter::all_released() const {
  return std::all_of(used_.begin(), used_.end(),
                     [this](const WalFileUse& file) { return is_released(file.highest); });
}

WalUsage WalWriter::usage() const {
  WalUsage usage;
  for (const WalFileUse& file : used_) usage.file_bytes += file.file_bytes;
  usage.written_bytes = written_bytes_;
  usage.shrink_requests = shrink_requests_;
  if (files_.is_short_of_space()) {
    usage.space_low = room() <= options_.reserve_bytes;
    usage.space_problem = files_.problem();
  }
  return usage;
}

void WalWriter::fail(const Status& status) {
  failed_.store(true);
  if (options_.fatal) {
    options_.fatal(status);
    return;
  }
  std::fprintf(
      stderr,
      "fatal: the write-ahead log's end is unknown after a failure, so the process stops: %s\n",
      status.message().c_str());
  std::fflush(stderr);
  ::_exit(kFatalExitCode);
}

Status WalWriter::stop() {
  if (stopped_) return stop_status_;
  stopped_ = true;
  stopping_.store(true);
  files_.wake();
  signal_.notify();
  if (thread_.joinable()) thread_.join();
  if (options_.may_write) write_without_thread();
  drain_reports();
  if (failed_.load()) {
    stop_status_ = Status(Code::kIoError, "the write-ahead log failed before it was closed");
  } else {
    finish_log();
  }
  return stop_status_;
}

/// Writes the remaining queued records and the shutdown marker, after the WAL thread has exited.
void WalWriter::finish_log() {
  Report report;
  Status status = stop_status_;  // NO_SPACE if the WAL thread had to abandon records
  for (const LogRecord& record : queued_) {
    if (status) status = appender_.add(record, report.progress);
  }
  if (status) status = appender_.finish(report.progress);
  if (!status && status.code() != Code::kNoSpace) return fail_stop(status);
  stop_status_ = status;
  if (status = appender_.sync(); !status) return fail_stop(status);
  take_report(report);
  // Write the clean-shutdown marker. The records are durable without it, so NO_SPACE is harmless.
  status = appender_.write_empty_group();
  if (status) status = appender_.sync();
  if (!status && status.code() != Code::kNoSpace) fail_stop(status);
}

void WalWriter::fail_stop(const Status& status) {
  stop_status_ = status;
  fail(status);
}

void WalWriter::own() {
  while (owned_.exchange(true, std::memory_order_acquire)) {
    owned_.wait(true, std::memory_order_relaxed);
  }
}

void WalWriter::disown() {
  owned_.store(false, std::memory_order_release);
  owned_.notify_one();
}

void WalWriter::run() {
  ::pthread_setname_np(::pthread_self(), "segue-wal");
  std::vector<Handover> taken;
  while (true) {
    const bool stopping = stopping_.load();
    if (take_handovers(taken)) {
      own();
      write_handovers(taken);
      disown();
      taken.clear();  // frees the message bodies
      static_cast<void>(sync_if_due());
      continue;
    }
    // No record is left unwritten on exit, because `stopping` was read before the check for new
    // records.
    if (stopping) return;
    signal_.wait(sync_if_due());
  }
}

bool WalWriter::take_handovers(std::vector<Handover>& taken) {
  Handover handover;
  while (handovers_.pop(handover)) taken.push_back(std::move(handover));
  return !taken.empty();
}

void WalWriter::write_handovers(const std::vector<Handover>& taken) {
  if (failed_.load() || !stop_status_) return;
  Report report;
  note_writing();
  const auto is_awaited = [](const Handover& one) { return !has_only_acks(one.records); };
  DiskBudget* const budget = std::ranges::any_of(taken, is_awaited) ? options_.budget : nullptr;
  if (budget != nullptr) budget->begin_log_write();
  const Status status = write_records(taken, report);
  const TimePoint began = writing_since_.exchange(TimePoint::max(), std::memory_order_relaxed);
  report.took = clock_.now() - began;
  report.handovers = taken.size();
  for (const Handover& handover : taken) report.bytes += handover.bytes;
  if (budget != nullptr) budget->end_log_write(report.bytes, began, began + report.took);
  if (status.code() == Code::kNoSpace) {
    stop_status_ = status;
    return;
  }
  if (!status) return fail(status);
  // The push cannot fail, because `reports_` has a slot for every batch that can be in flight.
  SEGUE_CHECK(reports_.push(report));
  if (!report_waits_.exchange(true) && options_.wakeup) options_.wakeup();
}

Status WalWriter::write_records(const std::vector<Handover>& taken, Report& report) {
  bool sync = false;
  for (const Handover& handover : taken) {
    if (handover.switches_file) SEGUE_RETURN_IF_ERROR(appender_.switch_file(report.progress));
    if (handover.probes) SEGUE_RETURN_IF_ERROR(appender_.write_probe());
    sync = sync || handover.probes;
    for (const LogRecord& record : handover.records) {
      SEGUE_RETURN_IF_ERROR(appender_.add(record, report.progress));
      sync = sync || record.sync;
    }
  }
  SEGUE_RETURN_IF_ERROR(appender_.finish(report.progress));
  if (sync) return sync_log();
  note_unsynced();
  return Status::ok();
}

std::optional<Duration> WalWriter::sync_if_due() {
  own();
  std::optional<Duration> left;
  if (unsynced_since_ && !failed_.load()) {
    left = *unsynced_since_ + options_.sync_interval - clock_.now();
    if (*left <= Duration::zero()) {
      left.reset();
      if (const Status status = sync_log(); !status) fail(status);
    }
  }
  disown();
  return left;
}

Status WalWriter::sync_log() {
  const TimePoint began = clock_.now();
  SEGUE_RETURN_IF_ERROR(appender_.sync());
  if (options_.synced) options_.synced(clock_.now() - began);
  unsynced_since_.reset();
  return Status::ok();
}

void WalWriter::note_writing() {
  if (writing_since_.load(std::memory_order_relaxed) != TimePoint::max()) return;
  writing_since_.store(clock_.now(), std::memory_order_relaxed);
}

void WalWriter::note_unsynced() {
  if (!unsynced_since_) unsynced_since_ = clock_.now();
}

}  // namespace segue::storage
