#include "router/protocols/mqtt/session/context.h"

#include "router/base/errors.h"
#include "router/catalog/access.h"

namespace segue::router::mqtt {

std::optional<v1::ThrottleReason> lasting_shortage(const Services& services,
                                                   const std::string& vhost,
                                                   const Outcome& refusal) {
  if (refusal.full == Outcome::Full::kDisk && services.core.has_full_disk(refusal.shard))
    return v1::THROTTLE_DISK_ALARM;
  if (refusal.full == Outcome::Full::kQueue &&
      services.core.stopped_queues().is_stopped(refusal.queue))
    return v1::THROTTLE_BACKLOG;
  const VhostUsage& usage = services.core.vhost_usage();
  if (refusal.full == Outcome::Full::kVhost &&
      (usage.refusal(vhost) != nullptr || !usage.check_copies(vhost, refusal.needed_bytes)))
    return v1::THROTTLE_VHOST_QUOTA;
  return std::nullopt;
}

bool displaces(const v1::ClientIdClaim& claim, const Client& client) {
  return client.fence->epoch() < claim.epoch() &&
         (!claim.has_principal() || claim.principal() == client.principal.key());
}

void Context::fail(Outcome error) {
  if (!failure) {
    reason_ = error.reason;
    is_retryable_ = error.is_retryable;
  }
  const bool is_refusal =
      error.reason == Reason::kBadCredentials || error.reason == Reason::kNotAuthorized;
  WireContext::fail(
      Status(is_refusal ? Code::kAccessRefused : Code::kConnectionForced, std::move(error.text)));
}

Outcome Context::failure_outcome() const {
  if (!reason_) return outcome_of(make_error(*failure, ""));
  return {.reason = *reason_, .text = failure->message(), .is_retryable = is_retryable_};
}

Status Context::check_read_right(const std::string& key) {
  return check_subscription(services.catalog.state(), client.principal, client.vhost,
                            services.config.mqtt.exchange, key, turn);
}

void Context::request(v1::Request message, OnReply on_reply) {
  ++pending_requests;
  auto finish = [this, next = std::move(on_reply)](const v1::Reply& reply,
                                                   const SharedBytes& body) {
    --pending_requests;
    if (code_from_number(reply.error().code()) == Code::kStaleEpoch)
      fail(outcome_of(reply.error()));
    if (!failure) next(reply, body);
  };
  // Requests for a CONNECT are not retried, because a refused client reconnects by itself.
  const auto may_send = [this](RequestQueue::Attempt attempt) {
    return attempt == RequestQueue::Attempt::kFirst || (accepted && delivering);
  };
  requests.send(std::move(message), std::move(finish), may_send);
}

}  // namespace segue::router::mqtt
