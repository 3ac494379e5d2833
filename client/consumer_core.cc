#include "client/consumer_core.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdio>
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

constexpr NumberRange kAllIds{1, UINT64_MAX};

RevokeReason revoke_reason(v1::RevokeReason reason) {
  switch (reason) {
    case v1::REVOKE_REASON_TIMED_OUT:
      return RevokeReason::kTimedOut;
    case v1::REVOKE_REASON_CANCELLED:
      return RevokeReason::kCancelled;
    case v1::REVOKE_REASON_QUEUE_DELETED:
      return RevokeReason::kQueueDeleted;
    default:
      return RevokeReason::kRequeued;  // also for a reason from a newer router
  }
}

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
  if (must_report || (buffer_.empty() && ledger_.unsent() > 0)) mark_dirty(lock, buffer_.empty());
  return taken;
}

void ConsumerCore::wait_for_delivery(std::unique_lock<std::mutex>& lock,
                                     std::chrono::milliseconds timeout) {
  std::optional<TimePoint> deadline;  // unset until needed, to spare a busy consumer the clock
  for (bool timed_out = false; !stopped_;) {
    if (has_available()) {
      const DeliveryBuffer::Entry& front = buffer_.front();
      if (front.frame == nullptr) {
        buffer_.pop(0);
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
  const auto& [frame, first, end, bytes] = buffer_.front();
  const auto count = static_cast<std::uint32_t>(std::min<std::size_t>(max, end - first));
  Deliveries taken = frame->view(first, count);
  if (!options_.no_ack) {
    if (const auto offset = frame->offset(first + count - 1)) next_offset_ = *offset + 1;
    ledger_.take({frame->id(first), frame->id(first + count - 1)}, frame->key(first));
  }
  buffer_.pop(count);
  note_taken();
  return taken;
}

void ConsumerCore::note_taken() {
  if (buffer_.bytes() <= kBufferBytes) received_due_ = last_tag_;
}

// ---- the prefetch window

std::optional<ConsumerCore::Window> ConsumerCore::update_window(TimePoint now) {
  const std::lock_guard lock(mutex_);
  if (!adjusts_prefetch()) return std::nullopt;
  if (!window_) return Window{prefetch_locked(), std::nullopt};
  window_->update(now, buffer_.messages());
  return Window{window_->size(), window_->deadline()};
}

void ConsumerCore::on_window_applied(std::uint32_t size, Duration round_trip) {
  std::unique_lock lock(mutex_);
  if (!adjusts_prefetch()) return;
  if (window_) window_->on_applied(size, round_trip);
  const std::uint64_t limit = std::max(size, prefetch_locked());
  const std::uint64_t kept = limit - std::min(limit, window_ ? window_->held() : jobs_->counted());
  // A stream does not deliver a released message again.
  if (buffer_.messages() <= kept || next_offset_) return;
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
  settle_locked(lock, &frame, range);
}

void ConsumerCore::release(NumberRange ids) {
  if (options_.no_ack || is_inherited()) return;
  std::unique_lock lock(mutex_);
  settle_locked(lock, nullptr, {ids.first, ids.last, v1::OUTCOME_RELEASE});
}

void ConsumerCore::settle_locked(std::unique_lock<std::mutex>& lock, const DeliveredFrame* frame,
                                 const SettledRange& range) {
  const std::uint64_t unsent = ledger_.unsent();
  if (!is_stale()) ledger_.settle(frame, range);
  if (ledger_.unsent() == unsent) return;
  if (stopped_) arrived_.notify_all();  // for wait_for_jobs()
  const bool is_return =
      range.outcome == v1::OUTCOME_REQUEUE || range.outcome == v1::OUTCOME_RELEASE;
  // Without a window, the queue has a tight limit, which would drop the released messages.
  must_rewind_ |= is_return && client_keeps_order_ && window_ && !is_worker_pool();
  // If no deliveries are buffered, skip the batching delay: the broker may have reached the
  // prefetch limit and be waiting for this ack.
  mark_dirty(lock,
             ledger_.unsent() >= urgent_tags(prefetch_locked()) || buffer_.empty() || must_rewind_);
}

void ConsumerCore::warn_of_ignored_delay() {
  if (has_warned_.test_and_set()) return;
  const std::string text = fmt::format(
      "segue: warning: stream {} does not redeliver, so the retry delay has no effect; publish the "
      "message to a queue to retry it\n",
      in_quotes(queue_));
  (void)std::fputs(text.c_str(), stderr);
}

void ConsumerCore::release_buffered(std::size_t kept) {
  while (buffer_.messages() > kept)
    ledger_.release_unseen(buffer_.pop_newest(buffer_.messages() - kept));
  note_taken();
}

void ConsumerCore::mark_dirty(std::unique_lock<std::mutex>& lock, bool urgent) {
  const bool first = !dirty_;
  const bool more_urgent = urgent && !urgent_;
  dirty_ = true;
  urgent_ = urgent_ || urgent;
  // An application that has settled its last job has time to send, which saves waking a thread.
  const bool is_idle =
      more_urgent && ledger_.unsent() > 0 && buffer_.empty() && ledger_.held().empty();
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
  auto done = std::make_shared<std::promise<Status>>();
  std::future<Status> future = done->get_future();
  if (is_inherited() || options_.no_ack) {
    done->set_value(is_inherited() ? Status(inherited_error()) : Status());
    return future;
  }
  {
    // The deliveries stay held, because the connection must send this settlement or claim them.
    std::unique_lock lock(mutex_);
    ledger_.note_settled(&frame, {range.first, range.last});
    if (adjusts_prefetch()) mark_dirty(lock, /*urgent=*/false);
  }
  const bool posted = mailbox_->post([self = shared_from_this(), range, done] {
    self->owner_->settle_confirmed(self, range, done);
  });
  if (!posted) done->set_value(Error{ErrorCode::kClosed, queue_, "the connection is closed"});
  return future;
}

Result<std::vector<SettledRange>> ConsumerCore::take_confirmed(std::uint64_t session,
                                                               const SettledRange& range,
                                                               TimePoint now) {
  std::unique_lock lock(mutex_);
  bool is_lost = is_stale();
  for (std::uint64_t id = range.first; id <= range.last && ledger_.claims().is_old(id); ++id)
    is_lost |= ledger_.is_lost(id);
  if (is_lost) {
    settle_locked(lock, nullptr, range);  // a claim may have kept part of a batch
    return Error{ErrorCode::kDisconnected, queue_,
                 "the connection was lost after this delivery; the message will be redelivered"};
  }
  if (!may_send(session)) return std::vector<SettledRange>();
  std::vector<SettledRange> tags = ledger_.settle_now(range, now);
  if (stopped_) arrived_.notify_all();  // for wait_for_jobs()
  if (tags.empty())
    return Error{ErrorCode::kPreconditionFailed, queue_, "the delivery is already settled"};
  return tags;
}

std::optional<TimePoint> ConsumerCore::take_outgoing(std::uint64_t session, TimePoint now,
                                                     TimePoint last_heard, bool all,
                                                     Outgoing& out) {
  const std::lock_guard lock(mutex_);
  if (!may_send(session)) {
    dirty_ = urgent_ = false;
    dirty_since_.reset();
    return std::nullopt;
  }
  if (!dirty_since_) dirty_since_ = now;
  const bool must_report = received_due_ > received_reported_;
  const bool due = all || urgent_ || now - *dirty_since_ >= kMaxAckDelay ||
                   (must_report && unreported_bytes_ >= kReceivedStep);
  if (!due) return *dirty_since_ + kMaxAckDelay;
  out.settled = ledger_.take_settlements(now);
  ledger_.claims().forget_acks(last_heard);
  const bool is_buffering = !options_.no_ack && !buffer_.empty();
  ledger_.claims().prune(ledger_.held(), is_buffering ? buffer_.front().ids().first : UINT64_MAX);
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

// ---- revocation and claims

bool ConsumerCore::has_ended(std::uint64_t id) const {
  if (is_inherited()) return true;
  const std::lock_guard lock(mutex_);
  return is_stale() || ledger_.is_lost(id);
}

std::optional<RevokeReason> ConsumerCore::revoked(const DeliveredFrame& frame,
                                                  std::uint64_t id) const {
  if (options_.no_ack) return std::nullopt;
  if (is_inherited()) return RevokeReason::kSessionEnded;
  const std::lock_guard lock(mutex_);
  return revoked_locked(frame, id);
}

std::optional<RevokeReason> ConsumerCore::revoked_locked(const DeliveredFrame& frame,
                                                         std::uint64_t id) const {
  if (const std::optional<RevokeReason> kept = frame.kept_revocation(id)) return kept;
  if (is_stale() || ledger_.is_lost(id)) return RevokeReason::kSessionEnded;
  return ledger_.revoked(id);
}

std::stop_token ConsumerCore::stop_token(const DeliveredFrame& frame, std::uint64_t id) {
  if (options_.no_ack) return {};
  if (!is_inherited()) {
    const std::lock_guard lock(mutex_);
    if (!revoked_locked(frame, id)) return ledger_.token(id);
  }
  std::stop_source stopped;
  stopped.request_stop();
  return stopped.get_token();
}

void ConsumerCore::revoke(const v1::Revoked& revoked, StopSources& stops) {
  if (options_.no_ack) return;
  std::unique_lock lock(mutex_);
  const RevokeReason reason = revoke_reason(revoked.reason());
  for (const v1::Range& tags : revoked.tags()) {
    for (const NumberRange ids : ledger_.claims().ids_of({tags.first(), tags.last()})) {
      if (revoked.reason() == v1::REVOKE_REASON_CLAIM_FAILED) ledger_.lose(ids, stops);
      for (const auto& parts : {ranges_within(ledger_.held(), ids), buffer_.within(ids)}) {
        for (const NumberRange part : parts) ledger_.revoke(part, reason, stops);
      }
    }
  }
  if (jobs_) {
    release_unstartable();
    ledger_.release_revoked_jobs();
  }
  if (stopped_) arrived_.notify_all();  // for wait_for_jobs()
  mark_dirty(lock, /*urgent=*/true);
}

void ConsumerCore::suspend(TimePoint last_heard, StopSources& stops) {
  const std::lock_guard lock(mutex_);
  session_ = 0;
  if (!options_.no_ack) buffer_.clear();  // with no_ack, the buffer has the only copy
  ledger_.suspend(last_heard, stops);
  arrived_.notify_all();  // for wait_for_jobs()
}

void ConsumerCore::write_claim(v1::Claim& claim) {
  const std::lock_guard lock(mutex_);
  ledger_.claims().write(claim);
}

void ConsumerCore::resume(Duration grace, TimePoint now, StopSources& stops) {
  if (grace == Duration::zero()) abandon_claim(stops);
  std::unique_lock lock(mutex_);
  const bool was_claiming = ledger_.claims().deadline().has_value();
  ledger_.claims().resume(grace, now);
  if (!was_claiming && !must_rewind_) return;
  const bool holds_window = window_ && window_->held() > 0;
  mark_dirty(lock, /*urgent=*/true);
  // The new window grows only once the application has asked for a message again.
  if (holds_window) notify_ready();
}

void ConsumerCore::abandon_claim(StopSources& stops) {
  const std::lock_guard lock(mutex_);
  ledger_.lose(kAllIds, stops);
  arrived_.notify_all();  // for wait_for_jobs()
}

std::optional<TimePoint> ConsumerCore::claim_deadline() const {
  const std::lock_guard lock(mutex_);
  return ledger_.claims().deadline();
}

bool ConsumerCore::can_claim() const {
  const std::lock_guard lock(mutex_);
  return ledger_.claims().is_accepted();
}

bool ConsumerCore::has_unsettled(TimePoint last_heard) const {
  const std::lock_guard lock(mutex_);
  return !options_.no_ack && (!ledger_.held().empty() || !buffer_.empty() || ledger_.unsent() > 0 ||
                              ledger_.claims().has_acks(last_heard));
}

// ---- a pool of workers

bool ConsumerCore::end_job(std::uint64_t id) {
  std::unique_lock lock(mutex_);
  const std::uint32_t uncounted = jobs_->uncounted();
  const bool is_settled = jobs_->end(id);
  if (jobs_->uncounted() < uncounted) mark_dirty(lock, /*urgent=*/true);  // the limit can rise
  return is_settled;
}

void ConsumerCore::settle_job(const DeliveredFrame& frame, const SettledRange& outcome) {
  const std::uint64_t id = outcome.first;
  std::unique_lock lock(mutex_);
  if (!ledger_.held().contains(id)) return;
  if (ledger_.revoked(id)) return settle_locked(lock, &frame, {id, id, v1::OUTCOME_RELEASE});
  settle_locked(lock, &frame, outcome);
}

void ConsumerCore::wait_for_jobs() {
  std::unique_lock lock(mutex_);
  arrived_.wait(lock, [this] { return ledger_.held().empty(); });
}

bool ConsumerCore::is_saturated() const {
  if (!is_worker_pool()) return false;
  const std::lock_guard lock(mutex_);
  return jobs_->is_saturated();
}

void ConsumerCore::release_unstartable() {
  buffer_.remove_if([this](const DeliveredFrame& frame, std::uint32_t message) {
    const std::uint64_t id = frame.id(message);
    const bool is_revoked = ledger_.revoked(id).has_value();
    if (!is_revoked && !jobs_->blocks(frame.key(message))) return false;
    ledger_.release_unseen({id, id}, is_revoked ? 0 : kBusyKeyDelayMs);
    return true;
  });
  note_taken();
}

// ---- the I/O thread's side

void ConsumerCore::restart(std::uint64_t session, std::uint64_t number) {
  const std::lock_guard lock(mutex_);
  session_ = session;
  number_ = number;
  last_tag_ = received_due_ = received_reported_ = 0;
  unreported_bytes_ = 0;
  is_paused_ = false;
  // A requeue that waits for the claim reaches the broker only after new deliveries have left it.
  must_rewind_ &= ledger_.claims().deadline().has_value();
  if (has_default_prefetch_) window_.emplace(ledger_.held());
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
  return !ledger_.held().empty();
}

bool ConsumerCore::has_unsent() const {
  const std::lock_guard lock(mutex_);
  return ledger_.unsent() > 0;
}

void ConsumerCore::note_fetched(const DeliveredFrame& frame) {
  const std::lock_guard lock(mutex_);
  ledger_.claims().on_delivered(frame.run());
  if (!options_.no_ack) ledger_.take(frame.run().ids, /*key=*/0);
}

void ConsumerCore::report_gap() {
  if (callbacks_.on_gap == nullptr) return;
  {
    const std::lock_guard lock(mutex_);
    buffer_.push_gap();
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
  if (frame->tag(0) <= last_tag_ && number_ != 0) {
    return {Code::kFrameError,
            fmt::format("delivery: tag {} is out of order after tag {}", frame->tag(0), last_tag_)};
  }
  last_tag_ = frame->run().tags().last;
  ledger_.claims().on_delivered(frame->run());
  client_keeps_order_ = frame->client_keeps_order();
  if (!next_offset_) next_offset_ = frame->offset(0);
  // With no_ack, the buffer outlasts a reconnect, so the stream must continue after it.
  if (const auto offset = frame->offset(frame->count() - 1); offset && options_.no_ack)
    next_offset_ = *offset + 1;
  unreported_bytes_ += frame->body_bytes();
  const std::uint32_t count = frame->count();
  bool has_busy_key = false;
  for (std::uint32_t i = 0; jobs_ && i < count; ++i) has_busy_key |= jobs_->blocks(frame->key(i));
  buffer_.push(std::move(frame));
  if (has_busy_key) release_unstartable();
  if (window_) window_->on_delivered(buffer_.messages());
  note_taken();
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
    buffer_.clear();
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
  if (options_.no_ack || buffer_.empty()) return buffer_.clear();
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
  return buffer_.messages();
}

}  // namespace segue::client
