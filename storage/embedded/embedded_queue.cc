#include "storage/embedded/embedded_queue.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/check.h"
#include "common/text/number_format.h"

namespace segue::storage {

namespace {

constexpr std::size_t kFrame = EmbeddedStage::kFrameBytes;

std::size_t frame_bytes(const char* at) {
  return kFrame + load_le<std::uint32_t>(at);
}

std::string range_text(std::uint64_t first, std::uint64_t count) {
  return count == 1 ? fmt::format("message {}", first)
                    : fmt::format("messages {} to {}", first, first + count - 1);
}

}  // namespace

EmbeddedQueue::EmbeddedQueue(Options options, Logger& log)
    : options_(std::move(options)),
      log_(log),
      stage_(std::clamp<std::size_t>(options_.memory_bytes / 64, EmbeddedStage::kBlockBytes,
                                     EmbeddedStage::kChunkBytes)),
      window_(options_.memory_bytes / 4) {}

EmbeddedQueue::~EmbeddedQueue() = default;

// ---- offering

bool EmbeddedQueue::has_room() const {
  return window_.tail_bytes() <= options_.memory_bytes / 4 * 3 &&
         inflight_bytes_ <= options_.memory_bytes / 2;
}

EmbeddedQueue::Offer EmbeddedQueue::make_room(std::size_t message_bytes) {
  seal();
  if (!unlogged_.empty() && no_log_space_) return Offer::kNoSpace;
  if (!has_room()) {
    flush();
    return store_failed_ ? Offer::kNoSpace : Offer::kWait;
  }
  stage_.make_room(message_bytes);
  return Offer::kTaken;
}

void EmbeddedQueue::seal(bool last) {
  if (stage_.empty()) return;
  EmbeddedChunk chunk = stage_.seal();
  if (options_.durability != Durability::kNone) {
    LogRecord record;
    record.command = encode(OfferRecord{chunk.blocks});
    record.bodies.push_back(chunk.bytes);
    record.sync = last && options_.durability == Durability::kEveryCall;
    unlogged_.push_back(std::move(record));
  }
  window_.push(std::move(chunk));
  needs_pump_ = true;
  log_offers();
}

std::uint64_t EmbeddedQueue::log_offers_or_undo(bool& will_sync) {
  // A single sync makes all the new messages durable. The WAL record for the last buffered messages
  // normally requests that sync. If nothing is buffered or the record cannot be logged, log an
  // empty record to request the sync.
  will_sync = !stage_.empty();
  seal(/*last=*/true);
  will_sync = will_sync && unlogged_.empty();
  const std::uint64_t next = stage_.next();
  for (; !unlogged_.empty(); unlogged_.pop_back()) {
    const std::uint64_t end = window_.end();
    window_.pop_last();
    SEGUE_CHECK(window_.end() < end);
    stage_.set_next(window_.end());
  }
  if (!will_sync) will_sync = log_sync_marker();
  return next - stage_.next();
}

// ---- polling

EmbeddedQueue::Ready EmbeddedQueue::find_message() {
  if (pending_error_) return Ready::kError;
  if (!released_.empty()) return find_released();
  for (;;) {
    skip_settled();
    if (at_ != block_end_) return Ready::kMessage;
    if (begin_block()) continue;
    if (pending_error_) return Ready::kError;
    const Ready end = end_of_head();
    if (end != Ready::kMessage) return end;
  }
}

void EmbeddedQueue::skip_settled() {
  if (number_ < next_settled_ || at_ == block_end_) return;
  settle_run();
  for (; at_ != block_end_ && settles_.is_settled(number_); ++number_) at_ += frame_bytes(at_);
  next_settled_ = settles_.next_settled(number_);
}

/// Starts reading the next block of messages in memory. Returns false if no further block is in
/// memory, or if an error must be reported to the caller first.
bool EmbeddedQueue::begin_block() {
  settle_run();
  if (at_ != nullptr) {
    at_ = block_end_ = nullptr;
    window_.evict_read(settles_);
    if (++unlogged_run_ >= EmbeddedStage::kChunkBytes / EmbeddedStage::kBlockBytes) {
      log_settles();
      needs_pump_ = true;
    }
  }
  const auto reading = window_.next_block();
  if (!reading) {
    reading_.reset();
    return false;
  }
  const EmbeddedBlock& block = reading->block;
  if (block.first > number_) skip_missing(number_, block.first);
  const SharedBytes& bytes = reading->chunk->bytes;
  if (reading_ != bytes.owner()) reading_ = bytes.owner();
  at_ = bytes.data() + reading->offset;
  block_end_ = at_ + block.bytes;
  number_ = block.first;
  settles_.open_block(block);
  next_settled_ = settles_.next_settled(number_);
  return !pending_error_;
}

/// Fetches more messages when all cached messages at the front of the queue have been read. Returns
/// kMessage if more are now cached, or kWait if they must first be loaded from disk.
EmbeddedQueue::Ready EmbeddedQueue::end_of_head() {
  if (window_.has_gap()) {
    load_ahead();
    return Ready::kWait;
  }
  if (window_.read_tail()) return Ready::kMessage;
  if (!stage_.empty()) {
    seal();
    return Ready::kMessage;
  }
  if (number_ < stage_.next()) {
    skip_missing(number_, stage_.next());
    number_ = stage_.next();
    if (pending_error_) return Ready::kError;
  }
  return Ready::kEmpty;
}

/// Skips messages [first, end), which are in neither memory nor segment files. Any of these
/// messages that were not settled are reported as lost.
void EmbeddedQueue::skip_missing(std::uint64_t first, std::uint64_t end) {
  const std::uint64_t lost = (end - first) - settles_.count_settled(first, end);
  const auto corrupt = corrupt_.lower_bound(first);
  if (corrupt != corrupt_.end() && *corrupt < end) {
    corrupt_.erase(corrupt, corrupt_.lower_bound(end));
    damaged_ += lost;
    if (lost > 0) {
      pending_error_ = Status(Code::kCorruption,
                              fmt::format("skipped {} among {}", counted(lost, "corrupt message"),
                                          range_text(first, end - first)));
      update_slow_path();
    }
  }
  if (lost > 0) log_.error("messages_missing", {{"first", first}, {"end", end}, {"lost", lost}});
  settles_.settle_missing(first, end);
}

EmbeddedQueue::Ready EmbeddedQueue::find_released() {
  settle_run();
  if (released_at_ != nullptr) return Ready::kMessage;
  const std::uint64_t number = released_.front().first;
  const EmbeddedBlock* const block = settles_.block_of(number);
  SEGUE_CHECK(block != nullptr);
  const char* at = nullptr;
  if (const auto found = window_.find(number)) {
    released_owner_ = found->chunk->bytes.owner();
    at = found->chunk->bytes.data() + found->offset;
  } else if (reloaded_ && reloaded_->first() == block->first) {
    released_owner_ = reloaded_->bytes.owner();
    at = reloaded_->bytes.data();
  } else {
    load_released(block->first);
    return pending_error_ ? Ready::kError : Ready::kWait;
  }
  for (std::uint64_t i = block->first; i < number; ++i) at += frame_bytes(at);
  released_at_ = at;
  return Ready::kMessage;
}

std::string_view EmbeddedQueue::front() const {
  const char* const at = released_at_ != nullptr ? released_at_ : at_;
  return {at + kFrame, load_le<std::uint32_t>(at)};
}

void EmbeddedQueue::pop_slow_path() {
  if (released_at_ != nullptr) {
    take_released(/*settle=*/true);
    return;
  }
  run_begin_ = number_;
  at_ += frame_bytes(at_);
  ++number_;
}

PolledBatch EmbeddedQueue::take(std::size_t max, bool settle) {
  if (released_at_ != nullptr) return take_released(settle);
  if (!settle) {
    settle_run();
    max = std::min<std::uint64_t>(max, options_.max_unacked - unacked_);
  } else if (run_begin_ == 0) {
    run_begin_ = number_;
  }
  const std::shared_ptr<const void> owner = reading_;
  const char* const begin = at_;
  const std::uint64_t first = number_;
  std::uint64_t count = 0;
  const char* end = begin;
  take_run(std::max<std::size_t>(max, 1), end, count);
  if (!settle) unacked_ += count;
  return PolledBatch(owner, {begin, static_cast<std::size_t>(end - begin)}, first,
                     static_cast<std::size_t>(count));
}

/// Reads a batch of up to `max` messages that are adjacent in memory. Adds the number of messages
/// read to `count`. Sets `end` to the end of the last message.
void EmbeddedQueue::take_run(std::size_t max, const char*& end, std::uint64_t& count) {
  for (;;) {
    const EmbeddedBlock* const block = settles_.block_of(number_);
    SEGUE_CHECK(block != nullptr);
    const std::uint64_t left = std::min(block->end(), next_settled_) - number_;
    if (count + left <= max && block->end() <= next_settled_) {
      at_ = block_end_;
      number_ += left;
      count += left;
      end = at_;
    } else {
      for (std::uint64_t i = std::min<std::uint64_t>(left, max - count); i > 0; --i) {
        at_ += frame_bytes(at_);
        ++number_;
        ++count;
      }
      end = at_;
      return;
    }
    if (count == max) return;
    // Continue with the next block of messages. A batch is a single span of memory, so that block
    // must start exactly where this one ends.
    const auto owner = reading_;
    const std::uint64_t run = run_begin_;
    const std::uint64_t number = number_;
    if (!begin_block()) return;
    if (reading_ != owner || at_ != end || number_ != number || number_ >= next_settled_) return;
    if (run != 0) run_begin_ = number_;
  }
}

PolledBatch EmbeddedQueue::take_released(bool settle) {
  const std::uint64_t number = released_.front().first;
  const std::string_view framed(released_at_, frame_bytes(released_at_));
  PolledBatch batch(released_owner_, framed, number, 1);
  released_.remove({number, number});
  released_at_ = nullptr;
  update_slow_path();
  if (settle) {
    settles_.settle(number, number + 1);
  } else {
    ++unacked_;
  }
  return batch;
}

Status EmbeddedQueue::take_error() {
  Status status = std::move(*pending_error_);
  pending_error_.reset();
  update_slow_path();
  return status;
}

/// Marks the recently consumed messages as settled, all at once. This is faster than settling each
/// message in pop().
void EmbeddedQueue::settle_run() {
  if (run_begin_ == 0) return;
  settles_.settle(run_begin_, number_);
  run_begin_ = 0;
}

// ---- acknowledging and releasing

bool EmbeddedQueue::are_unacked(std::uint64_t first, std::uint64_t count) const {
  if (first < settles_.head() || first >= number_ || count > number_ - first) return false;
  NumberRange found;
  const bool released = released_.find_from(first, &found) && found.first < first + count;
  return !released && !settles_.any_settled(first, first + count);
}

Status EmbeddedQueue::not_unacked_error(std::uint64_t first, std::uint64_t count) const {
  return Status(
      Code::kNotFound,
      fmt::format(
          "{}: every message must be polled and not yet acked or released; nothing was changed",
          range_text(first, count)));
}

Status EmbeddedQueue::ack(std::uint64_t first, std::uint64_t count) {
  settle_run();
  if (count == 0) return {};
  if (!are_unacked(first, count)) return not_unacked_error(first, count);
  settles_.settle(first, first + count);
  unacked_ -= count;
  window_.evict_read(settles_);
  return {};
}

Status EmbeddedQueue::release(std::uint64_t first, std::uint64_t count) {
  settle_run();
  if (count == 0) return {};
  if (!are_unacked(first, count)) return not_unacked_error(first, count);
  released_.add({first, first + count - 1});
  unacked_ -= count;
  released_at_ = nullptr;
  update_slow_path();
  return {};
}

void EmbeddedQueue::clear() {
  settle_run();
  seal();
  settles_.clear(stage_.next());
  window_.clear();
  released_.clear();
  released_at_ = nullptr;
  reloaded_.reset();
  reading_.reset();
  corrupt_.clear();
  pending_error_.reset();
  update_slow_path();
  at_ = block_end_ = nullptr;
  number_ = stage_.next();
  next_settled_ = ~0ull;
  unacked_ = 0;
  ++generation_;
}

std::uint64_t EmbeddedQueue::size() const {
  const std::uint64_t run = run_begin_ == 0 ? 0 : number_ - run_begin_;
  return stage_.next() - settles_.head() - settles_.count_above_head() - run;
}

SegmentedQueueStats EmbeddedQueue::stats() const {
  SegmentedQueueStats stats;
  stats.messages = size();
  stats.unacked = unacked_;
  stats.damaged = damaged_;
  stats.memory_bytes = window_.memory_bytes() + stage_.bytes();
  if (disk_ != nullptr) {
    stats.disk_bytes = disk_->stored(QueueId{1}).disk_bytes + disk_->stats().wal_bytes;
  }
  return stats;
}

}  // namespace segue::storage
