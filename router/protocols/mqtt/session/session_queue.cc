#include "router/protocols/mqtt/session/session_queue.h"

#include "common/names/mqtt_names.h"
#include "common/rules/queue_arguments.h"
#include "router/base/errors.h"
#include "router/catalog/connection_fences.h"

namespace segue::router::mqtt {

namespace {

constexpr int kMaxOpenAttempts = 4;

bool stores_kept_session(const v1::QueueDefinition& queue) {
  return queue.durable() && number_of(queue, kExpires) != kMqttCleanSessionExpiryMs;
}

v1::Request delete_request(const std::string& queue) {
  v1::Request request;
  request.mutable_queue_delete()->set_name(queue);
  return request;
}

}  // namespace

std::int64_t queue_expiry_ms(std::uint32_t seconds) {
  return seconds == 0 ? kMqttCleanSessionExpiryMs : std::int64_t{seconds} * 1000;
}

v1::Request declare_with_expiry(const std::string& name, bool durable, std::int64_t expiry_ms,
                                const v1::QueueDefinition* current) {
  v1::Request request;
  v1::QueueDeclare& declare = *request.mutable_queue_declare();
  declare.set_name(name);
  declare.set_durable(current == nullptr ? durable : current->durable());
  declare.set_ignore_unknown_arguments(true);
  // Also set for a new queue, which another router may be creating at the same time.
  declare.set_update(true);
  auto& arguments = *declare.mutable_arguments();
  if (current != nullptr) {
    arguments = current->arguments();
  } else {
    arguments[std::string(kQueueType.name)].set_string_value(std::string(kClassicType));
  }
  arguments[std::string(kExpires.name)].set_int_value(expiry_ms);
  return request;
}

void SessionQueue::open(Done done) {
  const Client& client = context_.client;
  const v1::QueueDefinition* const previous = context_.find_queue(name());
  if (previous != nullptr && !stores_kept_session(*previous) &&
      client.session_expiry_seconds == 0 && client.scope == FenceScope::kAllUsers) {
    discard();
    return done({});
  }
  done_ = std::move(done);
  take_over(/*may_resume=*/!client.clean_start);
}

void SessionQueue::discard() {
  is_discarding_ = true;
  // Ignore an error. The queue is then deleted by ensure(), or by its expiry.
  context_.requests.send_once(delete_request(name()), [this](const v1::Reply&, const SharedBytes&) {
    is_discarding_ = false;
    if (!done_) return;
    --context_.pending_requests;
    if (!context_.failure) take_over(/*may_resume=*/false);
  });
}

void SessionQueue::ensure(Done done) {
  if (id_ != 0) return done({});
  done_ = std::move(done);
  needed_ = true;
  if (!is_discarding_) return take_over(/*may_resume=*/false);
  ++context_.pending_requests;  // discard() continues
}

Context::OnReply SessionQueue::finisher() {
  return [this](const v1::Reply& reply, const SharedBytes&) {
    // The previous connection's router may have deleted the queue at the same time.
    if (is_not_found(reply.error()) && ++attempts_ < kMaxOpenAttempts)
      return take_over(/*may_resume=*/!needed_ && !context_.client.clean_start);
    std::exchange(done_, {})(reply.has_error() ? outcome_of(reply.error()) : Outcome());
  };
}

void SessionQueue::take_over(bool may_resume) {
  id_ = consumer_ = 0;
  resumed_ = durable_ = false;
  const v1::QueueDefinition* const previous = context_.find_queue(name());
  if (previous == nullptr) return create();
  const bool resumes = may_resume && stores_kept_session(*previous);
  // Consume even from a queue that is about to be deleted, so that its client learns the reason.
  consume([this, resumes](const v1::Reply& consumed, const SharedBytes&) {
    if (is_not_found(consumed.error())) return create();  // the session has just expired
    if (consumed.has_error()) return finisher()(consumed, {});
    resumed_ = resumes;
    if (resumes) return update_expiry(finisher());
    id_ = consumer_ = 0;
    context_.request(delete_request(name()), [this](const v1::Reply& deleted, const SharedBytes&) {
      if (deleted.has_error() && !is_not_found(deleted.error())) return finisher()(deleted, {});
      create();
    });
  });
}

void SessionQueue::create() {
  const std::uint32_t expiry = context_.client.session_expiry_seconds;
  if (expiry == 0 && !needed_) return finisher()({}, {});
  // Session records are exempt from max_bytes, and stay after their sessions have ended. Without
  // this limit, a virtual host could fill the disk by creating kept sessions.
  if (expiry != 0 && context_.services.core.vhost_usage().is_overdrawn(context_.client.vhost)) {
    return std::exchange(done_, {})(
        {Reason::kQuotaExceeded,
         "the virtual host stores more than twice its max_bytes; consume messages, or connect "
         "without keeping the session"});
  }
  const auto on_declared = [this](const v1::Reply& declared, const SharedBytes&) {
    if (!needed_ && code_from_number(declared.error().code()) == Code::kAccessRefused) {
      // A client that only publishes needs no permission on queues. Its session is then not kept.
      context_.client.session_expiry_seconds = 0;
      return finisher()({}, {});
    }
    if (declared.has_error()) return finisher()(declared, {});
    // The router's catalog may have lacked the queue of an earlier session.
    resumed_ = !declared.queue_declare_ok().created();
    if (resumed_ && (needed_ || context_.client.clean_start))
      return take_over(/*may_resume=*/false);
    consume(finisher());
  };
  context_.request(declare_with_expiry(name(), expiry != 0, queue_expiry_ms(expiry), nullptr),
                   on_declared);
}

void SessionQueue::consume(Context::OnReply then) {
  const v1::QueueDefinition* const queue = context_.find_queue(name());
  id_ = queue == nullptr ? 0 : queue->id();
  durable_ = queue != nullptr && queue->durable();
  v1::Request request;
  v1::Consume& wanted = *request.mutable_consume();
  wanted.set_queue(name());
  wanted.set_prefetch_count(context_.prefetch_count());
  wanted.set_displace(true);
  wanted.set_reports_positions(true);
  wanted.set_cancel_on_restart(true);
  context_.request(std::move(request), [this, then](const v1::Reply& reply, const SharedBytes&) {
    consumer_ = reply.consume_ok().consumer();
    if (reply.has_error()) id_ = 0;
    then(reply, {});
  });
}

void SessionQueue::update_expiry(Context::OnReply then) {
  const v1::QueueDefinition* const queue =
      context_.services.catalog.state().find_queue(QueueId(id_));
  const std::int64_t expiry_ms = queue_expiry_ms(context_.client.session_expiry_seconds);
  if (queue == nullptr || number_of(*queue, kExpires) == expiry_ms) return then({}, {});
  context_.request(declare_with_expiry(name(), true, expiry_ms, queue), std::move(then));
}

Step SessionQueue::await_earlier_changes() {
  // The changes to a queue that this connection has created follow those of earlier connections.
  if (!resumed_ || is_catalog_settled_) return Step::kDone;
  if (barrier_ != nullptr) return Step::kRetryLater;
  // After a complete takeover, the predecessors have had their replies, or have given up on them.
  is_catalog_settled_ =
      context_.takeover == Takeover::kComplete && !context_.services.fences.is_catalog_slow();
  if (is_catalog_settled_) return Step::kDone;
  barrier_ = std::make_shared<std::optional<v1::Error>>();
  const auto done = [this, barrier = std::weak_ptr(barrier_)](const v1::Error& error) {
    if (barrier.expired()) return;
    *barrier.lock() = error;
    context_.owner.wake();
  };
  // Resuming a session needs no catalog leader, unless a predecessor is known to be unfinished.
  const bool needs_leader = context_.takeover == Takeover::kTimedOut;
  context_.services.fences.await_catalog(*context_.client.fence, needs_leader, done);
  return Step::kRetryLater;
}

void SessionQueue::poll() {
  if (barrier_ == nullptr || !barrier_->has_value()) return;
  const v1::Error error = **std::exchange(barrier_, nullptr);
  if (error.code() != 0) return context_.fail(outcome_of(error));
  is_catalog_settled_ = true;
  if (!context_.failure) update_expiry([](const v1::Reply&, const SharedBytes&) {});
}

void SessionQueue::close() {
  // If a request fails, the queue's current expiry removes it.
  const auto ignore = [](const v1::Reply&, const SharedBytes&) {};
  // Look up the id, because a queue with the same name may belong to a newer connection.
  if (context_.services.catalog.state().find_queue(QueueId(id_)) == nullptr) return;
  if (context_.client.session_expiry_seconds != 0) return update_expiry(ignore);
  context_.request(delete_request(name()), ignore);
}

}  // namespace segue::router::mqtt
