#include "client/consumer_set.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "client/wire/convert.h"
#include "common/names/rabbitmq_names.h"

namespace segue::client {

namespace {

// The delay before retrying a subscription that failed with a transient error.
constexpr Duration kResubscribeBackoff = std::chrono::milliseconds(200);

// Limits the Settle frames that await a SettleOk, because the router treats a client with thousands
// of queued replies as unresponsive.
constexpr std::size_t kMaxSettlesInFlight = 1000;

// The broker adds a generous transfer time to the ack deadline of a message fetched with Get. From
// this size on, the client restarts the deadline on arrival, which removes that addition.
constexpr std::size_t kLargeGetBytes = 16 << 10;

bool is_transient(ErrorCode code) {
  return code == ErrorCode::kShardUnavailable || code == ErrorCode::kCatalogUnavailable ||
         code == ErrorCode::kShardBlocked || code == ErrorCode::kTimeout;
}

void add_range(v1::Settle* settle, const SettledRange& range) {
  v1::SettledTags* tags = settle->add_settled();
  tags->mutable_tags()->set_first(range.first);
  tags->mutable_tags()->set_last(range.last);
  tags->set_outcome(range.outcome);
  tags->set_delay_ms(range.delay_ms);
}

}  // namespace

ConsumerSet::ConsumerSet(RequestTable& requests, std::shared_ptr<IoMailbox> mailbox,
                         Duration request_timeout)
    : requests_(requests),
      mailbox_(std::move(mailbox)),
      request_timeout_(request_timeout),
      polled_(std::make_shared<ConsumerCore>(0, "", ConsumerOptions{}, nullptr, mailbox_, this)) {}

// ---- subscribing

void ConsumerSet::subscribe(std::shared_ptr<ConsumerCore> consumer, TimePoint now, Done done) {
  const std::uint64_t number = consumer->number();
  Subscription subscription;
  subscription.prefetch = consumer->options().prefetch;
  subscription.prefetch_bytes = consumer->options().prefetch_bytes;
  subscription.core = std::move(consumer);
  subscription.first_reply = std::move(done);
  subscription.deadline = now + request_timeout_;
  Subscription& stored = subscriptions_[number] = std::move(subscription);
  if (session_ != 0) {
    stored.core->begin_session(session_);
    send_consume(stored, now);
  } else {
    set_timer(number, stored.deadline);
  }
}

void ConsumerSet::send_consume(Subscription& subscription, TimePoint now) {
  const ConsumerCore& core = *subscription.core;
  subscription.renew = false;
  v1::Request request;
  v1::Consume* consume = request.mutable_consume();
  consume->set_queue(core.queue());
  consume->set_consumer(core.number());
  consume->set_prefetch_count(subscription.prefetch);
  consume->set_prefetch_bytes(subscription.prefetch_bytes);
  consume->set_no_ack(core.options().no_ack);
  consume->set_priority(core.options().priority);
  consume->set_exclusive(core.options().exclusive);
  to_wire(core.options().arguments, consume->mutable_arguments());
  consume->set_tag(core.options().tag);
  if (const auto offset = core.next_offset()) {
    (*consume->mutable_arguments())[std::string(kStreamOffset)].set_int_value(
        static_cast<std::int64_t>(*offset));
  }
  const TimePoint deadline =
      subscription.first_reply ? subscription.deadline : now + request_timeout_;
  // The final `true` (this_session_only) drops the request if the session ends. The next session
  // sends its own Consume, so keeping this one would subscribe twice.
  requests_.submit(
      {std::move(request), false, deadline,
       [this, number = core.number()](const Result<v1::Reply>& reply, const SharedBytes&) {
         on_consume_reply(number, reply);
       },
       true});
}

void ConsumerSet::on_consume_reply(std::uint64_t number, const Result<v1::Reply>& reply) {
  const auto at = subscriptions_.find(number);
  if (at == subscriptions_.end()) return;
  Subscription& subscription = at->second;
  if (reply) {
    if (reply->consume_ok().has_offset()) subscription.core->start_at(reply->consume_ok().offset());
    if (subscription.first_reply) subscription.first_reply->set_value({});
    subscription.first_reply.reset();
    return;
  }
  const Error& error = reply.error();
  if (error.code == ErrorCode::kDisconnected) {
    // The client resubscribes after it reconnects. If a subscribe() call is still waiting, it must
    // be able to time out before then.
    if (subscription.first_reply) set_timer(number, subscription.deadline);
  } else if (subscription.first_reply || !is_transient(error.code)) {
    // A Consume request that timed out may still succeed at the broker, so cancel the consumer.
    if (error.code == ErrorCode::kTimeout && session_ != 0) send_cancel(number, now_, nullptr);
    fail_subscription(at, error);
  } else {
    subscription.renew = true;
    set_timer(number, now_ + kResubscribeBackoff);
  }
}

void ConsumerSet::fail_subscription(Subscriptions::iterator at, const Error& error) {
  const Subscription subscription = std::move(at->second);
  subscriptions_.erase(at);
  if (subscription.first_reply) {
    subscription.first_reply->set_value(error);
  } else {
    subscription.core->cancel(error);
  }
}

void ConsumerSet::run_timers(TimePoint now) {
  while (!timers_.empty() && timers_.begin()->first <= now) {
    const auto at = subscriptions_.find(timers_.begin()->second);
    timers_.erase(timers_.begin());
    if (at == subscriptions_.end()) continue;
    Subscription& subscription = at->second;
    if (subscription.renew && session_ != 0) {
      send_consume(subscription, now);
    } else if (subscription.first_reply && session_ == 0 && subscription.deadline <= now) {
      fail_subscription(
          at, Error{ErrorCode::kTimeout, subscription.core->queue(), "no router answered in time"});
    }
  }
  if (!timers_.empty()) note_deadline(timers_.begin()->first);
}

void ConsumerSet::send_cancel(std::uint64_t number, TimePoint now, RequestTable::Done done) {
  v1::Request request;
  request.mutable_cancel()->set_consumer(number);
  if (!done) done = [](const Result<v1::Reply>&, const SharedBytes&) {};
  requests_.submit({std::move(request), false, now + request_timeout_, std::move(done)});
}

void ConsumerSet::cancel(const std::shared_ptr<ConsumerCore>& consumer, TimePoint now,
                         const Done& done) {
  const auto at = subscriptions_.find(consumer->number());
  if (at == subscriptions_.end() || session_ == 0) {
    if (at != subscriptions_.end()) subscriptions_.erase(at);
    done->set_value({});
    return;
  }
  at->second.cancelling = true;  // prevents resubscribing if the client reconnects meanwhile
  send_cancel(consumer->number(), now,
              [this, consumer, done](const Result<v1::Reply>&, const SharedBytes&) {
                // The broker replies to Cancel after the consumer's last delivery, so the
                // subscription is no longer needed.
                subscriptions_.erase(consumer->number());
                done->set_value({});
              });
}

void ConsumerSet::set_prefetch(std::uint64_t consumer, std::uint32_t messages, std::uint64_t bytes,
                               TimePoint deadline, const Done& done) {
  const auto at = subscriptions_.find(consumer);
  if (at == subscriptions_.end()) {
    done->set_value(Error{ErrorCode::kClosed, {}, "the consumer is closed or cancelled"});
    return;
  }
  at->second.prefetch = messages;
  at->second.prefetch_bytes = bytes;
  v1::Request request;
  v1::Qos* qos = request.mutable_qos();
  qos->set_consumer(consumer);
  qos->set_prefetch_count(messages);
  qos->set_prefetch_bytes(bytes);
  requests_.submit({std::move(request), false, deadline,
                    [done](const Result<v1::Reply>& reply, const SharedBytes&) {
                      if (reply) {
                        done->set_value({});
                      } else {
                        done->set_value(reply.error());
                      }
                    }});
}

// ---- sessions

void ConsumerSet::begin_session(std::uint64_t session, TimePoint now) {
  now_ = now;
  session_ = session;
  polled_->begin_session(session);
  for (auto& [number, subscription] : subscriptions_) {
    subscription.core->begin_session(session);
    if (!subscription.cancelling) send_consume(subscription, now);
  }
}

void ConsumerSet::end_session(const Error& reason) {
  session_ = 0;
  const Error lost{
      ErrorCode::kDisconnected, reason.entity,
      "the connection was lost before the ack was confirmed; the messages may be redelivered: " +
          reason.text};
  auto unanswered = std::move(unanswered_);
  unanswered_.clear();
  for (const auto& [id, settled] : unanswered) settled(lost);
  auto unsent = std::move(unsent_);
  unsent_.clear();
  for (const ConfirmedSettle& settle : unsent) settle.settled(lost);
  if (const Done done = std::exchange(flush_, nullptr)) done->set_value(lost);
}

void ConsumerSet::close(const Error& reason) {
  end_session(reason);
  auto subscriptions = std::move(subscriptions_);
  subscriptions_.clear();
  for (auto& [number, subscription] : subscriptions) {
    if (subscription.first_reply) subscription.first_reply->set_value(reason);
    subscription.core->close(reason);
  }
  polled_->close(reason);
  dirty_.clear();
}

// ---- deliveries

segue::Status ConsumerSet::on_deliver(IncomingDeliver deliver, SharedBytes bodies) {
  const auto at = subscriptions_.find(deliver.consumer);
  // Ignore deliveries for a consumer that the client has already removed. The broker requeues them
  // when the session ends.
  if (at == subscriptions_.end()) return segue::Status::ok();
  const std::shared_ptr<ConsumerCore>& core = at->second.core;
  segue::Result<DeliveredFramePtr> frame =
      DeliveredFrame::make(core, session_, std::move(deliver), std::move(bodies));
  if (!frame.is_ok()) return frame.status();
  return core->deliver(*std::move(frame));
}

Result<std::optional<Delivery>> ConsumerSet::polled(const v1::GetOk& reply,
                                                    const SharedBytes& bodies, bool no_ack) {
  if (!reply.found()) return std::optional<Delivery>();
  std::shared_ptr<ConsumerCore> core = polled_;
  if (no_ack || reply.consumer() != core->number()) {
    ConsumerOptions options;
    options.no_ack = no_ack;
    core = std::make_shared<ConsumerCore>(reply.consumer(), "", options, nullptr, mailbox_, this);
    core->begin_session(session_);
  }
  IncomingDeliver deliver;
  // A no_ack delivery has no tag, so use a placeholder.
  deliver.first_tag = no_ack ? 1 : reply.tag();
  deliver.messages = SharedBytes::from(reply.batch().messages().SerializeAsString());
  deliver.redelivered.assign(reply.batch().redelivered().begin(),
                             reply.batch().redelivered().end());
  deliver.delivery_count.assign(reply.batch().delivery_count().begin(),
                                reply.batch().delivery_count().end());
  const segue::Result<DeliveredFramePtr> frame =
      DeliveredFrame::make(std::move(core), session_, std::move(deliver), bodies);
  if (!frame.is_ok()) return from_status(frame.status());
  const Delivery delivery = (*frame)->view(0, 1)[0];
  if (bodies.size() >= kLargeGetBytes) delivery.extend();
  return std::optional<Delivery>(delivery);
}

void ConsumerSet::on_cancelled(const v1::ConsumerCancelled& cancelled) {
  const auto at = subscriptions_.find(cancelled.consumer());
  if (at == subscriptions_.end()) return;
  const std::shared_ptr<ConsumerCore> core = std::move(at->second.core);
  const Done first_reply = std::move(at->second.first_reply);
  subscriptions_.erase(at);
  const Error reason = from_wire(cancelled.reason());
  if (first_reply) first_reply->set_value(reason);
  core->cancel(reason);
}

// ---- settling

void ConsumerSet::settle_confirmed(std::uint64_t consumer, std::uint64_t session,
                                   SettledRange range, Done done) {
  if (session != session_ || session_ == 0) {
    done->set_value(
        Error{ErrorCode::kDisconnected,
              {},
              "the connection was lost after this delivery; the message will be redelivered"});
    return;
  }
  unsent_.push_back({consumer, range, [done](const Status& status) { done->set_value(status); }});
}

void ConsumerSet::flush(Done done) {
  if (session_ == 0) {
    done->set_value({});
  } else {
    flush_ = std::move(done);
  }
}

void ConsumerSet::on_settle_ok(const v1::SettleOk& reply) {
  const auto at = unanswered_.find(reply.confirm_id());
  if (at == unanswered_.end()) return;
  const Settled settled = std::move(at->second);
  unanswered_.erase(at);
  settled(reply.has_error() ? Status(from_wire(reply.error())) : Status());
}

void ConsumerSet::poll(TimePoint now, LinkWriter* writer) {
  now_ = now;
  deadline_.reset();
  run_timers(now);
  send_settlements(now, writer);
  if (writer == nullptr) return;
  while (!unsent_.empty() && unanswered_.size() < kMaxSettlesInFlight) {
    ConfirmedSettle& settle = unsent_.front();
    send_settle(settle.consumer, {settle.range}, std::move(settle.settled), *writer);
    unsent_.pop_front();
  }
}

void ConsumerSet::send_settlements(TimePoint now, LinkWriter* writer) {
  auto added = mailbox_->take_dirty();
  dirty_.insert(dirty_.end(), std::make_move_iterator(added.begin()),
                std::make_move_iterator(added.end()));
  // `flushing` makes flush() wait until the broker has replied to every Settle frame sent below.
  // Each reply callback holds a reference to it. Dropping the last reference unblocks flush().
  //
  // A flush starts only after the acks from all ack_confirmed() calls have been sent.
  std::shared_ptr<void> flushing;
  const bool may_flush = writer != nullptr && unsent_.empty();
  if (const Done done = may_flush ? std::exchange(flush_, nullptr) : nullptr) {
    flushing = std::shared_ptr<void>(nullptr, [done](void*) { done->set_value({}); });
  }
  // A request or a confirmed ack must not overtake the settlements that are waiting to be batched.
  const bool all = flushing != nullptr || requests_.has_waiting() || !unsent_.empty();
  std::erase_if(dirty_, [&](const std::shared_ptr<ConsumerCore>& core) {
    ConsumerCore::Outgoing out;
    const std::optional<TimePoint> later =
        core->take_outgoing(writer == nullptr ? 0 : session_, now, all, out);
    if (later) note_deadline(*later);
    if (writer == nullptr) return true;
    if (!out.settled.empty()) {
      Settled settled;
      if (flushing) settled = [flushing](const Status&) {};
      send_settle(core->number(), out.settled, std::move(settled), *writer);
    }
    if (out.received != 0) {
      v1::ClientFrame frame;
      frame.mutable_received()->set_consumer(core->number());
      frame.mutable_received()->set_tag(out.received);
      writer->send(frame);
    }
    return !later;
  });
}

void ConsumerSet::send_settle(std::uint64_t consumer, const std::vector<SettledRange>& ranges,
                              Settled settled, LinkWriter& writer) {
  v1::ClientFrame frame;
  v1::Settle* settle = frame.mutable_settle();
  settle->set_consumer(consumer);
  for (const SettledRange& range : ranges) add_range(settle, range);
  if (settled) {
    settle->set_confirm_id(++last_confirm_id_);
    unanswered_.emplace(last_confirm_id_, std::move(settled));
  }
  writer.send(frame);
}

void ConsumerSet::note_deadline(TimePoint at) {
  deadline_ = deadline_ ? std::min(*deadline_, at) : at;
}

}  // namespace segue::client
