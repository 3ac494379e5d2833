#include "router/protocols/amqp10/session_endpoint.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "common/messages/expiry.h"
#include "common/messages/failure_reason.h"
#include "router/protocols/amqp10/consumer.h"
#include "router/protocols/amqp10/errors.h"
#include "router/protocols/amqp10/management.h"
#include "router/protocols/amqp10/publisher.h"

namespace segue::router::amqp10 {

namespace {

constexpr std::string_view kReasonAnnotation = "x-opt-reason";

/// What a receiver's delivery state does with the message.
struct Settlement {
  v1::Outcome outcome;
  std::uint64_t delay_ms = 0;
};

/// Returns nullopt for a state that is not an outcome.
std::optional<Settlement> settlement_of(const Value& state, std::int64_t now_ms) {
  if (state.descriptor() == Descriptor::kAccepted) return Settlement{v1::OUTCOME_ACK};
  if (state.descriptor() == Descriptor::kRejected) return Settlement{v1::OUTCOME_REJECT};
  if (state.descriptor() == Descriptor::kReleased) return Settlement{v1::OUTCOME_RETRY};
  if (state.descriptor() != Descriptor::kModified) return std::nullopt;
  Composite modified(state);
  if (modified.flag(/*undeliverable here*/ 1)) return Settlement{v1::OUTCOME_REJECT};
  const auto due_ms = static_cast<std::int64_t>(modified[2].find(kDeliveryTimeName).number());
  // Only a requeue can be delayed. A node would ignore one with too long a delay.
  if (due_ms > now_ms) {
    return Settlement{v1::OUTCOME_REQUEUE,
                      static_cast<std::uint64_t>(std::min(due_ms - now_ms, kMaxExpirationMs))};
  }
  return Settlement{modified.flag(/*delivery failed*/ 0) ? v1::OUTCOME_REQUEUE
                                                         : v1::OUTCOME_RELEASE};
}

/// Returns why the receiver has not accepted the message, or an empty string.
std::string reason_of(const Value& state) {
  if (state.descriptor() == Descriptor::kModified)
    return failure_reason(Composite(state)[2].find(kReasonAnnotation).bytes());
  if (state.descriptor() != Descriptor::kRejected) return {};
  Composite error(Composite{state}[0]);
  const std::string_view description = error.bytes(1);
  return failure_reason(description.empty() ? error.bytes(/*condition*/ 0) : description);
}

/// Returns true if the state has annotations that the two functions above do not use.
bool has_ignored_annotations(const Value& state) {
  if (state.descriptor() != Descriptor::kModified) return false;
  for (Value::Elements entries = Composite(state)[2].elements(); !entries.at_end();
       entries.next()) {
    const std::string_view name = entries.next().bytes();
    if (name != kDeliveryTimeName && name != kReasonAnnotation) return true;
  }
  return false;
}

Status check_supported(const Attach& attach) {
  if (attach.is_resumed)
    return Status(Code::kNotImplemented,
                  "Link recovery not supported; attach a link without unsettled deliveries");
  // As a queue, it would divide its messages among the subscribers.
  if (attach.is_dynamic && attach.wants("temporary-topic"))
    return unsupported("temporary topics", "bind a temporary queue to an exchange");
  return {};
}

}  // namespace

Link* SessionEndpoint::find(std::uint32_t handle) const {
  const auto found = links_.find(handle);
  return found == links_.end() ? nullptr : found->second.get();
}

Link* SessionEndpoint::attached_link(std::uint32_t handle) {
  Link* const link = find(handle);
  if (link != nullptr && !link->is_released()) return link;
  channel_.fail(Status(kUnattachedHandle, fmt::format("no link has the handle {}", handle)));
  return nullptr;
}

// ---- frames

Result<Step> SessionEndpoint::on_frame(const Frame& frame) {
  const Descriptor type = frame.performative.descriptor();
  Composite fields(frame.performative);
  // A message ends with a transfer that has no `more` or is `aborted`, even if its link has ended.
  if (!context_.admission.is_idle() && type == Descriptor::kTransfer &&
      (!fields.flag(5) || fields.flag(9)))
    context_.admission.finish();
  if (type == Descriptor::kEnd) {
    is_released_ = true;
    stop(/*in_order=*/fields[0].is_null());
  } else if (is_stopped_) {
    return Step::kDone;  // the client has not seen the end frame yet
  } else if (type == Descriptor::kTransfer) {
    SEGUE_RETURN_IF_ERROR(on_transfer(fields, frame.payload));
  } else if (type == Descriptor::kDisposition) {
    SEGUE_RETURN_IF_ERROR(on_disposition(fields));
  } else if (type == Descriptor::kFlow) {
    SEGUE_RETURN_IF_ERROR(on_flow(fields));
  } else if (type == Descriptor::kAttach) {
    SEGUE_ASSIGN_OR_RETURN(step, on_attach(frame.performative));
    if (step == Step::kRetryLater) return step;
  } else if (type == Descriptor::kDetach) {
    // Like RabbitMQ, ignore a repeated detach.
    Link* const link = find(fields.required_number(0));
    if (link != nullptr && !link->is_released())
      link->on_detach(fields.flag(1), !fields[2].is_null());
  } else {
    return Status(kDecodeError, "a frame has an unknown performative");
  }
  continue_ending();
  return Step::kDone;
}

Result<Step> SessionEndpoint::on_attach(const Value& performative) {
  SEGUE_ASSIGN_OR_RETURN(attach, Attach::parse(performative));
  if (attach.handle > kMaxHandle) {
    return Status(Code::kFrameError,
                  fmt::format("the link handle {} exceeds the maximum of {}; use more sessions",
                              attach.handle, kMaxHandle));
  }
  if (const Link* const existing = find(attach.handle)) {
    if (existing->is_released()) return Step::kRetryLater;
    channel_.fail(Status(kHandleInUse, fmt::format("the handle {} is in use", attach.handle)));
    return Step::kDone;
  }
  context_.spend(kWorkPerConvertedByte * performative.encoded().size());
  Link& link = *(links_[attach.handle] = make_link(attach));
  Status started = check_supported(attach);
  if (started) started = link.start(attach);
  if (!started) link.fail(std::move(started));
  return Step::kDone;
}

std::unique_ptr<Link> SessionEndpoint::make_link(const Attach& attach) {
  if (attach.address != kManagementAddress) {
    if (attach.client_receives) return std::make_unique<Consumer>(context_, channel_, attach);
    return std::make_unique<Publisher>(context_, channel_, attach);
  }
  const auto partner = std::ranges::find_if(pairs_, [&](const auto& entry) {
    const Link& link = *links_.at(entry.first);
    return link.is_attached() && link.name() == attach.name;
  });
  const auto pair = partner != pairs_.end() ? partner->second : std::make_shared<ManagementPair>();
  pairs_[attach.handle] = pair;
  if (attach.client_receives)
    return std::make_unique<ResponseLink>(context_, channel_, attach, pair);
  return std::make_unique<RequestLink>(context_, channel_, attach, pair);
}

Status SessionEndpoint::on_flow(Composite& fields) {
  const std::uint32_t next_incoming_id = fields.number(0).value_or(0);
  const std::uint32_t window = fields.required_number(1);
  const std::optional<std::uint32_t> handle = fields.number(4);
  const LinkFlow flow{fields.number(5), fields.number(6), fields.flag(8), fields.flag(9)};
  if (!fields.ok()) return malformed("flow frame");
  // The link comes first, because the frame may take back its credit.
  if (Link* const link = handle ? attached_link(*handle) : nullptr) link->on_flow(flow);
  channel_.on_flow(next_incoming_id, window);
  if (!handle && flow.echo) channel_.write_flow(std::nullopt);
  while (channel_.is_open() && !channel_.awaiting_window.empty())
    run(channel_.awaiting_window.pop() & kMaxHandle);
  return {};
}

Status SessionEndpoint::on_transfer(Composite& fields, std::string_view payload) {
  channel_.on_transfer();
  Link* const link = attached_link(fields.required_number(0));
  if (!fields.ok()) return malformed("transfer frame");
  if (link == nullptr) return {};
  if (Status status = link->on_transfer(fields, payload); !status) link->fail(std::move(status));
  return {};
}

Status SessionEndpoint::on_disposition(Composite& fields) {
  const bool is_from_receiver = fields.flag(0);
  const std::uint32_t first = fields.required_number(1);
  const std::uint32_t last = fields.number(2).value_or(first);
  const bool is_settled = fields.flag(3);
  const Value& state = fields[4];
  if (!fields.ok()) return malformed("disposition frame");
  if (state.descriptor() == Descriptor::kTransactionalState)
    return unsupported("transactions", "settle each message on its own");
  std::optional<Settlement> settlement = settlement_of(state, context_.services.time.wall_ms);
  if (!settlement && is_settled) settlement = Settlement{v1::OUTCOME_RELEASE};
  // The broker has already settled the deliveries that it has received.
  if (!is_from_receiver || !settlement) return {};

  // Delivery ids wrap around, so measure their distance from the newest delivery.
  const auto newest = static_cast<std::int64_t>(channel_.tags.last_tag());
  const std::int64_t first_tag =
      newest + static_cast<std::int32_t>(first - static_cast<std::uint32_t>(newest - 1));
  const std::int64_t last_tag = first_tag + static_cast<std::int32_t>(last - first);
  if (last_tag < first_tag) {
    channel_.fail(Status(kInvalidField, "a disposition's last delivery precedes its first one"));
    return {};
  }
  const auto as_tag = [](std::int64_t tag) {
    return static_cast<std::uint64_t>(std::max<std::int64_t>(tag, 0));
  };
  channel_.tags.mark_range({as_tag(first_tag), as_tag(last_tag)}, settlement->outcome);
  const std::string reason = reason_of(state);
  std::set<std::uint64_t> retrying;  // the consumers that already had a delivery in this frame
  for (DeliveryTags::Run& run : channel_.tags.take_marked()) {
    if (run.outcome == v1::OUTCOME_RETRY && !retrying.insert(run.consumer).second)
      run.outcome = v1::OUTCOME_RELEASE;
    context_.consumers.at(run.consumer)
        ->settle({run.tags, run.outcome, settlement->delay_ms, reason});
  }
  if (has_ignored_annotations(state) && !std::exchange(context_.has_ignored_annotations, true)) {
    context_.services.log.warn(
        "amqp10_annotations_ignored",
        {{"session", context_.link.id()},
         {"address", context_.socket.address()},
         {"advice", "only x-opt-reason is stored; read x-delivery-count, or publish a copy"}});
  }
  if (is_settled) return {};
  context_.output.frame(channel_.number(), Descriptor::kDisposition, [&](Encoder& answer) {
    answer.boolean(/*role: receiver*/ false)
        .uint(first)
        .uint(last)
        .boolean(/*settled*/ true)
        .copy(state);
  });
  return {};
}

// ---- running and ending

void SessionEndpoint::run(std::uint32_t handle) {
  Link* const link = find(handle);
  if (link == nullptr) return;
  link->run();
  if (link->is_finished()) {
    pairs_.erase(handle);
    links_.erase(handle);
  }
  continue_ending();
}

void SessionEndpoint::stop(bool in_order) {
  if (std::exchange(is_stopped_, true)) return;
  for (const auto& [handle, link] : links_) link->stop(in_order);
}

void SessionEndpoint::continue_ending() {
  if (!is_released_ && !channel_.failure) return;
  stop(/*in_order=*/false);
  if (!links_.empty() || std::exchange(has_sent_end_, true)) return;
  context_.output.frame(channel_.number(), Descriptor::kEnd, [&](Encoder& fields) {
    append_error(fields, channel_.failure.value_or(Status()));
  });
}

std::uint64_t SessionEndpoint::memory_bytes() const {
  std::uint64_t bytes = sizeof *this + channel_.memory_bytes();
  for (const auto& [handle, link] : links_) bytes += link->memory_bytes();
  return bytes;
}

v1::ChannelDescription SessionEndpoint::describe() const {
  v1::ChannelDescription description;
  description.set_number(channel_.number() + 1u);
  description.set_confirm(true);
  description.set_unacked(channel_.tags.unacked());
  for (const auto& [handle, link] : links_) link->describe(description);
  return description;
}

}  // namespace segue::router::amqp10
