#pragma once

#include <condition_variable>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "client/rejection_tracker.h"
#include "client/wire/publish_batch.h"
#include "segue/options.h"
#include "segue/publisher.h"

namespace segue::client {

/// Messages that were newly confirmed or rejected. Each sequence number is reported only once.
struct Settlement {
  std::vector<SeqRange> confirmed;
  std::vector<SeqRange> unroutable;
  std::vector<Rejection> rejected;
  Durability durability = Durability::kUnknown;
  /// The total body size of the confirmed and rejected messages.
  std::uint64_t bytes = 0;
  /// The lowest sequence number that is neither confirmed nor rejected yet.
  std::uint64_t settled_below = 0;
};

/// The publishing state that application threads share with the I/O thread.
///
/// Assigns sequence numbers, collects messages into batches, blocks publishers while too much is in
/// flight, and reports confirms. The lock is held for at most one message copy, and never while a
/// handler runs.
class PublishWindow {
 public:
  using OnSettled = std::function<void(const Result<Confirmation>&)>;

  /// `wake` wakes the I/O thread. It is called without the lock held.
  PublishWindow(const ConnectionOptions& options, std::function<void()> wake);

  // ---- any thread

  /// Appends a message to the batch being filled and returns its sequence number. If `may_wait` is
  /// false, returns NOT_ALLOWED instead of blocking. `header` is a serialized MessageHeader.
  Result<std::uint64_t> publish(std::string_view header, std::string_view body, bool may_wait);
  /// Moves a large body instead of copying it, but leaves `message` intact after an error.
  /// `on_settled` may be empty. Within a job, a call of `on_settled` counts as receiving the
  /// outcome, unless `receipt` is set.
  Result<std::uint64_t> publish(Message&& message, OnSettled on_settled, bool may_wait,
                                Receipt receipt = nullptr);

  /// Records that a publish of `job` has failed before it got a sequence number.
  void refuse(JobPublishes& job, const Error& error, const Receipt& receipt);
  /// Records that the handler of `job` has returned. Calls `done` once its messages are confirmed
  /// or rejected: inline, or later on the I/O thread.
  void end_job(JobPublishes& job, JobPublishes::Done done);
  /// Leaves a refusal that can no longer fail its job to wait_for_confirms() and close().
  void report_later(const Error& error);

  Status wait_for_confirms(std::chrono::milliseconds timeout);
  /// Waits up to `timeout` for the outstanding confirms. Returns an error only if a message was
  /// rejected, and no wait, callback or confirm handler has reported that to the application.
  Status wait_before_close(std::chrono::milliseconds timeout);
  void set_on_confirm(std::function<void(const ConfirmEvent&)> handler);
  void set_on_return(std::function<void(const ReturnedMessage&)> handler);

  std::uint64_t unconfirmed() const;
  std::uint64_t confirmed_total() const;
  std::uint64_t rejected_total() const;
  std::uint64_t next_seq() const;

  /// Makes blocked and future publish() calls fail with CLOSED.
  void refuse_publishes();
  /// Fails all waits for confirms with CLOSED. Later publishes fail with `reason`. Called when the
  /// I/O thread exits.
  void close(const Error& reason);

  // ---- I/O thread

  /// Moves the finished batches to `batches`. Also moves the partly filled batch if `eager` is set,
  /// if it is large enough, or if a thread is waiting for confirms. Returns true if a partly filled
  /// batch remains.
  bool take(bool eager, std::vector<std::unique_ptr<PublishBatch>>& batches);
  void set_max_message_bytes(std::uint64_t bytes);
  /// Handles confirmed and rejected messages: stops counting them as in flight, runs the
  /// application's callbacks, settles the jobs that have waited, then wakes wait_for_confirms().
  void settle(const Settlement& settlement);
  void message_returned(const ReturnedMessage& message);
  /// Returns true if a publish() call is still blocked although it now has room. This happens
  /// because publishers are woken only once a quarter of the in-flight limit is free, which gives
  /// larger batches. Call wake_publishers() to wake them sooner.
  bool has_publishers_to_wake() const;
  void wake_publishers();

 private:
  using Lock = std::unique_lock<std::mutex>;
  /// The recipient of one message's outcome.
  struct Listener {
    OnSettled on_settled;
    Receipt receipt;
  };

  Status check_size(std::size_t body_bytes) const;
  bool has_room(std::size_t body_bytes) const;
  bool is_quarter_free() const;
  Status wait_for_room(Lock& lock, std::size_t body_bytes, bool may_wait);
  /// Waits for the outcome of all messages so far. Returns false after `timeout` or close().
  bool wait_until_settled(Lock& lock, std::chrono::milliseconds timeout);
  /// Appends one message, releases `lock`, and wakes the I/O thread if necessary.
  std::uint64_t append(Lock& lock, std::string_view header, std::string_view body,
                       Listener* listener);
  std::uint64_t append_single(Lock& lock, std::string_view header, SharedBytes body,
                              Listener* listener);
  /// Assigns the next sequence number. Moves from `listener`, which may be null.
  std::uint64_t number_message(std::size_t body_bytes, Listener* listener);
  void seal_open();
  bool ready(const PublishBatch& batch) const;

  struct Callback {
    OnSettled call;
    Result<Confirmation> result;
  };
  bool all_have_callbacks(const SeqRange& seqs) const;
  std::vector<Callback> take_callbacks(const Settlement& settlement);

  const ConnectionOptions& options_;
  const std::function<void()> wake_;

  const std::size_t buffer_bytes_;
  const std::shared_ptr<BufferPool> buffers_ = std::make_shared<BufferPool>();

  mutable std::mutex mutex_;
  std::condition_variable room_;
  std::condition_variable settled_;
  std::unique_ptr<PublishBatch> open_;
  std::vector<std::unique_ptr<PublishBatch>> sealed_;
  std::uint64_t next_seq_;
  std::uint64_t in_flight_messages_ = 0;
  std::uint64_t in_flight_bytes_ = 0;
  std::uint64_t settled_below_;
  std::uint64_t confirmed_total_ = 0;
  std::uint64_t rejected_total_ = 0;
  std::uint64_t max_message_bytes_;
  std::size_t publishers_waiting_ = 0;
  bool flush_requested_ = false;
  bool refusing_ = false;
  Error refusal_{ErrorCode::kClosed, {}, "the connection is closed"};
  bool closed_ = false;
  RejectionTracker rejections_;
  std::map<std::uint64_t, OnSettled> callbacks_;
  std::shared_ptr<const std::function<void(const ConfirmEvent&)>> on_confirm_;
  std::shared_ptr<const std::function<void(const ReturnedMessage&)>> on_return_;
};

}  // namespace segue::client
