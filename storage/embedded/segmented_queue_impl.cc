#include "storage/embedded/segmented_queue_impl.h"

#include <pthread.h>

#include <algorithm>
#include <chrono>
#include <limits>
#include <utility>

#include "storage/directory/data_directory.h"
#include "storage/engine/file_disk_data_center.h"

namespace segue::storage {

namespace {

constexpr auto kMaxTickInterval = std::chrono::milliseconds(100);
/// The limit on consecutive skipped WAL flushes. A thread skips its flush when another thread is
/// waiting for the lock, so that one fsync serves both.
constexpr std::uint32_t kMaxDeferredFlushes = 32;

/// Forwards log lines to the application's callback.
class LineSink final : public LogSink {
 public:
  explicit LineSink(std::function<void(const std::string&)> to) : to_(std::move(to)) {}
  void write(const LogEvent& event) override { to_(format_text(event)); }

 private:
  std::function<void(const std::string&)> to_;
};

std::unique_ptr<LogSink> sink_of(const SegmentedQueueOptions& options) {
  if (options.log) return std::make_unique<LineSink>(options.log);
  return null_log_sink();
}

std::chrono::milliseconds half_interval(const SegmentedQueueOptions& options) {
  return std::max(options.interval / 2, std::chrono::milliseconds(1));
}

std::chrono::milliseconds tick_of(const SegmentedQueueOptions& options) {
  if (options.durability != Durability::kInterval) return kMaxTickInterval;
  return std::min(half_interval(options), kMaxTickInterval);
}

EmbeddedQueue::Options queue_options(const SegmentedQueueOptions& options, QueueSignal& signal,
                                     bool manual) {
  EmbeddedQueue::Options to;
  to.durability = options.durability;
  to.memory_bytes = options.memory_bytes;
  to.log_bytes = options.log_bytes;
  to.max_unacked = options.max_unacked;
  if (!manual) {
    // Let recovery sleep until disk I/O completes. Normally only the background thread may wait on
    // signal.driver(), but that thread has not started yet during recovery.
    to.wait = [&signal] { signal.driver().wait(std::chrono::milliseconds(10)); };
  }
  return to;
}

}  // namespace

SegmentedQueue::Impl::Impl(SegmentedQueueOptions options, SegmentedQueueOpener::Parts parts)
    : options_(std::move(options)),
      parts_(std::move(parts)),
      clock_(parts_.clock == nullptr ? system_clock_ : *parts_.clock),
      log_(sink_of(options_), clock_, {LogLevel::kInfo, 10}),
      queue_(queue_options(options_, signal_, parts_.manual), log_) {}

SegmentedQueue::Impl::~Impl() {
  stop_thread();
}

DiskOptions SegmentedQueue::Impl::disk_options() {
  DiskOptions disk;
  disk.directory = options_.directory;
  const Identity identity = Identity::of_embedded_queue();
  disk.cluster = identity.cluster;
  disk.node_id = identity.node_id;
  disk.shard_count = identity.shard_count;
  disk.wal_file_bytes = parts_.wal_file_bytes;
  disk.wal_reserve_bytes = parts_.wal_reserve_bytes;
  disk.reserves_on_demand = true;
  disk.segment_bytes = options_.segment_bytes;
  if (options_.durability == Durability::kInterval) {
    disk.sync_interval_ms = static_cast<std::uint32_t>(std::min<std::int64_t>(
        half_interval(options_).count(), std::numeric_limits<std::uint32_t>::max()));
  }
  disk.direct_io = parts_.direct_io;
  disk.segments_past_page_cache =
      !options_.page_cache.value_or(options_.durability != Durability::kEveryCall);
  disk.segments_read_ahead = parts_.files == nullptr;
  disk.gc = parts_.gc;
  disk.queue_name = [](QueueId) { return std::string("queue"); };
  disk.wakeup = [this] { signal_.notify(); };
  disk.fatal = [this](const Status& status) { signal_.fail(status); };
  disk.logger = &log_;
  disk.clock = &clock_;
  return disk;
}

Status SegmentedQueue::Impl::open() {
  FileSystem& files = parts_.files == nullptr ? posix_ : *parts_.files;
  auto executor = std::move(parts_.executor);
  if (executor == nullptr) {
    executor = std::make_unique<BackgroundThread>([this] { signal_.notify(); });
  }
  auto opened = FileDiskDataCenter::open(
      files, disk_options(), std::move(executor),
      [this](DiskDataCenter& disk, const std::vector<RecoveredShard>& shards) {
        return queue_.restore(disk, shards);
      },
      [this](const ReplayedRecord& record) { return queue_.replay(record); });
  if (!opened.is_ok()) return opened.status();
  if (signal_.failed()) return signal_.failure();
  queue_.start(std::move(*opened));
  closed_ = false;
  if (!parts_.manual) thread_ = std::thread([this] { run(); });
  return {};
}

void SegmentedQueue::Impl::run() {
  ::pthread_setname_np(::pthread_self(), "segue-queue");
  const auto interval = parts_.tick_interval.value_or(tick_of(options_));
  TimePoint next = now() + interval;
  while (!stopping_.load()) {
    signal_.driver().wait(std::max<Duration>(next - now(), Duration::zero()));
    const bool due = now() >= next;
    if (due) next = now() + interval;
    {
      const std::lock_guard lock(mutex_);
      if (closed_ || signal_.failed()) continue;
      if (due) queue_.tick();
      pump();
    }
    // Wake blocked application threads on every tick. They may be waiting for an event that sends
    // no notification, such as disk space becoming free.
    if (due) signal_.notify_callers();
  }
}

void SegmentedQueue::Impl::stop_thread() {
  if (!thread_.joinable()) return;
  stopping_.store(true);
  signal_.driver().notify();
  thread_.join();
}

void SegmentedQueue::Impl::pump() {
  if (signal_.failed()) return;
  const LogIndex before = queue_.committed();
  signal_.begin_pump();
  queue_.pump(now());
  // When this thread wrote the WAL itself, no I/O thread signals the commit. Wake the other callers
  // whose records were part of the same write.
  if (queue_.committed() != before && syncs_every_call()) signal_.notify_callers();
}

void SegmentedQueue::Impl::tick() {
  const std::lock_guard lock(mutex_);
  if (closed_ || signal_.failed()) return;
  queue_.tick();
  pump();
}

Status SegmentedQueue::Impl::close() {
  Status status;
  {
    Call call(*this);
    if (call.status().code() == Code::kPreconditionFailed) return {};  // already closed
    status = call.status();
    if (status.is_ok()) status = sync(call);
    // This checkpoint only shortens WAL replay at the next open(), so a failure is harmless.
    if (status.is_ok() && !queue_.is_checkpointed()) (void)call.checkpoint();
    if (signal_.failed()) status = signal_.failure();
    closed_ = true;
  }
  stop_thread();
  const std::lock_guard lock(mutex_);
  if (!signal_.failed()) queue_.stop();
  queue_.release_disk();
  if (status.is_ok() && signal_.failed()) status = signal_.failure();
  return status;
}

void SegmentedQueue::Impl::abandon() {
  {
    const std::lock_guard lock(mutex_);
    closed_ = true;
  }
  stop_thread();
}

Status SegmentedQueue::Impl::sync(Call& call) {
  if (options_.durability != Durability::kNone) {
    queue_.tick();
    if (queue_.log_settles() && queue_.log_sync_marker()) {
      const LogIndex index = queue_.logged();
      return call.until([&] { return queue_.is_committed(index); });
    }
  }
  return call.checkpoint();
}

std::uint64_t SegmentedQueue::Impl::size() const {
  const std::lock_guard lock(mutex_);
  return queue_.size();
}

SegmentedQueueStats SegmentedQueue::Impl::stats() const {
  const std::lock_guard lock(mutex_);
  return queue_.stats();
}

DiskStats SegmentedQueue::Impl::disk_stats() const {
  const std::lock_guard lock(mutex_);
  return queue_.disk_stats();
}

// ---- Call

SegmentedQueue::Impl::Call::Call(Impl& impl) : impl_(impl), lock_(impl.mutex_, std::defer_lock) {
  if (impl_.is_inherited()) {
    status_ = Status(Code::kNotAllowed,
                     impl_.options_.directory +
                         ": the queue was opened before fork() and belongs to the parent process; "
                         "open a queue in the child, after the fork, in a directory of its own");
    return;
  }
  if (impl_.syncs_every_call()) {
    impl_.lock_waiters_.fetch_add(1);
    lock_.lock();
    impl_.lock_waiters_.fetch_sub(1);
  } else {
    lock_.lock();
  }
  if (impl_.closed_) {
    status_ = Status(Code::kPreconditionFailed, "the queue was closed");
  } else if (impl_.signal_.failed()) {
    status_ = impl_.signal_.failure();
  }
}

SegmentedQueue::Impl::Call::~Call() {
  if (!lock_.owns_lock() || impl_.closed_ || impl_.signal_.failed()) return;
  const bool owes_flush = impl_.deferred_flushes_ > 0;
  if (impl_.syncs_every_call()) flush();
  // Other threads may be asleep, waiting for this call to flush their WAL records. pump() wakes
  // them if those records have committed.
  if (owes_flush || impl_.queue_.needs_pump()) impl_.pump();
}

/// Flushes the WAL. May leave the flush to a thread that is waiting for the lock, so that both
/// threads share one sync.
void SegmentedQueue::Impl::Call::flush() {
  if (impl_.syncs_every_call() && impl_.lock_waiters_.load() > 0 &&
      ++impl_.deferred_flushes_ < kMaxDeferredFlushes) {
    return;
  }
  impl_.deferred_flushes_ = 0;
  impl_.queue_.flush();
}

Status SegmentedQueue::Impl::Call::committed() {
  const LogIndex index = queue().logged();
  return until([&] { return queue().is_committed(index); });
}

Status SegmentedQueue::Impl::Call::commit_offers(std::uint64_t& undone) {
  bool will_sync = false;
  undone = queue().log_offers_or_undo(will_sync);
  return will_sync ? committed() : checkpoint();
}

Status SegmentedQueue::Impl::Call::commit_settles() {
  if (!impl_.syncs_every_call()) return {};
  if (queue().log_settles()) return committed();
  // Even the WAL space reserved for acks is full. A checkpoint also makes settlements durable, and
  // frees space.
  return checkpoint();
}

Status SegmentedQueue::Impl::Call::checkpoint() {
  const std::uint64_t wanted = queue().request_checkpoint();
  std::optional<Status> result;
  SEGUE_RETURN_IF_ERROR(until([&] {
    result = queue().checkpoint_result(wanted);
    return result.has_value();
  }));
  return *result;
}

/// Waits until a message is available or the queue is known to be empty.
EmbeddedQueue::Ready SegmentedQueue::Impl::ready(Call& call, Status& status) {
  EmbeddedQueue::Ready ready = queue_.ready();
  if (ready == EmbeddedQueue::Ready::kWait) {
    status = call.until([&] { return (ready = queue_.ready()) != EmbeddedQueue::Ready::kWait; },
                        /*writes=*/syncs_every_call());
    if (!status.is_ok()) return EmbeddedQueue::Ready::kError;
  }
  if (ready == EmbeddedQueue::Ready::kError) status = queue_.take_error();
  return ready;
}

}  // namespace segue::storage
