#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/clock.h"
#include "common/process/logging.h"
#include "segue/segmented_queue.h"
#include "storage/api/disk_data_center.h"
#include "storage/embedded/embedded_record.h"
#include "storage/embedded/embedded_settles.h"
#include "storage/embedded/embedded_stage.h"
#include "storage/embedded/embedded_window.h"

namespace segue::storage {

/// The single-threaded core of a SegmentedQueue. It stores its messages in the broker's storage
/// engine (DiskDataCenter).
///
/// offer() copies each message into a write buffer, called the stage. A full buffer becomes an
/// immutable chunk. The chunk is appended to the WAL and kept in an in-memory cache, called the
/// window. It is flushed to segment files later, unless its messages are consumed first.
///
/// Not thread-safe. Calls block only for small WAL writes; pump() advances all other I/O.
class EmbeddedQueue {
 public:
  struct Options {
    Durability durability = Durability::kEveryCall;
    std::size_t memory_bytes = 64u << 20;
    std::uint64_t log_bytes = 256ull << 20;
    std::uint32_t max_unacked = 65536;
    /// Blocks until background I/O may have completed. Used only during recovery.
    std::function<void()> wait;
  };
  /// `log` must outlive the queue.
  EmbeddedQueue(Options options, Logger& log);
  ~EmbeddedQueue();

  // ---- opening: recovery calls restore() and replay(), then the owner calls start()

  Status restore(DiskDataCenter& disk, const std::vector<RecoveredShard>& shards);
  Status replay(const ReplayedRecord& record);
  void start(OpenedDisk opened);

  // ---- offering

  enum class Offer { kTaken, kWait, kNoSpace };
  /// Copies `message` into the write buffer. The caller must enforce the message size limit.
  /// `kWait` means that memory is full; retry after pump() has processed completed I/O.
  Offer offer(std::string_view message) {
    if (!stage_.fits(message.size())) {
      if (const Offer room = make_room(message.size()); room != Offer::kTaken) return room;
    }
    stage_.add(message);
    return Offer::kTaken;
  }
  /// Appends the buffered messages to the WAL, for Durability::kEveryCall. If the WAL fills up,
  /// removes the unwritten messages from the queue. Returns how many were removed.
  ///
  /// Sets `will_sync` to whether a WAL sync was requested. Without that sync, the caller must
  /// request a checkpoint to make the written messages durable.
  std::uint64_t log_offers_or_undo(bool& will_sync);

  // ---- polling

  enum class Ready {
    kMessage,
    kEmpty,
    kWait,   // a disk read is pending; retry after pump() has processed its result
    kError,  // take_error() returns the error
  };
  /// Checks whether a message is available, and starts a disk read if one is needed.
  Ready ready() {
    if (at_ != block_end_ && number_ < next_settled_ && !slow_path_) return Ready::kMessage;
    return find_message();
  }
  /// Returns the next message. Requires that ready() returned kMessage. The view is valid until the
  /// next call.
  std::string_view front() const;
  /// Dequeues up to `max` messages starting at front(). With `settle`, removes them permanently;
  /// otherwise they await an ack.
  PolledBatch take(std::size_t max, bool settle);
  /// Permanently removes the first message. A view obtained from front() survives pop(), but not
  /// the next call on this queue.
  void pop() {
    if (released_at_ != nullptr || run_begin_ == 0) return pop_slow_path();
    at_ += EmbeddedStage::kFrameBytes + load_le<std::uint32_t>(at_);
    ++number_;
  }
  Status take_error();

  bool may_take_unacked() const { return unacked_ < options_.max_unacked; }
  Status ack(std::uint64_t first, std::uint64_t count);
  Status release(std::uint64_t first, std::uint64_t count);
  void clear();

  std::uint64_t size() const;
  SegmentedQueueStats stats() const;
  DiskStats disk_stats() const { return disk_->stats(); }

  // ---- the disk

  /// Returns true if the last call may have left disk work for pump() to start. The owner must also
  /// call pump() whenever the storage engine signals completed I/O.
  bool needs_pump() const { return needs_pump_; }
  /// Processes completed I/O and starts any flush, read-ahead or checkpoint that is due.
  void pump(TimePoint now);
  /// Writes pending settlements to the WAL. Also writes the buffered messages, unless durability is
  /// kNone. Call periodically.
  void tick();
  /// Appends pending settlements to the WAL. Returns false if the WAL is full.
  bool log_settles();
  /// Appends an empty record that forces a sync. Returns false if the WAL is full.
  bool log_sync_marker();
  void flush();
  LogIndex logged() const { return index_; }
  LogIndex committed() const { return committed_; }
  bool is_committed(LogIndex index) const { return committed_ >= index; }
  /// Requests a checkpoint of the current state. Returns a ticket for checkpoint_result().
  std::uint64_t request_checkpoint() { return wanted_checkpoint_ = begun_checkpoints_ + 1; }
  /// Returns the outcome of a requested checkpoint, or nothing while it is pending.
  std::optional<Status> checkpoint_result(std::uint64_t wanted) const;
  /// Returns true if nothing has changed since the last checkpoint.
  bool is_checkpointed() const;
  /// Stops the storage engine. Only size() and stats() may be called afterwards.
  void stop();
  /// Closes the files and unlocks the directory. Only size() and stats() may be called afterwards.
  void release_disk();

 private:
  /// A record that was appended to the WAL but is not committed yet.
  struct InflightRecord {
    LogIndex index;
    std::size_t bytes = 0;
    std::vector<NumberRange> settled_blocks;
  };
  struct StoreCall {
    std::uint64_t id = 0;
    std::uint64_t first = 0;
    std::uint64_t end = 0;
    bool done = false;
  };

  // Enqueuing messages.
  Offer make_room(std::size_t message_bytes);
  bool has_room() const;
  void seal(bool last = false);
  void log_offers();
  bool append(LogRecord record, std::size_t bytes, std::vector<NumberRange> settled_blocks);

  // Dequeuing messages.
  Ready find_message();
  Ready find_released();
  bool begin_block();
  Ready end_of_head();
  void skip_missing(std::uint64_t first, std::uint64_t end);
  void skip_settled();
  void settle_run();
  void pop_slow_path();
  void take_run(std::size_t max, const char*& end, std::uint64_t& count);
  PolledBatch take_released(bool settle);
  bool are_unacked(std::uint64_t first, std::uint64_t count) const;
  Status not_unacked_error(std::uint64_t first, std::uint64_t count) const;
  void update_slow_path() { slow_path_ = pending_error_.has_value() || !released_.empty(); }

  // Recovery, segment I/O and checkpoints.
  void replay_offer(const ReplayedRecord& record, const OfferRecord& offer);
  void make_room_in_recovery();
  void take_committed();
  void store_some(std::size_t max_bytes);
  void stored(std::uint64_t id, const Status& status);
  void end_stores();
  void load_ahead();
  void loaded(std::uint64_t generation, Result<LoadedMessages> result);
  void load_released(std::uint64_t block);
  void drop_released(std::uint64_t first);
  bool wants_checkpoint(TimePoint now);
  void begin_checkpoint();
  void end_checkpoint(const Status& status);

  const Options options_;
  Logger& log_;
  DiskDataCenter* disk_ = nullptr;
  std::unique_ptr<DiskDataCenter> own_disk_;
  EmbeddedStage stage_;
  EmbeddedWindow window_;
  EmbeddedSettles settles_;

  // The read position within the block (group of consecutive messages) that is being polled.
  // `reading_` keeps that block's buffer alive.
  std::shared_ptr<const void> reading_;
  const char* at_ = nullptr;
  const char* block_end_ = nullptr;
  std::uint64_t number_ = 1;  // number of the next message to read
  // The number of the next message that polling must skip because it is already settled.
  std::uint64_t next_settled_ = ~0ull;
  // For speed, pop() does not update `settles_` for each message. The popped messages, numbered
  // [run_begin_, number_), are settled later as one range. 0 means that no range is pending.
  std::uint64_t run_begin_ = 0;

  // Disables the fast path of ready(). Set while an error or a requeued message is waiting.
  bool slow_path_ = false;

  // The numbers of the messages that release() requeued. `released_at_` points to the data of the
  // first requeued message.
  RangeSet released_;
  std::shared_ptr<const void> released_owner_;
  const char* released_at_ = nullptr;
  std::optional<EmbeddedChunk> reloaded_;
  std::uint64_t unacked_ = 0;

  // The corrupt message blocks that polling has not reached yet. Holds the number of each block's
  // first message.
  std::set<std::uint64_t> corrupt_;
  std::optional<Status> pending_error_;
  std::uint64_t damaged_ = 0;

  // WAL state.
  std::deque<LogRecord> unlogged_;
  std::deque<InflightRecord> inflight_;
  std::size_t inflight_bytes_ = 0;
  std::size_t unflushed_bytes_ = 0;
  LogIndex index_;
  LogIndex committed_;
  bool no_log_space_ = false;
  bool needs_pump_ = false;
  std::uint64_t unlogged_run_ = 0;

  // The state of segment file reads and writes.
  std::uint64_t generation_ = 0;  // incremented by clear() so that pending disk reads are ignored
  std::deque<StoreCall> stores_;
  std::uint64_t store_id_ = 0;
  // Messages with this number or higher have never been written to a segment file.
  std::uint64_t stored_end_ = 1;
  bool store_failed_ = false;
  bool loading_ = false;
  std::uint64_t stored_bytes_ = 0;  // bytes written to segment files since the last checkpoint
  // Lets WAL replay skip messages that are already in segment files. Replay skips a block of
  // messages if its first message number is at most this value.
  std::uint64_t recovered_last_ = 0;
  TimePoint now_{};
  TimePoint store_retry_at_{};

  // Checkpoints.
  std::uint64_t wal_shrink_requests_ = 0;  // the requests that have led to a checkpoint
  bool checkpointing_ = false;
  std::uint64_t begun_checkpoints_ = 0;
  std::uint64_t ended_checkpoints_ = 0;
  std::uint64_t wanted_checkpoint_ = 0;
  Status checkpoint_status_;
  TimePoint checkpoint_retry_at_{};
  LogIndex checkpointed_;
  std::uint64_t checkpointed_next_ = 0;
};

}  // namespace segue::storage
