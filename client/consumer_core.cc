#include "client/consumer_core.h"

#include <fmt/format.h>

#include <algorithm>
#include <limits>
#include <utility>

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

std::uint64_t urgent_tags(const ConsumerOptions& options) {
  if (options.prefetch == 0) return kUrgentTags;
  return std::clamp<std::uint64_t>(options.prefetch / 4, 1, kUrgentTags);
}

}  // namespace

ConsumerCore::ConsumerCore(std::uint64_t number, std::string queue, ConsumerOptions options,
                           Consumer::Handler handler, std::shared_ptr<IoMailbox> mailbox,
                           ConsumerOwner* owner)
    : number_(number),
      queue_(std::move(queue)),
      options_(std::move(options)),
      handler_(std::move(handler)),
      mailbox_(std::move(mailbox)),
      owner_(owner),
      urgent_tags_(urgent_tags(options_)) {}

// ---- fetching deliveries

Result<Deliveries> ConsumerCore::next_batch(std::size_t max, std::chrono::milliseconds timeout) {
  std::unique_lock lock(mutex_);
  arrived_.wait_for(lock, timeout, [&] { return stopped_ || ended_ || !buffer_.empty(); });
  if (stopped_) return Error{ErrorCode::kClosed, queue_, "the consumer is closed"};
  if (buffer_.empty()) {
    if (ended_) return *ended_;
    return Error{
        ErrorCode::kTimeout, queue_,
        fmt::format("no message arrived from queue '{}' within {} ms", queue_, timeout.count())};
  }
  Deliveries taken = pop(std::max<std::size_t>(max, 1));
  const bool must_report = received_due_ > received_reported_;
  if (must_report || (buffer_.empty() && !settled_.empty())) mark_dirty(lock, buffer_.empty());
  return taken;
}

Deliveries ConsumerCore::pop(std::size_t max) {
  BufferedFrame& front = buffer_.front();
  const std::uint32_t first = front.next;
  const auto count =
      static_cast<std::uint32_t>(std::min<std::size_t>(max, front.frame->count() - first));
  Deliveries taken = front.frame->view(first, count);
  front.next += count;
  if (const auto offset = front.frame->offset(front.next - 1)) next_offset_ = *offset + 1;
  buffered_messages_ -= count;
  if (front.next == front.frame->count()) {
    buffered_bytes_ -= front.frame->body_bytes();
    buffer_.pop_front();
  }
  note_taken();
  return taken;
}

void ConsumerCore::note_taken() {
  if (buffered_bytes_ <= kBufferBytes) received_due_ = last_tag_;
}

// ---- settling

void ConsumerCore::settle(std::uint64_t session, const SettledRange& range) {
  if (options_.no_ack) return;
  std::unique_lock lock(mutex_);
  if (session != session_) return;
  settled_.add(range);
  // If no deliveries are buffered, skip the batching delay: the broker may have reached the
  // prefetch limit and be waiting for this ack.
  mark_dirty(lock, settled_.tags() >= urgent_tags_ || buffer_.empty());
}

void ConsumerCore::mark_dirty(std::unique_lock<std::mutex>& lock, bool urgent) {
  const bool first = !dirty_;
  const bool more_urgent = urgent && !urgent_;
  dirty_ = true;
  urgent_ = urgent_ || urgent;
  lock.unlock();
  if (first) {
    mailbox_->add_dirty(shared_from_this());
  } else if (more_urgent) {
    mailbox_->wake();
  }
}

std::future<Status> ConsumerCore::settle_confirmed(std::uint64_t session,
                                                   const SettledRange& range) {
  auto done = std::make_shared<std::promise<Status>>();
  std::future<Status> future = done->get_future();
  if (options_.no_ack) {
    done->set_value({});
    return future;
  }
  const bool posted = mailbox_->post([owner = owner_, number = number_, session, range, done] {
    owner->settle_confirmed(number, session, range, done);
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

// ---- the I/O thread's side

void ConsumerCore::begin_session(std::uint64_t session) {
  std::deque<BufferedFrame> discarded;
  const std::lock_guard lock(mutex_);
  session_ = session;
  if (session == 0) return;
  discarded.swap(buffer_);
  buffered_messages_ = 0;
  buffered_bytes_ = 0;
  last_tag_ = received_due_ = received_reported_ = 0;
  unreported_bytes_ = 0;
  settled_.clear();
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
  if (!next_offset_) next_offset_ = frame->offset(0);
  buffered_messages_ += frame->count();
  buffered_bytes_ += frame->body_bytes();
  unreported_bytes_ += frame->body_bytes();
  buffer_.push_back({std::move(frame), 0});
  if (buffered_bytes_ <= kBufferBytes) {
    received_due_ = last_tag_;
    mark_dirty(lock, false);
  } else {
    lock.unlock();
  }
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
  if (handler_ == nullptr && options_.on_cancelled) options_.on_cancelled(reason);
}

void ConsumerCore::close(const Error& reason) {
  std::deque<BufferedFrame> dropped;
  {
    const std::lock_guard lock(mutex_);
    if (!ended_) ended_ = reason;
    session_ = 0;
    buffered_messages_ = 0;
    dropped.swap(buffer_);
  }
  notify_ready();
}

// ---- the poller

void ConsumerCore::notify_ready() {
  std::unique_lock lock(mutex_);
  const std::function<void()> callback = std::exchange(on_ready_, nullptr);
  lock.unlock();
  arrived_.notify_all();
  if (callback) callback();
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
  if (!is_ready_locked()) {
    on_ready_ = std::move(callback);
    return;
  }
  lock.unlock();
  callback();
}

// ---- the handler

void ConsumerCore::start_handler() {
  if (handler_ == nullptr) return;
  thread_ = std::thread([self = shared_from_this()] { self->run_handler(); });
}

void ConsumerCore::run_handler() {
  while (true) {
    // Take one delivery at a time, so that the rest stay in the buffer, from where closing the
    // consumer returns them to the queue.
    const Result<Deliveries> taken = next_batch(1, std::chrono::hours(1));
    if (taken) {
      const Delivery delivery = (*taken)[0];
      handler_(delivery);
      if (options_.auto_ack) delivery.ack();
      continue;
    }
    if (taken.error().code == ErrorCode::kTimeout) continue;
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
  std::deque<BufferedFrame> back;
  std::unique_lock lock(mutex_);
  back.swap(buffer_);
  buffered_messages_ = 0;
  buffered_bytes_ = 0;
  if (back.empty() || options_.no_ack || session_ == 0) return;
  for (const BufferedFrame& arrived : back) {
    settled_.add(
        {arrived.frame->tag(arrived.next), arrived.frame->last_tag(), v1::OUTCOME_RELEASE});
  }
  mark_dirty(lock, true);
}

std::optional<Error> ConsumerCore::cancelled() const {
  const std::lock_guard lock(mutex_);
  if (!cancelled_) return std::nullopt;
  return ended_;
}

std::size_t ConsumerCore::buffered() const {
  const std::lock_guard lock(mutex_);
  return buffered_messages_;
}

}  // namespace segue::client
