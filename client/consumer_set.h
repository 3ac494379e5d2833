#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <future>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "client/consumer_core.h"
#include "client/link/link_writer.h"
#include "client/link/request_table.h"

namespace segue::client {

/// Manages a connection's consumers on the I/O thread. Dispatches their deliveries and sends their
/// acks, rejects and requeues. Subscribes them again after a reconnect.
class ConsumerSet final : public ConsumerOwner {
 public:
  using Done = std::shared_ptr<std::promise<Status>>;

  ConsumerSet(RequestTable& requests, std::shared_ptr<IoMailbox> mailbox, Duration request_timeout);

  /// Returns the delivery in the reply to a Get, or nullopt if the queue was empty.
  Result<std::optional<Delivery>> polled(const v1::GetOk& reply, const SharedBytes& bodies,
                                         bool no_ack);

  /// Subscribes `consumer` and completes `done` with the broker's reply. Drops the consumer on
  /// error.
  void subscribe(std::shared_ptr<ConsumerCore> consumer, TimePoint now, Done done);
  /// Cancels the subscription. Completes `done` once no further delivery can arrive.
  void cancel(const std::shared_ptr<ConsumerCore>& consumer, TimePoint now, const Done& done);
  void set_prefetch(std::uint64_t consumer, std::uint32_t messages, std::uint64_t bytes,
                    TimePoint deadline, const Done& done);
  void settle_confirmed(std::uint64_t consumer, std::uint64_t session, SettledRange range,
                        Done done) override;
  /// Sends all pending acks, rejects and requeues. Completes `done` when they are durable or the
  /// session ends.
  void flush(Done done);

  void begin_session(std::uint64_t session, TimePoint now);
  void end_session(const Error& reason);
  /// Dispatches a Deliver frame to its consumer. Returns FRAME_ERROR if it is malformed.
  segue::Status on_deliver(IncomingDeliver deliver, SharedBytes bodies);
  void on_settle_ok(const v1::SettleOk& reply);
  void on_cancelled(const v1::ConsumerCancelled& cancelled);

  /// Sends the settlements (acks, rejects and requeues) whose batching delay is over, and retries
  /// failed subscriptions. `writer` is null while there is no session.
  ///
  /// Call before sending requests. If any request is waiting, all settlements are sent immediately,
  /// so that the request sees their effect.
  void poll(TimePoint now, LinkWriter* writer);
  std::optional<TimePoint> deadline() const { return deadline_; }
  /// Fails all consumers and pending operations, because the connection has closed.
  void close(const Error& reason);

 private:
  using Settled = std::function<void(const Status&)>;
  struct Subscription {
    std::shared_ptr<ConsumerCore> core;
    Done first_reply;    // completes the subscribe() call; null once the broker has replied
    TimePoint deadline;  // when the subscribe() call times out
    std::uint32_t prefetch = 0;
    std::uint64_t prefetch_bytes = 0;
    bool renew = false;  // true if Consume failed temporarily and a timer will resend it
    bool cancelling = false;
  };
  using Subscriptions = std::map<std::uint64_t, Subscription>;

  void send_consume(Subscription& subscription, TimePoint now);
  void on_consume_reply(std::uint64_t number, const Result<v1::Reply>& reply);
  void fail_subscription(Subscriptions::iterator at, const Error& error);
  void send_cancel(std::uint64_t number, TimePoint now, RequestTable::Done done);
  void set_timer(std::uint64_t number, TimePoint at) { timers_.emplace(at, number); }
  void run_timers(TimePoint now);
  void note_deadline(TimePoint at);
  void send_settlements(TimePoint now, LinkWriter* writer);
  void send_settle(std::uint64_t consumer, const std::vector<SettledRange>& ranges, Settled settled,
                   LinkWriter& writer);

  RequestTable& requests_;
  const std::shared_ptr<IoMailbox> mailbox_;
  const Duration request_timeout_;
  const std::shared_ptr<ConsumerCore> polled_;
  std::uint64_t session_ = 0;
  TimePoint now_{};
  Subscriptions subscriptions_;
  std::multimap<TimePoint, std::uint64_t> timers_;
  std::vector<std::shared_ptr<ConsumerCore>> dirty_;
  struct ConfirmedSettle {
    std::uint64_t consumer;
    SettledRange range;
    Settled settled;
  };
  std::deque<ConfirmedSettle> unsent_;  // ack_confirmed() calls that are not sent yet
  std::uint64_t last_confirm_id_ = 0;
  std::map<std::uint64_t, Settled> unanswered_;
  Done flush_;
  std::optional<TimePoint> deadline_;
};

}  // namespace segue::client
