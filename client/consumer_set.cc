#include "client/consumer_set.h"

#include <algorithm>
#include <iterator>
#include <limits>
#include <utility>

#include "client/wire/convert.h"
#include "common/names/rabbitmq_names.h"
#include "common/names/reply_queue.h"

namespace segue::client {

namespace {

// The delay before retrying a subscription that failed with a transient error.
constexpr Duration kResubscribeBackoff = std::chrono::milliseconds(200);

// The broker adds a generous transfer time to the ack deadline of a message fetched with Get. From
// this size on, the client restarts the deadline on arrival, which removes that addition.
constexpr std::size_t kLargeGetBytes = 16 << 10;

bool is_transient(ErrorCode code) {
  return code == ErrorCode::kShardUnavailable || code == ErrorCode::kCatalogUnavailable ||
         code == ErrorCode::kShardBlocked || code == ErrorCode::kTimeout;
}

v1::Request consume_request(ConsumerCore& core) {
  v1::Request request;
  v1::Consume* consume = request.mutable_consume();
  consume->set_queue(core.queue());
  consume->set_consumer(core.number());
  consume->set_no_ack(core.options().no_ack);
  consume->set_priority(core.options().priority);
  consume->set_exclusive(core.options().exclusive);
  to_wire(core.options().arguments, consume->mutable_arguments());
  consume->set_tag(core.options().tag);
  consume->set_is_worker_pool(core.is_worker_pool());
  consume->set_prefetch_is_default(core.has_default_prefetch());
  if (!core.options().no_ack) core.write_claim(*consume->mutable_claim());
  if (const auto offset = core.next_offset()) {
    (*consume->mutable_arguments())[std::string(kStreamOffset)].set_int_value(
        static_cast<std::int64_t>(*offset));
  }
  return request;
}

v1::Request cancel_request(std::uint64_t consumer) {
  v1::Request request;
  request.mutable_cancel()->set_consumer(consumer);
  return request;
}

v1::Request qos_request(std::uint64_t consumer, std::uint32_t messages, std::uint64_t bytes) {
  v1::Request request;
  request.mutable_qos()->set_consumer(consumer);
  request.mutable_qos()->set_prefetch_count(messages);
  request.mutable_qos()->set_prefetch_bytes(bytes);
  return request;
}

}  // namespace

ConsumerSet::ConsumerSet(RequestTable& requests, std::shared_ptr<IoMailbox> mailbox,
                         Duration request_timeout)
    : requests_(requests),
      mailbox_(std::move(mailbox)),
      request_timeout_(request_timeout),
      polled_(make_polled(/*no_ack=*/false)) {}

std::shared_ptr<ConsumerCore> ConsumerSet::make_polled(bool no_ack) {
  return std::make_shared<ConsumerCore>("", ConsumerOptions{.prefetch = 0, .no_ack = no_ack},
                                        ConsumerCore::Callbacks{}, mailbox_, this);
}

// ---- subscribing

void ConsumerSet::subscribe(std::shared_ptr<ConsumerCore> consumer,
                            std::optional<TemporaryQueue> temporary, TimePoint now, Done done) {
  Subscription& subscription = subscriptions_[++last_number_];
  consumer->restart(session_, last_number_);
  subscription.prefetch_bytes = consumer->options().prefetch_bytes;
  subscription.core = std::move(consumer);
  subscription.temporary = std::move(temporary);
  subscription.first_reply = std::move(done);
  subscription.deadline = now + request_timeout_;
  if (session_ != 0) {
    advance(subscription, now);
  } else {
    set_timer(last_number_, subscription.deadline);
  }
}

bool ConsumerSet::is_active(const ConsumerCore& consumer) const {
  const auto at = subscriptions_.find(consumer.number());
  return at != subscriptions_.end() && at->second.state == Subscription::State::kActive;
}

void ConsumerSet::submit(v1::Request request, TimePoint deadline,
                         std::function<void(const Result<v1::Reply>&)> done) {
  requests_.submit(
      {.request = std::move(request),
       .repeatable = false,
       .deadline = deadline,
       .done =
           [call = std::move(done)](const Result<v1::Reply>& reply, const SharedBytes&) {
             if (call) call(reply);
           },
       .this_session_only = true});
}

void ConsumerSet::advance(Subscription& subscription, TimePoint now) {
  subscription.state = Subscription::State::kSubscribing;
  const std::optional<TemporaryQueue>& temporary = subscription.temporary;
  std::optional<v1::Request> request = temporary ? temporary->next_request() : std::nullopt;
  if (!request) {
    request = consume_request(*subscription.core);
    v1::Consume& consume = *request->mutable_consume();
    subscription.sent_prefetch = subscription.core->prefetch();
    consume.set_prefetch_count(subscription.sent_prefetch);
    consume.set_prefetch_bytes(subscription.prefetch_bytes);
    if (subscription.is_closed) {
      consume.set_paused(true);
      consume.set_exclusive(false);  // its successor may have subscribed already
    }
    if (temporary) {
      consume.set_queue(temporary->name());
      consume.set_cancel_on_restart(true);
    }
  }
  submit(*std::move(request),
         subscription.first_reply ? subscription.deadline : now + request_timeout_,
         [this, number = subscription.core->number(), now](const Result<v1::Reply>& reply) {
           on_subscribe_reply(number, now, reply);
         });
}

void ConsumerSet::on_subscribe_reply(std::uint64_t number, TimePoint sent_at,
                                     const Result<v1::Reply>& reply) {
  const auto at = subscriptions_.find(number);
  if (at == subscriptions_.end()) return;
  if (!reply) return on_subscribe_error(at, reply.error());
  Subscription& subscription = at->second;
  const bool is_cancelling = subscription.state == Subscription::State::kCancelling;
  if (subscription.temporary && subscription.temporary->next_request()) {
    subscription.temporary->on_reply(*reply);
    if (!is_cancelling) advance(subscription, now_);
    return;
  }
  ConsumerCore& core = *subscription.core;
  core.resume(std::chrono::milliseconds(reply->consume_ok().claim_grace_ms()), now_, stops_);
  if (is_cancelling) return;
  if (subscription.is_closed) return send_cancel(at, nullptr);
  subscription.state = Subscription::State::kActive;
  if (reply->consume_ok().has_offset()) core.start_at(reply->consume_ok().offset());
  if (reply->consume_ok().prefetch_is_unlimited()) core.lift_default_prefetch();
  core.on_window_applied(subscription.sent_prefetch, now_ - sent_at);
  adjust_window(number, now_);
  if (const Done first_reply = std::exchange(subscription.first_reply, nullptr)) {
    first_reply->set_value({});
  } else {
    core.report_gap();
  }
}

void ConsumerSet::on_subscribe_error(Subscriptions::iterator at, const Error& error) {
  const Subscription& subscription = at->second;
  if (subscription.state == Subscription::State::kCancelling) return;
  if (error.code == ErrorCode::kDisconnected) return;  // the next session subscribes again
  // A Consume request that timed out may still succeed at the broker, so cancel the consumer.
  if (error.code == ErrorCode::kTimeout) submit(cancel_request(at->first), now_ + request_timeout_);
  if (error.code == ErrorCode::kContentTooLarge && subscription.core->claim_deadline()) {
    subscription.core->resume({}, now_, stops_);  // gives up a claim that fits in no frame
    return retry_later(at);
  }
  if (should_retry(subscription, error)) return retry_later(at);
  fail_subscription(at, error);
}

bool ConsumerSet::should_retry(const Subscription& subscription, const Error& error) const {
  if (subscription.is_closed && !is_claiming(*subscription.core)) return false;
  if (error.code == ErrorCode::kAccessRefused)
    return subscription.core->options().exclusive && now_ < subscription.predecessor_expires;
  if (subscription.first_reply) return false;
  // An exchange that is not durable is missing after a restart, until its publisher declares it.
  if (error.code == ErrorCode::kNotFound)
    return subscription.temporary && subscription.temporary->is_binding();
  return is_transient(error.code);
}

void ConsumerSet::retry_later(Subscriptions::iterator at) {
  auto entry = subscriptions_.extract(at);
  entry.key() = ++last_number_;
  suspend(entry.mapped(), session_, last_number_);
  entry.mapped().state = Subscription::State::kBackingOff;
  subscriptions_.insert(std::move(entry));
  set_timer(last_number_, now_ + kResubscribeBackoff);
}

void ConsumerSet::suspend(Subscription& subscription, std::uint64_t session, std::uint64_t number) {
  subscription.core->suspend(last_heard_, stops_);
  subscription.core->restart(session, number);
  subscription.is_leaving = subscription.is_saturated = false;
  subscription.unanswered_pauses = 0;
  // Past the deadline, a timer would cut every backoff short.
  if (is_claiming(*subscription.core))
    return set_timer(number, *subscription.core->claim_deadline());
  subscription.core->abandon_claim(stops_);
}

ConsumerSet::Subscription ConsumerSet::remove(Subscriptions::iterator at) {
  Subscription subscription = std::move(subscriptions_.extract(at).mapped());
  if (subscription.temporary && !subscription.temporary->name().empty()) {
    v1::Request request;
    request.mutable_queue_delete()->set_name(subscription.temporary->name());
    submit(std::move(request), now_ + request_timeout_);
  }
  note_unsubscribed(subscription.core);
  return subscription;
}

void ConsumerSet::note_unsubscribed(const std::shared_ptr<ConsumerCore>& core) {
  if (!core->has_unsettled(last_heard_)) return;
  if (unsubscribed_.size() >= prune_at_) {
    std::erase_if(unsubscribed_, [this](const auto& entry) {
      const std::shared_ptr<ConsumerCore> known = entry.second.lock();
      return known == nullptr || !known->has_unsettled(last_heard_);
    });
    prune_at_ = 2 * unsubscribed_.size();
  }
  unsubscribed_[core->number()] = core;
}

void ConsumerSet::fail_subscription(Subscriptions::iterator at, const Error& error) {
  if (at->second.core->claim_deadline()) at->second.core->resume({}, now_, stops_);
  const Subscription subscription = remove(at);
  if (subscription.first_reply) {
    subscription.first_reply->set_value(error);
  } else if (!subscription.is_closed) {
    subscription.core->cancel(error);
  }
}

void ConsumerSet::set_timer(std::uint64_t number, TimePoint at) {
  timers_.emplace(at, number);
  note_deadline(at);
}

void ConsumerSet::run_timers(TimePoint now) {
  while (!timers_.empty() && timers_.begin()->first <= now) {
    const auto at = subscriptions_.find(timers_.begin()->second);
    timers_.erase(timers_.begin());
    if (at == subscriptions_.end()) continue;
    Subscription& subscription = at->second;
    if (subscription.core->claim_deadline().value_or(TimePoint::max()) <= now)
      subscription.core->abandon_claim(stops_);
    if (subscription.state == Subscription::State::kBackingOff) {
      advance(subscription, now);
    } else if (subscription.first_reply && session_ == 0 && subscription.deadline <= now) {
      fail_subscription(
          at, Error{ErrorCode::kTimeout, subscription.core->queue(), "no router answered in time"});
    } else {
      adjust_window(at->first, now);
    }
  }
  if (!timers_.empty()) note_deadline(timers_.begin()->first);
}

void ConsumerSet::cancel(const ConsumerCore& consumer, TimePoint now, const Done& done) {
  now_ = now;
  const auto at = subscriptions_.find(consumer.number());
  if (at == subscriptions_.end()) return done->set_value({});
  at->second.is_closed = true;
  // A pending claim continues, and on_subscribe_reply() then cancels the consumer.
  if (!consumer.claim_deadline()) {
    if (session_ != 0) return send_cancel(at, done);
    remove(at);
  }
  done->set_value({});
}

void ConsumerSet::send_cancel(Subscriptions::iterator at, const Done& done) {
  at->second.state = Subscription::State::kCancelling;
  // The broker replies to Cancel after the consumer's last delivery.
  submit(cancel_request(at->first), now_ + request_timeout_,
         [this, number = at->first, done](const Result<v1::Reply>& reply) {
           const auto cancelled = subscriptions_.find(number);
           // After a disconnect, end_session() decides whether the consumer must claim.
           if (cancelled != subscriptions_.end() &&
               (reply || reply.error().code != ErrorCode::kDisconnected)) {
             remove(cancelled).core->requeue_buffered();
           }
           if (done) done->set_value({});
         });
}

// ---- prefetch limits

void ConsumerSet::set_prefetch(ConsumerCore& consumer, std::uint32_t messages, std::uint64_t bytes,
                               TimePoint now, const Done& done) {
  const auto at = subscriptions_.find(consumer.number());
  if (at == subscriptions_.end() || at->second.is_closed) {
    done->set_value(Error{ErrorCode::kClosed, {}, "the consumer is closed or cancelled"});
    return;
  }
  consumer.fix_prefetch(messages);
  at->second.prefetch_bytes = bytes;
  // Without a subscription, the next Consume request has the new limits.
  // Those of a paused one are sent when it resumes.
  if (session_ == 0 || at->second.state == Subscription::State::kBackingOff ||
      at->second.is_paused())
    return done->set_value({});
  submit(qos_request(at->first, messages, bytes), now + request_timeout_,
         [done](const Result<v1::Reply>& reply) {
           done->set_value(reply ? Status() : Status(reply.error()));
         });
}

void ConsumerSet::adjust_window(std::uint64_t number, TimePoint now) {
  const auto at = subscriptions_.find(number);
  if (at == subscriptions_.end() || at->second.state != Subscription::State::kActive) return;
  Subscription& subscription = at->second;
  if (subscription.core->is_saturated() != subscription.is_saturated) {
    subscription.is_saturated = !subscription.is_saturated;
    if (subscription.is_saturated) return empty_buffer(number);
    resume_unless_paused(number, subscription);
  }
  if (subscription.is_paused()) return;
  const std::optional<ConsumerCore::Window> window = subscription.core->update_window(now);
  if (!window) return;
  if (std::exchange(subscription.window_timer, window->deadline) != window->deadline &&
      window->deadline) {
    set_timer(number, *window->deadline);
  }
  if (window->size == subscription.sent_prefetch || subscription.is_resizing) return;
  v1::Request request = qos_request(number, window->size, subscription.prefetch_bytes);
  // With this flag, the reply follows all deliveries under the old limit. None of them can then
  // overtake the messages that the consumer releases.
  request.mutable_qos()->set_reports_backlog(window->size < subscription.sent_prefetch);
  subscription.is_resizing = true;
  submit(std::move(request), now + request_timeout_,
         [this, number, size = window->size, now](const Result<v1::Reply>& reply) {
           on_resize_reply(number, size, now, reply.is_ok());
         });
}

void ConsumerSet::on_resize_reply(std::uint64_t number, std::uint32_t size, TimePoint sent_at,
                                  bool succeeded) {
  const auto at = subscriptions_.find(number);
  if (at == subscriptions_.end()) return;
  Subscription& subscription = at->second;
  subscription.is_resizing = false;
  if (!succeeded) {
    // The broker's limit is now unknown, so the timer sends the window again, as if it had shrunk.
    subscription.sent_prefetch = std::numeric_limits<std::uint32_t>::max();
    return set_timer(number, now_ + kResubscribeBackoff);
  }
  subscription.sent_prefetch = size;
  subscription.core->on_window_applied(size, now_ - sent_at);
  adjust_window(number, now_);
}

// ---- pausing

void ConsumerSet::pause(const google::protobuf::RepeatedField<std::uint64_t>& numbers) {
  for (const std::uint64_t number : numbers) {
    const auto at = subscriptions_.find(number);
    if (at != subscriptions_.end() && !at->second.is_closed &&
        !std::exchange(at->second.is_leaving, true))
      empty_buffer(number);
  }
}

void ConsumerSet::resume() {
  for (auto& [number, subscription] : subscriptions_) {
    if (std::exchange(subscription.is_leaving, false)) resume_unless_paused(number, subscription);
  }
}

void ConsumerSet::empty_buffer(std::uint64_t number) {
  const auto at = subscriptions_.find(number);
  if (at == subscriptions_.end() || at->second.is_closed) return;
  Subscription& subscription = at->second;
  subscription.core->set_paused(true);
  ++subscription.unanswered_pauses;
  v1::Request request =
      qos_request(number, subscription.core->prefetch(), subscription.prefetch_bytes);
  request.mutable_qos()->set_paused(true);
  // Before a resume, the deliveries that are still on their way to the router must return too.
  request.mutable_qos()->set_reports_backlog(!subscription.is_leaving);
  // Release the buffer only after the reply, because the router sends no delivery after it. A
  // delivery that was still on its way would otherwise be newer than the released messages, and
  // could reach the application before them.
  submit(std::move(request), TimePoint::max(), [this, number](const Result<v1::Reply>& reply) {
    const auto paused = subscriptions_.find(number);
    if (paused == subscriptions_.end() || paused->second.unanswered_pauses == 0) return;
    if (!reply && reply.error().code == ErrorCode::kDisconnected) return;
    if (reply) paused->second.core->release_if_paused();
    --paused->second.unanswered_pauses;
    resume_unless_paused(number, paused->second);
  });
}

void ConsumerSet::resume_unless_paused(std::uint64_t number, Subscription& subscription) {
  if (subscription.is_paused()) return;
  subscription.core->set_paused(false);
  subscription.sent_prefetch = subscription.core->prefetch();
  submit(qos_request(number, subscription.sent_prefetch, subscription.prefetch_bytes),
         TimePoint::max());
}

bool ConsumerSet::has_jobs(bool counts_claimable) const {
  return polled_->has_jobs() || std::ranges::any_of(subscriptions_, [&](const auto& entry) {
           const ConsumerCore& core = *entry.second.core;
           return core.has_jobs() && (counts_claimable || !core.can_claim());
         });
}

bool ConsumerSet::reads_temporary_queue() const {
  // The router has asked to pause all other consumers.
  return std::ranges::any_of(subscriptions_, [this](const auto& entry) {
    const ConsumerCore& core = *entry.second.core;
    return entry.second.temporary || (is_active(core) && !entry.second.is_leaving &&
                                      !core.can_claim() && !is_reply_queue(core.queue()));
  });
}

bool ConsumerSet::is_settling() const {
  return settles_.has_unsent() || settles_.awaits_reply() || polled_->has_unsent() ||
         std::ranges::any_of(subscriptions_,
                             [](const auto& entry) { return entry.second.core->has_unsent(); });
}

// ---- sessions

void ConsumerSet::begin_session(std::uint64_t session, Duration heartbeat, TimePoint now) {
  now_ = now;
  heartbeat_ = heartbeat;
  session_ = session;
  mailbox_->set_session(session);
  polled_->restart(session, 0);
  for (auto& [number, subscription] : subscriptions_) {
    subscription.core->restart(session, number);
    advance(subscription, now);
  }
}

void ConsumerSet::end_session(const Error& reason) {
  // A failed connection attempt changes nothing.
  if (std::exchange(session_, 0) == 0) return;
  polled_->suspend(last_heard_, stops_);
  for (const auto& [number, known] : std::exchange(unsubscribed_, {})) {
    const std::shared_ptr<ConsumerCore> core = known.lock();
    if (core == nullptr || !core->has_unsettled(last_heard_)) continue;
    Subscription& subscription = subscriptions_[++last_number_];
    subscription.core = core;
    subscription.is_closed = true;
  }
  for (auto& [number, subscription] : subscriptions_) {
    suspend(subscription, 0, number);
    subscription.state = Subscription::State::kSubscribing;
    // A subscribe() call that is still waiting must be able to time out before the reconnect.
    if (subscription.first_reply) set_timer(number, subscription.deadline);
    // A router ends a silent session within three heartbeat intervals. If the router has failed
    // too, the nodes must notice that instead.
    subscription.predecessor_expires = now_ + 3 * heartbeat_ + request_timeout_;
    if (subscription.temporary) subscription.temporary->reset();
  }
  std::erase_if(subscriptions_, [this](const auto& entry) {
    return entry.second.is_closed && !is_claiming(*entry.second.core);
  });
  // Only now, because a kept delivery would otherwise appear to have ended for a moment.
  mailbox_->set_session(0);
  settles_.end_session(reason);
  fail_lost_settlements();
}

void ConsumerSet::fail_lost_settlements() {
  settles_.send_confirmed(0, now_, nullptr);
  send_settlements(now_, nullptr);
}

void ConsumerSet::close(const Error& reason) {
  end_session(reason);
  auto subscriptions = std::move(subscriptions_);
  subscriptions_.clear();
  for (auto& [number, subscription] : subscriptions) {
    if (subscription.first_reply) subscription.first_reply->set_value(reason);
    subscription.core->resume({}, now_, stops_);
    if (reason.code != ErrorCode::kClosed && !subscription.is_closed)
      subscription.core->cancel(reason);
    subscription.core->close(reason);
  }
  polled_->close(reason);
  fail_lost_settlements();
}

// ---- deliveries

segue::Status ConsumerSet::on_deliver(IncomingDeliver deliver, SharedBytes bodies) {
  const auto at = subscriptions_.find(deliver.consumer);
  // Ignore deliveries for a consumer that the client has already removed. The broker requeues them
  // when the session ends.
  if (at == subscriptions_.end()) return segue::Status::ok();
  const std::shared_ptr<ConsumerCore>& core = at->second.core;
  segue::Result<DeliveredFramePtr> frame =
      DeliveredFrame::make(core, std::move(deliver), std::move(bodies));
  if (!frame.is_ok()) return frame.status();
  return core->deliver(*std::move(frame));
}

Result<std::optional<Delivery>> ConsumerSet::polled(const v1::GetOk& reply,
                                                    const SharedBytes& bodies, bool no_ack) {
  if (!reply.found()) return std::optional<Delivery>();
  std::shared_ptr<ConsumerCore> core = polled_;
  if (no_ack || reply.consumer() != core->number()) {
    core = make_polled(no_ack);
    core->restart(session_, reply.consumer());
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
      DeliveredFrame::make(core, std::move(deliver), bodies);
  if (!frame.is_ok()) return from_status(frame.status());
  core->note_fetched(**frame);
  if (core != polled_) note_unsubscribed(core);
  const Delivery delivery = (*frame)->view(0, 1)[0];
  if (bodies.size() >= kLargeGetBytes) delivery.extend();
  return std::optional<Delivery>(delivery);
}

void ConsumerSet::on_cancelled(const v1::ConsumerCancelled& cancelled) {
  const auto at = subscriptions_.find(cancelled.consumer());
  if (at == subscriptions_.end()) return;
  // A temporary queue keeps its bindings when its node restarts, and loses only its messages.
  if (cancelled.reason().cause().reason() == v1::ErrorCause::QUEUE_RESTARTED &&
      at->second.state != Subscription::State::kCancelling) {
    return retry_later(at);
  }
  fail_subscription(at, from_wire(cancelled.reason()));
}

void ConsumerSet::on_revoked(const v1::Revoked& revoked) {
  std::shared_ptr<ConsumerCore> core;
  if (revoked.consumer() == polled_->number()) {
    core = polled_;
  } else if (const auto at = subscriptions_.find(revoked.consumer()); at != subscriptions_.end()) {
    core = at->second.core;
  } else if (const auto old = unsubscribed_.find(revoked.consumer()); old != unsubscribed_.end()) {
    core = old->second.lock();
  }
  if (core != nullptr) core->revoke(revoked, stops_);
}

// ---- settling

void ConsumerSet::settle_confirmed(std::shared_ptr<ConsumerCore> consumer, SettledRange range,
                                   Done done) {
  settles_.add_confirmed(std::move(consumer), std::move(range), std::move(done));
}

void ConsumerSet::flush(Done done) {
  flush_ = std::move(done);
}

void ConsumerSet::poll(TimePoint now, LinkWriter* writer) {
  now_ = now;
  deadline_.reset();
  run_timers(now);
  send_settlements(now, writer);
  settles_.send_confirmed(session_, now, writer);
}

void ConsumerSet::send_settlements(TimePoint now, LinkWriter* writer) {
  auto added = mailbox_->take_dirty();
  dirty_.insert(dirty_.end(), std::make_move_iterator(added.begin()),
                std::make_move_iterator(added.end()));
  // A flush starts only after the acks from all ack_confirmed() calls have been sent, and after the
  // claims for which settlements wait.
  const auto awaits_claim = [this](const auto& entry) {
    return is_claiming(*entry.second.core) && entry.second.core->has_unsent();
  };
  const Done flush =
      flush_ && !settles_.has_unsent() && std::ranges::none_of(subscriptions_, awaits_claim)
          ? std::exchange(flush_, nullptr)
          : nullptr;
  // A request or a confirmed ack must not overtake the settlements that are waiting to be batched.
  const bool all = flush != nullptr || requests_.has_waiting() || settles_.has_unsent();
  std::erase_if(dirty_, [&](const std::shared_ptr<ConsumerCore>& core) {
    ConsumerCore::Outgoing out;
    const std::optional<TimePoint> later =
        core->take_outgoing(writer == nullptr ? 0 : session_, now, last_heard_, all, out);
    if (later) note_deadline(*later);
    // These must follow take_outgoing(), after which further activity marks the consumer again.
    if (core->must_rewind() && is_active(*core)) empty_buffer(core->number());
    adjust_window(core->number(), now);
    if (writer == nullptr) return true;
    if (!out.settled.empty()) settles_.send(core->number(), out.settled, *writer);
    if (out.received != 0) {
      v1::ClientFrame frame;
      frame.mutable_received()->set_consumer(core->number());
      frame.mutable_received()->set_tag(out.received);
      writer->send(frame);
    }
    return !later;
  });
  if (flush) settles_.flush(flush, writer);
}

void ConsumerSet::note_deadline(TimePoint at) {
  deadline_ = deadline_ ? std::min(*deadline_, at) : at;
}

}  // namespace segue::client
