#pragma once

#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <future>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "client/delivery_buffer.h"
#include "client/delivery_ledger.h"
#include "client/link/io_mailbox.h"
#include "common/base/clock.h"
#include "common/process/fork_guard.h"
#include "segue/consumer.h"

namespace segue::client {

/// The operations that a consumer delegates to the I/O thread. Called only on that thread.
class ConsumerOwner {
 public:
  virtual ~ConsumerOwner() = default;
  virtual void settle_confirmed(std::shared_ptr<ConsumerCore> consumer, SettledRange range,
                                std::shared_ptr<std::promise<Status>> done) = 0;
};

/// The state of one consumer that the I/O thread and the application share: buffered deliveries and
/// unsent settlements (acks, rejects and requeues). Kept alive by its Consumer and by every
/// Delivery. The lock is never held while a handler runs. Deliveries are named by the ids of
/// Claims.
class ConsumerCore : public std::enable_shared_from_this<ConsumerCore> {
 public:
  struct Callbacks {
    /// If empty, the application fetches deliveries itself with next_batch().
    Consumer::Handler handler{};
    /// See ExchangeSubscription::on_gap.
    std::function<void()> on_gap{};
    /// The number of threads of Connection::serve(), or 0 for any other consumer.
    std::uint32_t workers = 0;
  };

  ConsumerCore(std::string queue, ConsumerOptions options, Callbacks callbacks,
               std::shared_ptr<IoMailbox> mailbox, ConsumerOwner* owner);

  /// Returns true in a child of the process that created the consumer. No lock may then be taken.
  bool is_inherited() const { return fork_.is_inherited(); }
  const std::string& queue() const { return queue_; }
  const ConsumerOptions& options() const { return options_; }
  bool is_worker_pool() const { return callbacks_.workers > 0; }

  // ---- application threads

  /// Waits for deliveries and returns up to `max` of them, all from the same Deliver frame. A pool
  /// of workers takes one at a time, which counts as a running job until end_job().
  Result<Deliveries> next_batch(std::size_t max, std::chrono::milliseconds timeout);
  void settle(const DeliveredFrame& frame, const SettledRange& range);
  std::future<Status> settle_confirmed(const DeliveredFrame& frame, const SettledRange& range);
  /// Releases deliveries whose frames may no longer exist.
  void release(NumberRange ids);
  std::optional<RevokeReason> revoked(const DeliveredFrame& frame, std::uint64_t id) const;
  std::stop_token stop_token(const DeliveredFrame& frame, std::uint64_t id);
  /// See Delivery::session_ended().
  bool has_ended(std::uint64_t id) const;
  /// Warns once on stderr that a stream ignores retry delays. Delivery::requeue() returns nothing,
  /// so it cannot report this as an error.
  void warn_of_ignored_delay();
  Result<int> descriptor();
  /// Starts the thread that runs the handler, if there is one.
  void start_handler();
  bool has_handler() const { return callbacks_.handler != nullptr; }
  /// Makes current and future next_batch() calls return CLOSED.
  void stop_deliveries();
  /// Joins the handler thread, or detaches it if called from that thread.
  void join_handler();
  /// Releases the buffered deliveries back to the broker.
  void requeue_buffered();
  std::optional<Error> cancelled() const;
  std::size_t buffered() const;
  /// Returns true if the consumer is open and next_batch() would not wait.
  bool is_ready() const;
  /// Returns true on the first call only, because call_when_ready() serves a single poller.
  bool claim_for_poller();
  /// Calls `callback` once, as soon as is_ready() is true: inline, or later on the I/O thread.
  void call_when_ready(std::function<void()> callback);

  // ---- the threads of a pool of workers

  /// Records that a job's handler has returned. Returns true if the application has settled the
  /// job.
  bool end_job(std::uint64_t id);
  /// Settles a job unless the application has done so. Releases it instead if it is revoked. May
  /// also be called on the I/O thread.
  void settle_job(const DeliveredFrame& frame, const SettledRange& outcome);
  /// Waits until all jobs are settled, or lost. Requires stop_deliveries().
  void wait_for_jobs();

  // ---- I/O thread

  /// Returns the consumer number that identifies this subscription in frames. It changes when a
  /// failed subscription is retried.
  std::uint64_t number() const { return number_; }
  /// Prepares a subscription under `number`. `session` is 0 while there is none.
  void restart(std::uint64_t session, std::uint64_t number);
  /// Makes next_batch() call Callbacks::on_gap after the deliveries that are buffered now.
  void report_gap();
  /// Returns the offset in a stream at which a new subscription must continue, if it is known.
  std::optional<std::uint64_t> next_offset() const;
  /// Sets next_offset() unless it is known.
  void start_at(std::uint64_t offset);
  /// Buffers `frame`. Returns FRAME_ERROR if its tags are out of order.
  segue::Status deliver(DeliveredFramePtr frame);
  /// Returns the highest id so far. Needs no lock, because only the I/O thread changes it.
  std::uint64_t last_id() const { return ledger_.claims().last_id(); }
  /// Revokes those of the frame's tags that are unsettled, and adds their sources to `stops`.
  void revoke(const v1::Revoked& revoked, StopSources& stops);
  /// Ends the subscription. Drops the buffered deliveries, and keeps the taken ones if they can be
  /// claimed. Adds the sources of the others to `stops`.
  void suspend(TimePoint last_heard, StopSources& stops);
  /// Fills in the claim of the next Consume request.
  void write_claim(v1::Claim& claim);
  /// Lets the settlements flow, because the broker has answered the claim. A `grace` of 0 means
  /// that it has ignored or refused the claim, which loses the kept deliveries.
  void resume(Duration grace, TimePoint now, StopSources& stops);
  /// Loses the kept deliveries, because their claim cannot succeed.
  void abandon_claim(StopSources& stops);
  /// Returns the end of the grace period, if a claim is pending.
  std::optional<TimePoint> claim_deadline() const;
  /// Returns true if the broker has accepted the consumer's claims.
  bool can_claim() const;
  /// Returns true if a delivery is buffered or held, or if the broker may lack its settlement.
  bool has_unsettled(TimePoint last_heard) const;
  /// Returns true for a pool of workers that cannot start a job, although the broker counts none.
  bool is_saturated() const;
  void cancel(const Error& reason);
  /// Drops the buffered deliveries and fails waiting calls, because the connection has closed.
  void close(const Error& reason);

  /// Pauses or resumes passing deliveries to the application. They stay in the buffer meanwhile.
  /// Has no effect with no_ack, where the buffer has the only copy. restart() ends a pause.
  void set_paused(bool paused);
  /// Returns a paused consumer's buffered deliveries to their queue. Keeps the deliveries of a
  /// stream, which would not deliver them again.
  void release_if_paused();
  /// Returns true if the application has requeued a message, and must get it again before the later
  /// messages of its group. It gets no delivery until a pause has emptied the buffer.
  bool must_rewind() const;
  /// Returns true if the application has taken a delivery, and not settled it.
  bool has_jobs() const;
  /// Returns true if take_outgoing() has settlements to return.
  bool has_unsent() const;
  /// Records a delivery that Get has handed to the application.
  void note_fetched(const DeliveredFrame& frame);

  struct Window {
    std::uint32_t size;
    std::optional<TimePoint> deadline;  // when to call update_window() again at the latest
  };
  /// Adjusts the prefetch window. Returns nullopt if the prefetch limit is fixed.
  std::optional<Window> update_window(TimePoint now);
  /// Reports that the broker has applied the window `size`, and releases the buffered deliveries
  /// that exceed it. Otherwise they could time out here while other consumers are idle.
  void on_window_applied(std::uint32_t size, Duration round_trip);
  /// Returns true if the application has not chosen a prefetch limit.
  bool has_default_prefetch() const;
  /// Removes the default limit until the next restart(), because the router has done so.
  void lift_default_prefetch();
  /// Replaces the window with a fixed limit.
  void fix_prefetch(std::uint32_t prefetch);
  /// Returns the current limit on unsettled deliveries, or 0 for none.
  std::uint32_t prefetch() const;

  struct Outgoing {
    std::vector<SettledRange> settled;
    /// The delivery tag to send in a Received frame, or 0 if no frame is needed. That frame is for
    /// flow control: it lets the broker send more deliveries.
    std::uint64_t received = 0;
  };
  /// Moves the unsent acks, rejects, requeues and flow-control update to `out`, and returns
  /// nullopt. If `all` is false, may defer them to build a larger batch. In that case, returns
  /// the time at which to call again. Keeps the settlements while a claim is pending.
  std::optional<TimePoint> take_outgoing(std::uint64_t session, TimePoint now, TimePoint last_heard,
                                         bool all, Outgoing& out);
  /// Settles `range` for settle_confirmed(), and returns it as tags. Returns no range if it must
  /// wait for a claim, and an error if a delivery is lost.
  Result<std::vector<SettledRange>> take_confirmed(std::uint64_t session, const SettledRange& range,
                                                   TimePoint now);

 private:
  /// Waits until a delivery is buffered, the consumer ends or `timeout` has passed. Reports the
  /// gaps that come before that delivery.
  void wait_for_delivery(std::unique_lock<std::mutex>& lock, std::chrono::milliseconds timeout);
  /// Records that the application has found the buffer empty. May release the lock briefly.
  void note_waiting(std::unique_lock<std::mutex>& lock);
  Deliveries pop(std::size_t max);
  void note_taken();
  /// Settles the deliveries that are not lost. `frame` may be null. Releases the lock.
  void settle_locked(std::unique_lock<std::mutex>& lock, const DeliveredFrame* frame,
                     const SettledRange& range);
  /// Returns true if the session has ended while the consumer had nothing left to settle.
  bool is_stale() const { return session_ != 0 && session_ != mailbox_->session(); }
  bool may_send(std::uint64_t session) const {
    return session != 0 && session == session_ && !ledger_.claims().deadline();
  }
  std::optional<RevokeReason> revoked_locked(const DeliveredFrame& frame, std::uint64_t id) const;
  /// Releases the buffered deliveries that a pool of workers must not start: those that are
  /// revoked, and those with the key of a running job.
  void release_unstartable();
  /// Releases the newest buffered deliveries, until at most `kept` remain.
  void release_buffered(std::size_t kept);
  std::uint32_t prefetch_locked() const;
  /// Returns true if the client adjusts the prefetch limit.
  bool adjusts_prefetch() const { return window_ || (jobs_ && prefetch_ > 0); }
  /// Records that the I/O thread has work. Releases the lock.
  void mark_dirty(std::unique_lock<std::mutex>& lock, bool urgent);
  void run_handler();
  bool has_available() const { return !buffer_.empty() && !is_paused_ && !must_rewind_; }
  bool is_ready_locked() const { return !stopped_ && (ended_ || has_available()); }
  /// Wakes the waiting threads and the poller. Requires that the lock is not held.
  void notify_ready();
  void signal_descriptor();

  const ForkGuard fork_;
  const std::string queue_;
  const ConsumerOptions options_;
  const Callbacks callbacks_;
  const std::shared_ptr<IoMailbox> mailbox_;
  // Used only on the I/O thread. That thread stops before `owner_` is destroyed.
  ConsumerOwner* const owner_;
  std::uint64_t number_ = 0;  // used only on the I/O thread

  mutable std::mutex mutex_;
  std::condition_variable arrived_;
  DeliveryBuffer buffer_;
  std::uint64_t session_ = 0;
  bool has_default_prefetch_;
  std::optional<PrefetchWindow> window_;
  std::uint32_t prefetch_;  // the fixed limit, which applies if there is no window
  std::optional<std::uint64_t>
      next_offset_;             // of the first message that the application has not taken
  std::uint64_t last_tag_ = 0;  // highest delivery tag received
  // Flow control: deliveries up to this tag may be reported to the broker as received. Stops
  // advancing while the local buffer is full.
  std::uint64_t received_due_ = 0;
  std::uint64_t received_reported_ = 0;
  std::uint64_t unreported_bytes_ = 0;
  std::optional<RunningJobs> jobs_;  // set for a pool of workers
  DeliveryLedger ledger_{window_, jobs_};
  bool is_paused_ = false;
  bool client_keeps_order_ = false;  // as the latest frame has stated
  bool must_rewind_ = false;
  bool dirty_ = false;  // true while acks or flow control updates wait for the I/O thread
  bool urgent_ = false;
  // When the I/O thread first saw `dirty_` set. Limits how long acks are deferred for batching.
  std::optional<TimePoint> dirty_since_;
  bool stopped_ = false;
  std::optional<Error> ended_;  // why consuming ended: a broker cancel or a closed connection
  bool cancelled_ = false;
  bool has_poller_ = false;
  std::function<void()> on_ready_;
  std::shared_ptr<Wakeup> descriptor_;  // null until the application asks for it
  bool descriptor_is_readable_ = false;

  std::atomic_flag has_warned_;
  std::thread thread_;
};

}  // namespace segue::client
