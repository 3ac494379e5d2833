#include "router/protocols/mqtt/courier.h"

#include "router/base/errors.h"

namespace segue::router::mqtt {

Outcome outcome_of(const v1::Close& close) {
  if (close.cause().reason() == Cause::ROUTER_SHUTDOWN)
    return {Reason::kShuttingDown, close.text()};
  const Code code = code_from_number(close.code());
  if (code == Code::kConnectionForced) return {Reason::kAdministrativeAction, close.text()};
  return outcome_of(make_error(code, "", close.text()));
}

Courier::Courier(Services& services, Job job, std::function<void()> on_work)
    : services_(services), job_(std::move(job)), on_work_(std::move(on_work)) {
  Session::Identity identity;
  identity.protocol = kProfile.name;
  identity.dialect = kProfile.dialect;
  identity.client_name = identity.client_id = job_.client.id;
  identity.vhost = job_.client.vhost;
  identity.max_header_bytes = services_.config.limits.max_frame_bytes / 2;
  link_.open_as(std::move(identity), job_.client.principal);
  if (link_.session() == nullptr) return;  // poll() reports why
  link_.session()->set_producer(job_.producer_id, job_.producer_epoch);
  if (job_.keeps_earlier) batches_.keep_from(0);
  if (!job_.unless_connected) {
    declare();
    return;
  }
  v1::Request request;
  request.mutable_queue_status()->set_name(session_queue_name(job_.client.id));
  link_.request(request, [this](const v1::Reply& reply, const SharedBytes&) {
    if (reply.queue_status_ok().queue().consumers() == 0) return declare();
    outcome_.emplace();
  });
}

void Courier::declare() {
  const std::string& queue = job_.headers.back().direct_queue();
  if (queue.empty() || services_.catalog.state().find_queue(job_.client.vhost, queue) != nullptr)
    return publish();
  if (!link_.can_request()) return;  // the session has ended
  v1::Request request = internal_declare(queue);
  link_.request(request, [this](const v1::Reply& reply, const SharedBytes&) {
    if (!reply.has_error()) return publish();
    outcome_ = outcome_of(reply.error());
  });
}

void Courier::publish() {
  if (link_.session() == nullptr) return;
  // The copy for an internal queue needs no permission, so it depends on that of the first message.
  if (const auto error = services_.core.check_publish(*link_.session(), job_.headers.front())) {
    outcome_ = outcome_of(*error);
    return wake();
  }
  std::uint64_t number = 0;
  for (const v1::MessageHeader& header : job_.headers)
    batches_.add(ChannelNumber{}, ++number, header.SerializeAsString(), job_.body, true);
  batches_.flush();
}

const std::optional<Outcome>& Courier::poll() {
  while (link_.has_events() && !outcome_) {
    for (SessionLink::Event& event : link_.take_events()) {
      if (outcome_) break;
      if (event.frame.has_close()) outcome_ = outcome_of(event.frame.close());
      if (event.frame.has_reply()) link_.on_reply(*event.frame.mutable_reply(), event.bodies);
      if (!event.frame.has_confirm()) continue;
      batches_.on_confirm(event.frame.confirm(),
                          [this](ChannelNumber, NumberRange, const v1::Error* error) {
                            if (error != nullptr) outcome_ = outcome_of(*error);
                          });
      batches_.flush();
      if (!outcome_ && batches_.empty()) outcome_.emplace();
    }
  }
  return outcome_;
}

}  // namespace segue::router::mqtt
