#include "client/publish_window.h"

#include <fmt/format.h>

#include <algorithm>
#include <limits>
#include <utility>

#include "client/wire/header_writer.h"
#include "common/base/clock.h"
#include "common/text/number_format.h"

namespace segue::client {

namespace {

// A partly filled batch that reaches either size is sent without waiting for more messages.
constexpr std::uint32_t kReadyMessages = 128;
constexpr std::uint64_t kReadyBytes = 64 << 10;
// Limits the header bytes per batch, to keep the frame's protobuf part small.
constexpr std::size_t kMaxHeaderBytes = 256 << 10;
// A body of this size or more gets its own batch. Copying it into a shared batch would hold
// `mutex_` for too long.
constexpr std::size_t kSingleBytes = 64 << 10;
// Caps the initial buffer size. Larger batches grow their buffer.
constexpr std::size_t kLargestBuffer = std::size_t{1} << 20;

}  // namespace

PublishWindow::PublishWindow(const ConnectionOptions& options, std::function<void()> wake)
    : options_(options),
      wake_(std::move(wake)),
      // Add room for one more body, because the batch limit is checked only after appending.
      buffer_bytes_(std::min(options.max_batch_bytes, kLargestBuffer) + kSingleBytes),
      next_seq_(options.first_seq),
      settled_below_(options.first_seq),
      // Until the router reports its limit, only the protocol's 32-bit size field limits a message.
      max_message_bytes_(std::numeric_limits<std::int32_t>::max()) {}

Result<std::uint64_t> PublishWindow::publish(std::string_view header, std::string_view body,
                                             bool may_wait) {
  if (body.size() >= kSingleBytes) {
    SharedBytes copy = SharedBytes::from(std::string(body));
    Lock lock(mutex_);
    if (Status room = wait_for_room(lock, body.size(), may_wait); !room) return room.error();
    return append_single(lock, header, std::move(copy), nullptr);
  }
  Lock lock(mutex_);
  if (Status room = wait_for_room(lock, body.size(), may_wait); !room) return room.error();
  return append(lock, header, body, nullptr);
}

Result<std::uint64_t> PublishWindow::publish(Message&& message, OnSettled on_settled, bool may_wait,
                                             Receipt receipt) {
  const Result<std::string> wire = serialize_header(message.header);
  if (!wire) return wire.error();
  if (on_settled && receipt == nullptr && JobScope::current(*this) != nullptr)
    receipt = std::make_shared<std::atomic<bool>>(true);
  Listener listener{std::move(on_settled), std::move(receipt)};
  Lock lock(mutex_);
  const std::size_t size = message.body.size();
  if (Status room = wait_for_room(lock, size, may_wait); !room) return room.error();
  if (size < kSingleBytes) return append(lock, *wire, message.body, &listener);
  return append_single(lock, *wire, SharedBytes::from(std::move(message.body)), &listener);
}

void PublishWindow::refuse(JobPublishes& job, const Error& error, const Receipt& receipt) {
  const std::lock_guard lock(mutex_);
  job.on_refused(error, receipt);
}

void PublishWindow::end_job(JobPublishes& job, JobPublishes::Done done) {
  {
    const std::lock_guard lock(mutex_);
    job.on_return(std::move(done));
    if (!job.is_finished()) return;
  }
  job.finish();
}

void PublishWindow::report_later(const Error& error) {
  const std::lock_guard lock(mutex_);
  rejections_.on_ignored(error);
}

Status PublishWindow::check_size(std::size_t body_bytes) const {
  if (body_bytes <= max_message_bytes_) return {};
  return Error{ErrorCode::kContentTooLarge,
               {},
               fmt::format("the message has {} bytes, but the router accepts at most {}",
                           body_bytes, max_message_bytes_)};
}

bool PublishWindow::has_room(std::size_t body_bytes) const {
  if (in_flight_messages_ == 0) return true;
  return in_flight_messages_ < options_.max_in_flight_messages &&
         in_flight_bytes_ + body_bytes <= options_.max_in_flight_bytes;
}

bool PublishWindow::is_quarter_free() const {
  return in_flight_messages_ <=
             options_.max_in_flight_messages - options_.max_in_flight_messages / 4 &&
         in_flight_bytes_ <= options_.max_in_flight_bytes - options_.max_in_flight_bytes / 4;
}

Status PublishWindow::wait_for_room(Lock& lock, std::size_t body_bytes, bool may_wait) {
  if (refusing_) return refusal_;
  if (Status fits = check_size(body_bytes); !fits) return fits;
  if (has_room(body_bytes)) return {};
  const auto full = [&](std::string_view waited) {
    return Error{
        ErrorCode::kWindowFull,
        {},
        fmt::format("the publish window is full{}: {} ({} bytes); wait for confirms, or raise "
                    "max_in_flight_messages or max_in_flight_bytes",
                    waited, counted(in_flight_messages_, "unconfirmed message"), in_flight_bytes_)};
  };
  if (options_.when_full == WhenFull::kFail) return full("");
  if (!may_wait) {
    return Error{ErrorCode::kNotAllowed,
                 {},
                 "the publish window is full, and publish() cannot block on the I/O thread"};
  }
  ++publishers_waiting_;
  lock.unlock();
  wake_();
  lock.lock();
  const bool room = room_.wait_for(lock, options_.full_timeout,
                                   [&] { return refusing_ || has_room(body_bytes); });
  --publishers_waiting_;
  if (refusing_) return refusal_;
  if (!room) return full(fmt::format(" after {} ms", options_.full_timeout.count()));
  return {};
}

std::uint64_t PublishWindow::number_message(std::size_t body_bytes, Listener* listener) {
  ++in_flight_messages_;
  in_flight_bytes_ += body_bytes;
  if (listener != nullptr && listener->on_settled)
    callbacks_.emplace(next_seq_, std::move(listener->on_settled));
  if (JobScope* job = JobScope::current(*this)) {
    rejections_.on_job_publish(next_seq_, job->publishes(),
                               listener != nullptr ? std::move(listener->receipt) : nullptr);
  } else {
    rejections_.on_publish(next_seq_);
  }
  return next_seq_++;
}

std::uint64_t PublishWindow::append(Lock& lock, std::string_view header, std::string_view body,
                                    Listener* listener) {
  const std::uint64_t seq = number_message(body.size(), listener);
  if (!open_) open_ = std::make_unique<PublishBatch>(seq, buffer_bytes_, buffers_);
  const bool was_ready = ready(*open_);
  open_->append(header, body);
  const bool is_ready = ready(*open_);
  bool wake = open_->count() == 1 || is_ready != was_ready;
  if (open_->count() >= options_.max_batch_messages ||
      open_->body_bytes() >= options_.max_batch_bytes || open_->header_bytes() >= kMaxHeaderBytes) {
    seal_open();
    wake = true;
  }
  lock.unlock();
  if (wake) wake_();
  return seq;
}

std::uint64_t PublishWindow::append_single(Lock& lock, std::string_view header, SharedBytes body,
                                           Listener* listener) {
  const std::uint64_t seq = number_message(body.size(), listener);
  seal_open();
  open_ = std::make_unique<PublishBatch>(seq, 0, buffers_);
  open_->set_single(header, std::move(body));
  seal_open();
  lock.unlock();
  wake_();
  return seq;
}

bool PublishWindow::ready(const PublishBatch& batch) const {
  return batch.count() >= kReadyMessages || batch.body_bytes() >= kReadyBytes;
}

void PublishWindow::seal_open() {
  if (!open_) return;
  open_->seal();
  sealed_.push_back(std::move(open_));
}

bool PublishWindow::take(bool eager, std::vector<std::unique_ptr<PublishBatch>>& batches) {
  const std::lock_guard lock(mutex_);
  if (open_ && (eager || flush_requested_ || publishers_waiting_ > 0 || ready(*open_))) seal_open();
  flush_requested_ = false;
  for (auto& batch : sealed_) batches.push_back(std::move(batch));
  sealed_.clear();
  return open_ != nullptr;
}

void PublishWindow::set_max_message_bytes(std::uint64_t bytes) {
  const std::lock_guard lock(mutex_);
  max_message_bytes_ = std::min<std::uint64_t>(bytes, std::numeric_limits<std::int32_t>::max());
}

bool PublishWindow::has_publishers_to_wake() const {
  const std::lock_guard lock(mutex_);
  return publishers_waiting_ > 0 && has_room(0);
}

void PublishWindow::wake_publishers() {
  room_.notify_all();
}

void PublishWindow::refuse_publishes() {
  {
    const std::lock_guard lock(mutex_);
    refusing_ = true;
  }
  room_.notify_all();
}

namespace {

bool contains(const std::vector<SeqRange>& ranges, std::uint64_t seq) {
  return std::any_of(ranges.begin(), ranges.end(), [&](const SeqRange& range) {
    return range.first <= seq && seq <= range.last;
  });
}

std::uint64_t count_of(const std::vector<SeqRange>& ranges) {
  std::uint64_t count = 0;
  for (const SeqRange& range : ranges) count += range.count();
  return count;
}

}  // namespace

void PublishWindow::settle(const Settlement& settlement) {
  std::vector<Callback> callbacks;
  std::vector<std::shared_ptr<JobPublishes>> jobs;
  std::shared_ptr<const std::function<void(const ConfirmEvent&)>> on_confirm;
  {
    const std::lock_guard lock(mutex_);
    const std::uint64_t confirmed = count_of(settlement.confirmed);
    std::uint64_t rejected = 0;
    for (const Rejection& rejection : settlement.rejected) {
      rejected += rejection.seqs.count();
      rejections_.on_rejected(rejection, /*is_seen=*/all_have_callbacks(rejection.seqs));
    }
    for (const SeqRange& seqs : settlement.confirmed) rejections_.on_confirmed(seqs);
    in_flight_messages_ -= confirmed + rejected;
    in_flight_bytes_ -= settlement.bytes;
    confirmed_total_ += confirmed;
    rejected_total_ += rejected;
    if (!callbacks_.empty()) callbacks = take_callbacks(settlement);
    jobs = rejections_.take_finished();
    on_confirm = on_confirm_;
    if (publishers_waiting_ > 0 && is_quarter_free()) room_.notify_all();
  }
  for (const Callback& callback : callbacks) callback.call(callback.result);
  if (on_confirm && *on_confirm) {
    (*on_confirm)(
        {settlement.confirmed, settlement.unroutable, settlement.rejected, settlement.durability});
  }
  // Before close() can see these messages as settled, so that it sends the jobs' acks.
  for (const std::shared_ptr<JobPublishes>& job : jobs) job->finish();
  {
    const std::lock_guard lock(mutex_);
    settled_below_ = settlement.settled_below;
  }
  settled_.notify_all();
}

bool PublishWindow::all_have_callbacks(const SeqRange& seqs) const {
  const auto callbacks =
      std::distance(callbacks_.lower_bound(seqs.first), callbacks_.upper_bound(seqs.last));
  return std::cmp_equal(callbacks, seqs.count());
}

std::vector<PublishWindow::Callback> PublishWindow::take_callbacks(const Settlement& settlement) {
  std::vector<Callback> taken;
  const auto take_range = [&](const SeqRange& range, const auto& result_of) {
    auto at = callbacks_.lower_bound(range.first);
    while (at != callbacks_.end() && at->first <= range.last) {
      taken.push_back({std::move(at->second), result_of(at->first)});
      at = callbacks_.erase(at);
    }
  };
  for (const SeqRange& range : settlement.confirmed) {
    take_range(range, [&](std::uint64_t seq) -> Result<Confirmation> {
      return Confirmation{seq, contains(settlement.unroutable, seq), settlement.durability};
    });
  }
  for (const Rejection& rejection : settlement.rejected) {
    take_range(rejection.seqs,
               [&](std::uint64_t) -> Result<Confirmation> { return rejection.error; });
  }
  return taken;
}

void PublishWindow::message_returned(const ReturnedMessage& message) {
  std::shared_ptr<const std::function<void(const ReturnedMessage&)>> on_return;
  {
    const std::lock_guard lock(mutex_);
    rejections_.on_returned(message.seq, message.error);
    on_return = on_return_;
  }
  if (on_return && *on_return) (*on_return)(message);
}

bool PublishWindow::wait_until_settled(Lock& lock, std::chrono::milliseconds timeout) {
  const std::uint64_t target = next_seq_;
  if (settled_below_ < target && !closed_) {
    flush_requested_ = true;
    lock.unlock();
    wake_();
    lock.lock();
    settled_.wait_for(lock, bounded_timeout(timeout),
                      [&] { return closed_ || settled_below_ >= target; });
  }
  return settled_below_ >= target;
}

Status PublishWindow::wait_for_confirms(std::chrono::milliseconds timeout) {
  Lock lock(mutex_);
  rejections_.begin_wait();
  const bool is_complete = wait_until_settled(lock, timeout);
  JobScope* const scope = JobScope::current(*this);
  JobPublishes* const job = scope != nullptr ? scope->publishes().get() : nullptr;
  if (std::optional<Error> rejection = rejections_.end_wait(is_complete, job))
    return *std::move(rejection);
  if (is_complete) return {};
  const std::string open = counted(in_flight_messages_, "unconfirmed message");
  if (closed_) return Error{ErrorCode::kClosed, {}, "the connection was closed; " + open};
  return Error{ErrorCode::kTimeout,
               {},
               fmt::format("{} after {} ms; call wait_for_confirms() again to keep waiting", open,
                           timeout.count())};
}

Status PublishWindow::wait_before_close(std::chrono::milliseconds timeout) {
  Lock lock(mutex_);
  wait_until_settled(lock, timeout);
  const bool has_handler = on_confirm_ && *on_confirm_;
  if (std::optional<Error> rejection = rejections_.unseen(); rejection && !has_handler)
    return *std::move(rejection);
  return {};
}

void PublishWindow::close(const Error& reason) {
  std::map<std::uint64_t, OnSettled> callbacks;
  {
    const std::lock_guard lock(mutex_);
    refusing_ = true;
    closed_ = true;
    refusal_ = reason;
    callbacks.swap(callbacks_);
  }
  room_.notify_all();
  settled_.notify_all();
  for (const auto& [seq, call] : callbacks) {
    call(Error{ErrorCode::kClosed,
               {},
               fmt::format("the connection was closed before message {} was confirmed; it may or "
                           "may not have been enqueued",
                           seq)});
  }
}

void PublishWindow::set_on_confirm(std::function<void(const ConfirmEvent&)> handler) {
  auto shared =
      std::make_shared<const std::function<void(const ConfirmEvent&)>>(std::move(handler));
  const std::lock_guard lock(mutex_);
  on_confirm_ = std::move(shared);
}

void PublishWindow::set_on_return(std::function<void(const ReturnedMessage&)> handler) {
  auto shared =
      std::make_shared<const std::function<void(const ReturnedMessage&)>>(std::move(handler));
  const std::lock_guard lock(mutex_);
  on_return_ = std::move(shared);
}

std::uint64_t PublishWindow::unconfirmed() const {
  const std::lock_guard lock(mutex_);
  return in_flight_messages_;
}

std::uint64_t PublishWindow::confirmed_total() const {
  const std::lock_guard lock(mutex_);
  return confirmed_total_;
}

std::uint64_t PublishWindow::rejected_total() const {
  const std::lock_guard lock(mutex_);
  return rejected_total_;
}

std::uint64_t PublishWindow::next_seq() const {
  const std::lock_guard lock(mutex_);
  return next_seq_;
}

}  // namespace segue::client
