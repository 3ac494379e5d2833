#include "router/protocols/mqtt/publish/detached_publisher.h"

#include "common/names/mqtt_names.h"
#include "router/base/errors.h"

namespace segue::router::mqtt {

Outcome outcome_of(const v1::Close& close) {
  if (close.cause().reason() == Cause::ROUTER_SHUTDOWN)
    return {Reason::kShuttingDown, close.text()};
  const Code code = code_from_number(close.code());
  if (code == Code::kConnectionForced) return {Reason::kAdministrativeAction, close.text()};
  v1::Error error = make_error(code, "", close.text());
  *error.mutable_cause() = close.cause();
  return outcome_of(error);
}

DetachedPublisher::DetachedPublisher(Services& services, Job job, std::function<void()> on_work)
    : services_(services), job_(std::move(job)), on_work_(std::move(on_work)) {
  Session::Identity identity;
  identity.protocol = kProfile.name;
  identity.dialect = kProfile.dialect;
  identity.client_name = identity.client_id = job_.client.id;
  identity.vhost = job_.client.vhost;
  identity.address = job_.client.address;
  identity.max_header_bytes = services_.config.limits.max_frame_bytes / 2;
  link_.open_as(std::move(identity), job_.client.principal);
  if (link_.session() == nullptr) return;  // poll() reports why
  // The identities that earlier versions have stored have no fence, and epochs from a wall clock.
  const std::uint64_t epoch = is_fenced(job_.producer_id) ? job_.client.fence->epoch() : UINT64_MAX;
  link_.session()->ledger()->set_producer(job_.producer_id, epoch);
  // The message may be sent again with the same producer id and sequence number. Make the shards
  // remember that number, so that they can drop the duplicate.
  batches_.keep_from(job_.is_resend ? 0 : job_.first_seq);
  declare();
}

void DetachedPublisher::declare() {
  const bool is_retained = job_.header.properties().mqtt().retain();
  const std::string queue = is_retained ? kMqttRetainedQueue : job_.header.direct_queue();
  if (queue.empty() || services_.catalog.state().find_queue(job_.client.vhost, queue) != nullptr)
    return publish();
  if (!link_.can_request()) return;  // the session has ended
  v1::Request request = internal_declare(queue);
  link_.request(request, [this](const v1::Reply& reply, const SharedBytes&) {
    if (!reply.has_error()) return publish();
    outcome_ = outcome_of(reply.error());
  });
}

void DetachedPublisher::publish() {
  if (link_.session() == nullptr) return;
  // The retained copy goes to an internal queue, for which no permission is checked. Check the
  // message first, or a client could retain a value on a topic that it may not publish to.
  RoutingBudget budget;
  if (const auto error = services_.core.check_publish(*link_.session(), job_.header, budget)) {
    outcome_ = outcome_of(*error);
    return wake();
  }
  sender_.send(job_.header, job_.topic, job_.body, /*needs_sync=*/true);
  // Do not repeat a resent message if its retained copy is late. The repetition would get the next
  // sequence number, which the earlier connection may have used for another message.
  if (job_.is_resend) sender_.suppress_repeats();
  batches_.flush();
}

const std::optional<Outcome>& DetachedPublisher::poll() {
  while (link_.has_events() && !outcome_) {
    for (SessionLink::Event& event : link_.take_events()) {
      if (outcome_) break;
      if (event.frame.has_close()) outcome_ = outcome_of(event.frame.close());
      if (event.frame.has_reply()) link_.on_reply(*event.frame.mutable_reply(), event.bodies);
      if (!event.frame.has_confirm()) continue;
      sender_.on_confirm(event.frame.confirm(), [this](NumberRange, const v1::Error* error) {
        if (error != nullptr && !refusal_.is_retryable) refusal_ = outcome_of(*error);
      });
      batches_.flush();
      if (batches_.empty()) outcome_ = refusal_;
    }
  }
  return outcome_;
}

}  // namespace segue::router::mqtt
