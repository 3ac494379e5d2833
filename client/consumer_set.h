#pragma once

#include <cstdint>
#include <functional>
#include <future>
#include <map>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "client/consumer_core.h"
#include "client/link/link_writer.h"
#include "client/link/request_table.h"
#include "client/settle_sender.h"
#include "client/temporary_queue.h"

namespace segue::client {

/// Manages a connection's consumers on the I/O thread. Dispatches their deliveries and sends their
/// acks, rejects and requeues. Subscribes them again after a reconnect, and claims their
/// deliveries.
class ConsumerSet final : public ConsumerOwner {
 public:
  using Done = std::shared_ptr<std::promise<Status>>;

  ConsumerSet(RequestTable& requests, std::shared_ptr<IoMailbox> mailbox, Duration request_timeout);

  /// Returns the delivery in the reply to a Get, or nullopt if the queue was empty.
  Result<std::optional<Delivery>> polled(const v1::GetOk& reply, const SharedBytes& bodies,
                                         bool no_ack);

  /// Subscribes `consumer` to its queue, or to `temporary` if that is set, and completes `done`
  /// with the broker's reply. Drops the consumer on error.
  void subscribe(std::shared_ptr<ConsumerCore> consumer, std::optional<TemporaryQueue> temporary,
                 TimePoint now, Done done);
  /// Returns true if the broker has accepted `consumer` in the current session.
  bool is_active(const ConsumerCore& consumer) const;
  /// Cancels the subscription. Completes `done` once no further delivery can arrive.
  void cancel(const ConsumerCore& consumer, TimePoint now, const Done& done);
  void set_prefetch(ConsumerCore& consumer, std::uint32_t messages, std::uint64_t bytes,
                    TimePoint now, const Done& done);
  void settle_confirmed(std::shared_ptr<ConsumerCore> consumer, SettledRange range,
                        Done done) override;
  /// Sends all pending acks, rejects and requeues. Completes `done` when the router has read them
  /// and all earlier ones, or when the session ends. Waits for the claims that they need.
  void flush(Done done);

  /// Starts no further job on the consumers with these numbers, and releases their buffered
  /// deliveries. That lasts until resume(), or until the session ends.
  void pause(const google::protobuf::RepeatedField<std::uint64_t>& numbers);
  void resume();
  /// Returns true while the application holds a delivery that it has not settled. Ignores those
  /// that a claim can keep, unless `counts_claimable` is set.
  bool has_jobs(bool counts_claimable) const;
  /// Returns true if a consumer reads a temporary or exclusive queue, other than the reply queue.
  /// Requires pause().
  bool reads_temporary_queue() const;
  /// Returns true while a settlement has not been sent, or awaits its confirmation.
  bool is_settling() const;

  /// Sets the time for the calls that do not take one.
  void set_now(TimePoint now) { now_ = now; }
  /// Records that a frame has arrived. The grace period for claims is counted from the last one.
  void on_heard(TimePoint now) { last_heard_ = now; }
  void begin_session(std::uint64_t session, Duration heartbeat, TimePoint now);
  void end_session(const Error& reason);
  /// Dispatches a Deliver frame to its consumer. Returns FRAME_ERROR if it is malformed.
  segue::Status on_deliver(IncomingDeliver deliver, SharedBytes bodies);
  void on_settle_ok(const v1::SettleOk& reply) { settles_.on_settle_ok(reply); }
  void on_cancelled(const v1::ConsumerCancelled& cancelled);
  void on_revoked(const v1::Revoked& revoked);
  /// Returns the sources of the stop tokens of the deliveries revoked since the previous call.
  StopSources take_stops() { return std::exchange(stops_, {}); }

  /// Sends the settlements (acks, rejects and requeues) whose batching delay is over, and retries
  /// failed subscriptions. `writer` is null while there is no session.
  ///
  /// Call before sending requests. If any request is waiting, all settlements are sent immediately,
  /// so that the request sees their effect.
  void poll(TimePoint now, LinkWriter* writer);
  /// Does the part of poll() that sends the batched settlements. Runs no code of the application.
  void send_settlements(TimePoint now, LinkWriter* writer);
  std::optional<TimePoint> deadline() const { return deadline_; }
  /// Fails all consumers and pending operations, because the connection has closed.
  void close(const Error& reason);

 private:
  struct Subscription {
    enum class State {
      kSubscribing,  // a request is in flight, or waits for a session
      kBackingOff,   // a request failed temporarily, and a timer will repeat it
      kActive,
      kCancelling,
    };
    std::shared_ptr<ConsumerCore> core;
    std::optional<TemporaryQueue> temporary;
    State state = State::kSubscribing;
    Done first_reply;    // completes the subscribe() call; null once the broker has replied
    TimePoint deadline;  // when the subscribe() call times out
    /// Until this time, the broker may still know the consumer of an earlier session.
    TimePoint predecessor_expires{};
    std::uint32_t sent_prefetch = 0;
    std::uint64_t prefetch_bytes = 0;
    bool is_closed = false;     // exists only to claim deliveries, and is then cancelled
    bool is_resizing = false;   // a Qos request for the prefetch window is in flight
    bool is_leaving = false;    // the router has asked the client to move
    bool is_saturated = false;  // see ConsumerCore::is_saturated()
    int unanswered_pauses = 0;
    bool is_paused() const { return is_leaving || is_saturated || unanswered_pauses > 0; }
    std::optional<TimePoint> window_timer;
  };
  using Subscriptions = std::map<std::uint64_t, Subscription>;  // by the consumer's number

  /// Sends the subscription's next request: Consume, or one that sets up its temporary queue.
  void advance(Subscription& subscription, TimePoint now);
  void on_subscribe_reply(std::uint64_t number, TimePoint sent_at, const Result<v1::Reply>& reply);
  void on_subscribe_error(Subscriptions::iterator at, const Error& error);
  bool should_retry(const Subscription& subscription, const Error& error) const;
  /// Subscribes again after a backoff, under a new number, because a router accepts each only once.
  void retry_later(Subscriptions::iterator at);
  /// Ends a subscription at the broker's side, and starts the grace period for its claim.
  void suspend(Subscription& subscription, std::uint64_t session, std::uint64_t number);
  /// Returns true if the consumer's claim is pending and can still succeed.
  bool is_claiming(const ConsumerCore& core) const { return core.claim_deadline() > now_; }
  void send_cancel(Subscriptions::iterator at, const Done& done);
  /// Forgets a subscription and deletes its temporary queue.
  Subscription remove(Subscriptions::iterator at);
  /// Keeps track of a consumer that has no subscription, while it has something to settle.
  void note_unsubscribed(const std::shared_ptr<ConsumerCore>& core);
  void fail_subscription(Subscriptions::iterator at, const Error& error);
  /// Sends the size of a consumer's prefetch window to the broker, if it has changed. Pauses a pool
  /// of workers while it is saturated.
  void adjust_window(std::uint64_t number, TimePoint now);
  void on_resize_reply(std::uint64_t number, std::uint32_t size, TimePoint sent_at, bool succeeded);
  /// Stops a consumer's deliveries and releases its buffered ones. It then resumes, unless it is
  /// leaving or saturated.
  void empty_buffer(std::uint64_t number);
  void resume_unless_paused(std::uint64_t number, Subscription& subscription);
  /// Returns a consumer for the deliveries that Get fetches.
  std::shared_ptr<ConsumerCore> make_polled(bool no_ack);
  /// Sends a request that applies only to the current session. `done` may be empty.
  void submit(v1::Request request, TimePoint deadline,
              std::function<void(const Result<v1::Reply>&)> done = nullptr);
  void set_timer(std::uint64_t number, TimePoint at);
  void run_timers(TimePoint now);
  void note_deadline(TimePoint at);
  /// Ends the calls that wait for settlements which no later session can send.
  void fail_lost_settlements();

  RequestTable& requests_;
  const std::shared_ptr<IoMailbox> mailbox_;
  const Duration request_timeout_;
  const std::shared_ptr<ConsumerCore> polled_;
  std::uint64_t session_ = 0;
  Duration heartbeat_{};
  TimePoint now_{};
  TimePoint last_heard_{};
  std::uint64_t last_number_ = 0;
  Subscriptions subscriptions_;
  // The consumers that had unsettled deliveries when their subscriptions ended, by number.
  std::map<std::uint64_t, std::weak_ptr<ConsumerCore>> unsubscribed_;
  std::size_t prune_at_ = 0;  // the size of `unsubscribed_` at which it is next cleaned up
  StopSources stops_;
  std::multimap<TimePoint, std::uint64_t> timers_;
  std::vector<std::shared_ptr<ConsumerCore>> dirty_;
  SettleSender settles_;
  Done flush_;
  std::optional<TimePoint> deadline_;
};

}  // namespace segue::client
