#include "client/consumer_core.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdio>
#include <limits>
#include <utility>

#include "client/link/fork_safety.h"
#include "common/base/ranges_within.h"
#include "common/base/utf8.h"
#include "common/process/descriptor_limit.h"

namespace segue::client {

namespace {

// The longest time that an ack, reject or requeue is delayed so that it can be batched with others.
constexpr Duration kMaxAckDelay = std::chrono::milliseconds(1);
// Acks, rejects and requeues skip the batching delay once this many have accumulated. A small
// prefetch lowers the threshold.
constexpr std::uint64_t kUrgentTags = 512;
// After this many delivered bytes, the client immediately reports its progress in a Received frame,
// which lets the broker send more.
constexpr std::uint64_t kReceivedStep = 64 << 10;
// While a consumer buffers more than this many bytes, the client stops reporting deliveries as
// received, which makes the broker stop sending.
constexpr std::uint64_t kBufferBytes = std::uint64_t{16} << 20;

// How long the broker holds back a delivery whose key is still in use by a revoked job.
constexpr std::uint64_t kBusyKeyDelayMs = 500;

std::uint64_t urgent_tags(std::uint32_t prefetch) {
  if (prefetch == 0) return kUrgentTags;
  return std::clamp<std::uint64_t>(prefetch / 4, 1, kUrgentTags);
}

}  // namespace

ConsumerCore::ConsumerCore(std::string queue, ConsumerOptions options, Callbacks callbacks,
                           std::shared_ptr<IoMailbox> mailbox, ConsumerOwner* owner)
    : queue_(std::move(queue)),
      options_(std::move(options)),
      callbacks_(std::move(callbacks)),
      mailbox_(std::move(mailbox)),
      owner_(owner),
      has_default_prefetch_(!options_.prefetch && !options_.no_ack),
      prefetch_(options_.prefetch.value_or(0)) {
  if (has_default_prefetch_) window_.emplace();
  if (is_worker_pool()) jobs_.emplace(callbacks_.workers);
}

// ---- fetching deliveries

Result<Deliveries> ConsumerCore::next_batch(std::size_t max, std::chrono::milliseconds timeout) {
  if (is_inherited()) return inherited_error();
  std::unique_lock lock(mutex_);
  wait_for_delivery(lock, timeout);
  if (stopped_) return Error{ErrorCode::kClosed, queue_, "the consumer is closed"};
  if (!has_available()) {
    if (ended_) return *ended_;
    if (std::exchange(descriptor_is_readable_, false)) descriptor_->clear();
    const std::string source = queue_.empty() ? "" : fmt::format(" from queue '{}'", queue_);
    return Error{ErrorCode::kTimeout, queue_,
                 fmt::format("no message arrived{} within {} ms", source, timeout.count())};
  }
  Deliveries taken = pop(std::max<std::size_t>(max, 1));
  const bool must_report = received_due_ > received_reported_;
  if (must_report || (buffer_.empty() && !settled_.empty())) mark_dirty(lock, buffer_.empty());
  return taken;
}

void ConsumerCore::wait_for_delivery(std::unique_lock<std::mutex>& lock,
                                     std::chrono::milliseconds timeout) {
  std::optional<TimePoint> deadline;  // unset until needed, to spare a busy consumer the clock
  for (bool timed_out = false; !stopped_;) {
    drop_requeued();
    if (has_available()) {
      const BufferedFrame& front = buffer_.front();
      if (front.frame == nullptr) {
        buffer_.pop_front();
        lock.unlock();
        callbacks_.on_gap();
      } else if (jobs_ && jobs_->blocks(front.frame->key(front.next))) {
        release_unstartable();
        mark_dirty(lock, /*urgent=*/true);
      } else {
        return;
      }
      lock.lock();
      continue;
    }
    if (ended_ || timed_out) return;
    note_waiting(lock);
    if (stopped_ || is_ready_locked()) continue;
    if (!deadline) deadline = std::chrono::steady_clock::now() + bounded_timeout(timeout);
    timed_out = arrived_.wait_until(lock, *deadline) == std::cv_status::timeout;
  }
}

void ConsumerCore::note_waiting(std::unique_lock<std::mutex>& lock) {
  if (!window_ || is_paused_ || must_rewind_) return;
  window_->on_waiting();
  if (!window_->is_too_small()) return;
  mark_dirty(lock, /*urgent=*/true);
  lock.lock();
}

Deliveries ConsumerCore::pop(std::size_t max) {
  BufferedFrame& front = buffer_.front();
  const std::uint32_t first = front.next;
  const auto count = static_cast<std::uint32_t>(std::min<std::size_t>(max, front.end - first));
  Deliveries taken = front.frame->view(first, count);
  front.next += count;
  if (const auto offset = front.frame->offset(front.next - 1); offset && !options_.no_ack)
    next_offset_ = *offset + 1;
  buffered_messages_ -= count;
  if (!options_.no_ack) {
    const NumberRange tags{front.frame->tag(first), front.frame->tag(front.next - 1)};
    held_.add(tags);
    if (window_) window_->on_taken(tags);
    if (jobs_) jobs_->start({front.frame->session(), tags.first}, front.frame->key(first));
  }
  if (front.next == front.end) {
    buffered_bytes_ -= front.bytes;
    buffer_.pop_front();
  }
  note_taken();
  return taken;
}

void ConsumerCore::note_taken() {
  if (buffered_bytes_ <= kBufferBytes) received_due_ = last_tag_;
}

void ConsumerCore::drop_requeued() {
  // With no_ack, the buffer has the only copy of the messages.
  if (!options_.no_ack && !buffer_.empty() && has_ended(buffer_.front().frame->session()))
    clear_buffer();
}

void ConsumerCore::clear_buffer() {
  buffer_.clear();
  buffered_messages_ = 0;
  buffered_bytes_ = 0;
}

// ---- the prefetch window

std::optional<ConsumerCore::Window> ConsumerCore::update_window(TimePoint now) {
  const std::lock_guard lock(mutex_);
  if (!adjusts_prefetch()) return std::nullopt;
  if (!window_) return Window{prefetch_locked(), std::nullopt};
  window_->update(now, buffered_messages_);
  return Window{window_->size(), window_->deadline()};
}

void ConsumerCore::on_window_applied(std::uint32_t size, Duration round_trip) {
  std::unique_lock lock(mutex_);
  if (!adjusts_prefetch()) return;
  if (window_) window_->on_applied(size, round_trip);
  const std::uint64_t limit = std::max(size, prefetch_locked());
  const std::uint64_t kept = limit - std::min(limit, window_ ? window_->held() : jobs_->counted());
  // A stream does not deliver a released message again.
  if (buffered_messages_ <= kept || next_offset_) return;
  release_buffered(kept);
  mark_dirty(lock, /*urgent=*/true);
}

bool ConsumerCore::has_default_prefetch() const {
  const std::lock_guard lock(mutex_);
  return has_default_prefetch_;
}

void ConsumerCore::lift_default_prefetch() {
  const std::lock_guard lock(mutex_);
  window_.reset();
}

void ConsumerCore::fix_prefetch(std::uint32_t prefetch) {
  const std::lock_guard lock(mutex_);
  has_default_prefetch_ = false;
  window_.reset();
  prefetch_ = prefetch;
}

std::uint32_t ConsumerCore::prefetch() const {
  const std::lock_guard lock(mutex_);
  return prefetch_locked();
}

std::uint32_t ConsumerCore::prefetch_locked() const {
  if (window_) return window_->size();
  if (!adjusts_prefetch()) return prefetch_;
  return prefetch_ - std::min(prefetch_ - 1, jobs_->uncounted());
}

// ---- settling

void ConsumerCore::settle(const DeliveredFrame& frame, const SettledRange& range) {
  if (options_.no_ack || is_inherited()) return;
  std::unique_lock lock(mutex_);
  if (frame.session() == session_) settle_locked(lock, &frame, range);
}

void ConsumerCore::release(std::uint64_t session, NumberRange tags) {
  if (options_.no_ack || is_inherited()) return;
  std::unique_lock lock(mutex_);
  if (session == session_)
    settle_locked(lock, nullptr, {tags.first, tags.last, v1::OUTCOME_RELEASE});
}

void ConsumerCore::settle_locked(std::unique_lock<std::mutex>& lock, const DeliveredFrame* frame,
                                 const SettledRange& range) {
  collect(range);
  if (range.outcome != v1::OUTCOME_EXTEND) {
    note_settled(frame, {range.first, range.last});
    drop_held({range.first, range.last});
  }
  const bool is_return =
      range.outcome == v1::OUTCOME_REQUEUE || range.outcome == v1::OUTCOME_RELEASE;
  // Without a window, the queue has a tight limit, which would drop the released messages.
  must_rewind_ |= is_return && client_keeps_order_ && window_ && !is_worker_pool();
  // If no deliveries are buffered, skip the batching delay: the broker may have reached the
  // prefetch limit and be waiting for this ack.
  mark_dirty(lock,
             settled_.tags() >= urgent_tags(prefetch_locked()) || buffer_.empty() || must_rewind_);
}

void ConsumerCore::warn_of_ignored_delay() {
  if (has_warned_.test_and_set()) return;
  const std::string text = fmt::format(
      "segue: warning: stream {} does not redeliver, so the retry delay has no effect; publish the "
      "message to a queue to retry it\n",
      in_quotes(queue_));
  (void)std::fputs(text.c_str(), stderr);
}

void ConsumerCore::collect(const SettledRange& range) {
  if (revocations_.tags().empty()) return settled_.add(range);
  const auto add = [&](NumberRange tags, bool was_revoked) {
    if (tags.first > tags.last) return;
    SettledRange part = range;
    part.first = tags.first;
    part.last = tags.last;
    part.was_revoked = was_revoked;
    settled_.add(part);
  };
  std::uint64_t next = range.first;
  for (const NumberRange tags : ranges_within(revocations_.tags(), {range.first, range.last})) {
    add({next, tags.first - 1}, /*was_revoked=*/false);
    add(tags, /*was_revoked=*/true);
    next = tags.last + 1;
  }
  add({next, range.last}, /*was_revoked=*/false);
}

void ConsumerCore::note_settled(const DeliveredFrame* frame, NumberRange tags) {
  if (window_) window_->on_settled(tags);
  if (jobs_) jobs_->on_settled({session_, tags.first}, revocations_.tags().contains(tags.first));
  if (frame == nullptr || revocations_.tags().empty()) return;
  for (std::uint64_t i = 0; i < tags.count(); ++i) {
    if (const std::optional<RevokeReason> reason = revocations_.reason(tags.first + i))
      frame->keep_revocation(tags.first + i, *reason);
  }
}

void ConsumerCore::drop_held(NumberRange tags) {
  held_.remove(tags);
  if (!revocations_.empty()) revocations_.remove(tags);
  if (stopped_) arrived_.notify_all();  // for wait_for_jobs()
}

void ConsumerCore::release_buffered(std::size_t kept) {
  while (buffered_messages_ > kept) {
    BufferedFrame& newest = buffer_.back();
    const auto count = static_cast<std::uint32_t>(
        std::min<std::size_t>(buffered_messages_ - kept, newest.end - newest.next));
    const NumberRange tags{newest.frame->tag(newest.end - count),
                           newest.frame->tag(newest.end - 1)};
    collect(
        {.first = tags.first, .last = tags.last, .outcome = v1::OUTCOME_RELEASE, .unseen = true});
    revocations_.remove(tags);
    newest.end -= count;
    buffered_messages_ -= count;
    if (newest.next < newest.end) break;
    buffered_bytes_ -= newest.bytes;
    buffer_.pop_back();
  }
  note_taken();
}

void ConsumerCore::mark_dirty(std::unique_lock<std::mutex>& lock, bool urgent) {
  const bool first = !dirty_;
  const bool more_urgent = urgent && !urgent_;
  dirty_ = true;
  urgent_ = urgent_ || urgent;
  // An application that has settled its last job has time to send, which saves waking a thread.
  const bool is_idle = more_urgent && !settled_.empty() && buffer_.empty() && held_.empty();
  lock.unlock();
  if (first) mailbox_->add_dirty(shared_from_this());
  if (is_idle) {
    mailbox_->send_or_wake();
  } else if (first || more_urgent) {
    mailbox_->wake();
  }
}

std::future<Status> ConsumerCore::settle_confirmed(const DeliveredFrame& frame,
                                                   const SettledRange& range) {
  const std::uint64_t session = frame.session();
  auto done = std::make_shared<std::promise<Status>>();
  std::future<Status> future = done->get_future();
  if (is_inherited() || options_.no_ack) {
    done->set_value(is_inherited() ? Status(inherited_error()) : Status());
    return future;
  }
  if (std::unique_lock lock(mutex_); session == session_) {
    note_settled(&frame, {range.first, range.last});
    if (adjusts_prefetch()) mark_dirty(lock, /*urgent=*/false);
  }
  const bool posted = mailbox_->post([self = shared_from_this(), session, range, done] {
    // Only now, because the connection must not move before it has sent this settlement.
    if (const std::lock_guard lock(self->mutex_); session == self->session_)
      self->drop_held({range.first, range.last});
    self->owner_->settle_confirmed(self->number_, session, range, done);
  });
  if (!posted) done->set_value(Error{ErrorCode::kClosed, queue_, "the connection is closed"});
  return future;
}

std::optional<TimePoint> ConsumerCore::take_outgoing(std::uint64_t session, TimePoint now, bool all,
                                                     Outgoing& out) {
  const std::lock_guard lock(mutex_);
  if (session != session_ || session == 0) {
    settled_.clear();  // drop the ended session's acks; the broker redelivers those messages
    dirty_ = urgent_ = false;
    dirty_since_.reset();
    return std::nullopt;
  }
  if (!dirty_since_) dirty_since_ = now;
  const bool must_report = received_due_ > received_reported_;
  const bool due = all || urgent_ || now - *dirty_since_ >= kMaxAckDelay ||
                   (must_report && unreported_bytes_ >= kReceivedStep);
  if (!due) return *dirty_since_ + kMaxAckDelay;
  out.settled = settled_.take();
  if (must_report) {
    received_reported_ = received_due_;
    unreported_bytes_ = 0;
    // The broker treats a settled delivery tag as received, so a separate Received frame is needed
    // only for a higher tag.
    if (out.settled.empty() || out.settled.back().last < received_reported_) {
      out.received = received_reported_;
    }
  }
  dirty_ = urgent_ = false;
  dirty_since_.reset();
  return std::nullopt;
}

// ---- revocation

std::optional<RevokeReason> ConsumerCore::revoked(const DeliveredFrame& frame,
                                                  std::uint64_t tag) const {
  if (options_.no_ack) return std::nullopt;
  if (is_inherited()) return RevokeReason::kSessionEnded;
  const std::lock_guard lock(mutex_);
  return revoked_locked(frame, tag);
}

std::optional<RevokeReason> ConsumerCore::revoked_locked(const DeliveredFrame& frame,
                                                         std::uint64_t tag) const {
  if (const std::optional<RevokeReason> kept = frame.kept_revocation(tag)) return kept;
  if (has_ended(frame.session())) return RevokeReason::kSessionEnded;
  return revocations_.reason(tag);
}

std::stop_token ConsumerCore::stop_token(const DeliveredFrame& frame, std::uint64_t tag) {
  if (options_.no_ack) return {};
  if (!is_inherited()) {
    const std::lock_guard lock(mutex_);
    if (!revoked_locked(frame, tag))
      return held_.contains(tag) ? revocations_.token(tag) : std::stop_token();
  }
  std::stop_source stopped;
  stopped.request_stop();
  return stopped.get_token();
}

void ConsumerCore::revoke(const google::protobuf::RepeatedPtrField<v1::Range>& ranges,
                          RevokeReason reason, StopSources& stops) {
  if (options_.no_ack) return;
  std::unique_lock lock(mutex_);
  for (const v1::Range& range : ranges) {
    for (const NumberRange tags : unsettled_within({range.first(), range.last()})) {
      revocations_.add(tags, reason, stops);
      if (!jobs_ || reason == RevokeReason::kCancelled) continue;
      jobs_->on_uncounted(session_, tags);
      if (window_) window_->on_uncounted(tags);
    }
  }
  if (!jobs_) return;
  release_unstartable();
  release_revoked_jobs();
  mark_dirty(lock, /*urgent=*/true);
}

std::vector<NumberRange> ConsumerCore::unsettled_within(NumberRange tags) const {
  std::vector<NumberRange> parts = ranges_within(held_, tags);
  auto at = std::ranges::partition_point(buffer_, [&](const BufferedFrame& entry) {
    return entry.frame->tag(entry.end - 1) < tags.first;
  });
  for (; at != buffer_.end(); ++at) {
    const NumberRange part{std::max(tags.first, at->frame->tag(at->next)),
                           std::min(tags.last, at->frame->tag(at->end - 1))};
    if (part.first > part.last) break;
    parts.push_back(part);
  }
  return parts;
}

void ConsumerCore::end_session(StopSources& stops) {
  const std::lock_guard lock(mutex_);
  revocations_.end_session(stops);
  if (!jobs_) return;
  jobs_->on_uncounted(session_, {0, std::numeric_limits<std::uint64_t>::max()});
  arrived_.notify_all();
}

bool ConsumerCore::has_unsettled() const {
  const std::lock_guard lock(mutex_);
  return !options_.no_ack && (!held_.empty() || !buffer_.empty());
}

// ---- a pool of workers

bool ConsumerCore::end_job(const DeliveredFrame& frame, std::uint64_t tag) {
  std::unique_lock lock(mutex_);
  const std::uint32_t uncounted = jobs_->uncounted();
  const bool is_settled = jobs_->end({frame.session(), tag});
  if (jobs_->uncounted() < uncounted) mark_dirty(lock, /*urgent=*/true);  // the limit can rise
  return is_settled;
}

void ConsumerCore::settle_job(const DeliveredFrame& frame, const SettledRange& outcome) {
  const std::uint64_t tag = outcome.first;
  std::unique_lock lock(mutex_);
  if (frame.session() != session_ || !held_.contains(tag)) return;
  if (revocations_.tags().contains(tag))
    return settle_locked(lock, &frame, {tag, tag, v1::OUTCOME_RELEASE});
  settle_locked(lock, &frame, outcome);
}

void ConsumerCore::wait_for_jobs() {
  std::unique_lock lock(mutex_);
  arrived_.wait(lock, [this] { return held_.empty() || has_ended(session_); });
}

bool ConsumerCore::is_saturated() const {
  if (!is_worker_pool()) return false;
  const std::lock_guard lock(mutex_);
  return jobs_->is_saturated();
}

void ConsumerCore::release_unstartable() {
  for (const BufferedFrame& entry : std::exchange(buffer_, {})) {
    const std::size_t earlier = buffer_.size();
    for (std::uint32_t i = entry.next; i < entry.end; ++i) {
      const std::uint64_t tag = entry.frame->tag(i);
      const bool is_revoked = revocations_.tags().contains(tag);
      if (is_revoked || jobs_->blocks(entry.frame->key(i))) {
        collect({.first = tag,
                 .last = tag,
                 .outcome = v1::OUTCOME_RELEASE,
                 .delay_ms = is_revoked ? 0 : kBusyKeyDelayMs,
                 .unseen = true});
        revocations_.remove({tag, tag});
        --buffered_messages_;
      } else if (buffer_.size() > earlier && buffer_.back().end == i) {
        ++buffer_.back().end;
      } else {
        buffer_.push_back({entry.frame, i, i + 1, 0});
      }
    }
    if (buffer_.size() > earlier) {
      buffer_.back().bytes = entry.bytes;
    } else {
      buffered_bytes_ -= entry.bytes;
    }
  }
  note_taken();
}

void ConsumerCore::release_revoked_jobs() {
  const RangeSet revoked = revocations_.tags();
  for (const auto& [first, last] : revoked.ranges()) {
    for (std::uint64_t tag = first; tag <= last; ++tag) {
      if (jobs_->contains({session_, tag})) continue;
      collect({tag, tag, v1::OUTCOME_RELEASE});
      note_settled(nullptr, {tag, tag});
      drop_held({tag, tag});
    }
  }
}

// ---- the I/O thread's side

void ConsumerCore::restart(std::uint64_t session, std::uint64_t number) {
  const std::lock_guard lock(mutex_);
  session_ = session;
  number_ = number;
  drop_requeued();
  last_tag_ = received_due_ = received_reported_ = 0;
  unreported_bytes_ = 0;
  settled_.clear();
  held_ = {};
  is_paused_ = must_rewind_ = false;
  if (has_default_prefetch_) window_.emplace();
}

void ConsumerCore::set_paused(bool paused) {
  std::unique_lock lock(mutex_);
  is_paused_ = paused && !options_.no_ack;
  if (paused) must_rewind_ = false;
  lock.unlock();
  if (!paused) notify_ready();
}

void ConsumerCore::release_if_paused() {
  std::unique_lock lock(mutex_);
  if (!is_paused_ || next_offset_ || buffer_.empty()) return;
  release_buffered(0);
  mark_dirty(lock, /*urgent=*/true);
}

bool ConsumerCore::must_rewind() const {
  const std::lock_guard lock(mutex_);
  return must_rewind_;
}

bool ConsumerCore::has_jobs() const {
  const std::lock_guard lock(mutex_);
  return !held_.empty();
}

bool ConsumerCore::has_unsent() const {
  const std::lock_guard lock(mutex_);
  return !settled_.empty();
}

void ConsumerCore::note_fetched(std::uint64_t tag) {
  const std::lock_guard lock(mutex_);
  if (!options_.no_ack) held_.add({tag, tag});
}

void ConsumerCore::report_gap() {
  if (callbacks_.on_gap == nullptr) return;
  {
    const std::lock_guard lock(mutex_);
    if (buffer_.empty() || buffer_.back().frame != nullptr) buffer_.emplace_back();
  }
  notify_ready();
}

std::optional<std::uint64_t> ConsumerCore::next_offset() const {
  const std::lock_guard lock(mutex_);
  return next_offset_;
}

void ConsumerCore::start_at(std::uint64_t offset) {
  const std::lock_guard lock(mutex_);
  if (!next_offset_) next_offset_ = offset;
}

segue::Status ConsumerCore::deliver(DeliveredFramePtr frame) {
  std::unique_lock lock(mutex_);
  if (frame->first_tag() <= last_tag_ && number_ != 0) {
    return {Code::kFrameError, fmt::format("delivery: tag {} is out of order after tag {}",
                                           frame->first_tag(), last_tag_)};
  }
  last_tag_ = frame->last_tag();
  client_keeps_order_ = frame->client_keeps_order();
  if (!next_offset_) next_offset_ = frame->offset(0);
  // With no_ack, the buffer outlasts a reconnect, so the stream must continue after it.
  if (const auto offset = frame->offset(frame->count() - 1); offset && options_.no_ack)
    next_offset_ = *offset + 1;
  buffered_messages_ += frame->count();
  buffered_bytes_ += frame->body_bytes();
  unreported_bytes_ += frame->body_bytes();
  const std::uint32_t count = frame->count();
  const std::uint64_t bytes = frame->body_bytes();
  bool has_busy_key = false;
  for (std::uint32_t i = 0; jobs_ && i < count; ++i) has_busy_key |= jobs_->blocks(frame->key(i));
  buffer_.push_back({std::move(frame), 0, count, bytes});
  if (has_busy_key) release_unstartable();
  if (window_) window_->on_delivered(buffered_messages_);
  if (buffered_bytes_ <= kBufferBytes) received_due_ = last_tag_;
  mark_dirty(lock, /*urgent=*/has_busy_key);
  notify_ready();
  return segue::Status::ok();
}

void ConsumerCore::cancel(const Error& reason) {
  {
    const std::lock_guard lock(mutex_);
    if (ended_) return;
    ended_ = reason;
    cancelled_ = true;
  }
  notify_ready();
  if (!has_handler() && options_.on_cancelled) options_.on_cancelled(reason);
}

void ConsumerCore::close(const Error& reason) {
  {
    const std::lock_guard lock(mutex_);
    if (!ended_) ended_ = reason;
    session_ = 0;
    clear_buffer();
  }
  notify_ready();
}

// ---- the poller

void ConsumerCore::notify_ready() {
  std::unique_lock lock(mutex_);
  const std::function<void()> callback = std::exchange(on_ready_, nullptr);
  signal_descriptor();
  lock.unlock();
  arrived_.notify_all();
  if (callback) callback();
}

void ConsumerCore::signal_descriptor() {
  if (descriptor_ && !std::exchange(descriptor_is_readable_, true)) descriptor_->signal();
}

Result<int> ConsumerCore::descriptor() {
  if (is_inherited()) return inherited_error();
  const std::lock_guard lock(mutex_);
  if (descriptor_ == nullptr) {
    descriptor_ = Wakeup::create();
    if (descriptor_ == nullptr)
      return Error{ErrorCode::kResourceError, queue_, out_of_descriptors().message()};
    // The application may already hold its whole window, which only its next call can show.
    if (stopped_ || is_ready_locked() || (window_ && window_->held() > 0)) signal_descriptor();
  }
  return descriptor_->fd();
}

bool ConsumerCore::is_ready() const {
  const std::lock_guard lock(mutex_);
  return is_ready_locked();
}

bool ConsumerCore::claim_for_poller() {
  const std::lock_guard lock(mutex_);
  return !std::exchange(has_poller_, true);
}

void ConsumerCore::call_when_ready(std::function<void()> callback) {
  std::unique_lock lock(mutex_);
  if (buffer_.empty()) note_waiting(lock);
  if (!is_ready_locked()) {
    on_ready_ = std::move(callback);
    return;
  }
  lock.unlock();
  callback();
}

// ---- the handler

void ConsumerCore::start_handler() {
  if (!has_handler()) return;
  thread_ = std::thread([self = shared_from_this()] { self->run_handler(); });
}

void ConsumerCore::run_handler() {
  while (true) {
    // Take one delivery at a time, so that the rest stay in the buffer, from where closing the
    // consumer returns them to the queue.
    const Result<Deliveries> taken = next_batch(1, std::chrono::milliseconds::max());
    if (taken) {
      const Delivery delivery = (*taken)[0];
      callbacks_.handler(delivery);
      if (options_.auto_ack) delivery.ack();
      continue;
    }
    std::unique_lock lock(mutex_);
    const bool must_report = cancelled_ && !stopped_;
    lock.unlock();
    if (must_report && options_.on_cancelled) options_.on_cancelled(taken.error());
    return;
  }
}

void ConsumerCore::stop_deliveries() {
  {
    const std::lock_guard lock(mutex_);
    stopped_ = true;
    signal_descriptor();
  }
  arrived_.notify_all();
}

void ConsumerCore::join_handler() {
  if (!thread_.joinable()) return;
  // A handler may close its own consumer. The thread then exits when the handler returns.
  if (thread_.get_id() == std::this_thread::get_id()) {
    thread_.detach();
  } else {
    thread_.join();
  }
}

void ConsumerCore::requeue_buffered() {
  std::unique_lock lock(mutex_);
  drop_requeued();
  if (options_.no_ack || buffer_.empty()) return clear_buffer();
  release_buffered(0);
  mark_dirty(lock, /*urgent=*/true);
}

std::optional<Error> ConsumerCore::cancelled() const {
  if (is_inherited()) return inherited_error();
  const std::lock_guard lock(mutex_);
  if (!cancelled_) return std::nullopt;
  return ended_;
}

std::size_t ConsumerCore::buffered() const {
  if (is_inherited()) return 0;
  const std::lock_guard lock(mutex_);
  return buffered_messages_;
}

}  // namespace segue::client
