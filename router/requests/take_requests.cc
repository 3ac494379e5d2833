#include "router/requests/take_requests.h"

#include <fmt/format.h>

#include <utility>

#include "common/proto_helpers/message_state.h"

namespace segue::router {

namespace {

Status check_taken_positions(const v1::TakeMessages& request) {
  if (!v1::TakeMessages::Action_IsValid(request.action()))
    return {Code::kNotImplemented, "this router does not support the action"};
  std::uint64_t left = kMaxTakenMessages;
  for (const v1::Range& range : request.positions()) {
    if (range.first() > range.last() || range.last() - range.first() >= left ||
        range.first() >> kBrowseSequenceBits != range.last() >> kBrowseSequenceBits) {
      return {Code::kPreconditionFailed,
              fmt::format("the positions must come from one browse, and be at most {}",
                          kMaxTakenMessages)};
    }
    left -= range.last() - range.first() + 1;
  }
  return {};
}

bool names_same_reservation(const v1::TakeMessages& one, const v1::TakeMessages& other) {
  return one.reservation() == other.reservation() && one.lane() == other.lane() &&
         one.generation() == other.generation();
}

v1::QueueRequest take_query(const v1::QueueDefinition& owner, const v1::TakeMessages& request) {
  v1::QueueRequest query;
  query.set_queue_id(owner.id());
  v1::TakeMessages& wanted = request.action() == v1::TakeMessages::ACTION_RETRY
                                 ? *query.mutable_retry_messages()
                                 : *query.mutable_take_messages();
  wanted = request;
  wanted.DiscardUnknownFields();
  return query;
}

}  // namespace

const v1::QueueDefinition* TakeRequests::owner_of_lane(const v1::QueueDefinition& queue,
                                                       const v1::TakeMessages& request) const {
  const v1::QueueDefinition* const part =
      lookup_.catalog().state().find_queue(queue_of_lane(QueueId(request.lane())));
  return part != nullptr && (part == &queue || part->partition_of() == queue.id()) ? part : nullptr;
}

void TakeRequests::release(SessionId session) {
  const auto entry = reservations_.extract(session);
  if (entry.empty()) return;
  Reservation& reservation = entry.mapped();
  reservation.query.mutable_take_messages()->clear_positions();
  // Wait for the node, because the reservation itself may be waiting for it. Ignore a failure,
  // after which the reservation expires.
  nodes_.send(*reservation.route, std::move(reservation.query), {}, {.wait_for_node = true},
              [](v1::QueueReply&, const SharedBytes&) {});
}

void TakeRequests::take(const RequestContext& context, const v1::TakeMessages& request) {
  const auto queue = lookup_.usable(context, request.queue());
  const Status valid = queue ? check_taken_positions(request) : queue.status();
  const v1::QueueDefinition* const part = valid ? owner_of_lane(**queue, request) : nullptr;
  // A node ends only the reservation that a request names. It does so in one step with the request,
  // so that no consumer gets the messages in between.
  if (const auto previous = reservations_.find(context.session());
      part != nullptr && previous != reservations_.end() &&
      names_same_reservation(previous->second.query.take_messages(), request))
    reservations_.erase(previous);
  release(context.session());
  if (!valid) return context.fail(valid, request.queue());
  if (part != nullptr && request.action() == v1::TakeMessages::ACTION_RESERVE &&
      !request.positions().empty())
    reservations_[context.session()] = {&routes_.of(*part), take_query(*part, request), time_.now};
  forward(context, **queue, request);
}

void TakeRequests::forward(const RequestContext& context, const v1::QueueDefinition& queue,
                           const v1::TakeMessages& request) {
  const v1::QueueDefinition* const part = owner_of_lane(queue, request);
  // A partition is deleted only when it is empty, so none of its messages is left to take.
  if (part == nullptr) return context.done();
  nodes_.send(routes_.of(*part), take_query(*part, request), {}, {.wait_for_node = true},
              [context](v1::QueueReply& answer, const SharedBytes&) {
                if (answer.has_error()) return context.fail(answer.error());
                v1::Reply reply;
                reply.mutable_take_messages_ok()->Swap(answer.mutable_take_messages());
                context.reply(std::move(reply));
              });
}

void TakeRequests::remove_one(const RequestContext& context, const v1::RemoveMessage& request) {
  if (request.dry_run())
    return context.fail(Code::kNotImplemented, request.queue(), "use Browse for a dry run");
  v1::TakeMessages removal;
  removal.set_queue(request.queue());
  removal.set_lane(request.lane());
  removal.set_generation(request.generation());
  removal.set_action(v1::TakeMessages::ACTION_REMOVE);
  v1::Range& range = *removal.add_positions();
  range.set_first(request.position());
  range.set_last(request.position());
  const auto finish = [context, queue = request.queue()](v1::Reply& reply, const SharedBytes*) {
    if (reply.has_error()) return context.fail(reply.error());
    if (!reply.take_messages_ok().taken().empty()) return context.done();
    context.fail(Code::kNotFound, queue, "the message is with a consumer, or has left the queue");
  };
  take(context.with_reply(finish), removal);
}

void TakeRequests::on_tick() {
  for (auto at = reservations_.begin(); at != reservations_.end();) {
    auto& [id, reservation] = *at++;
    if (const Session* const session = sessions_.find(id); session == nullptr || session->ended()) {
      release(id);
    } else if (time_.now >= reservation.sent_at + kReservationTime / 5) {
      reservation.sent_at = time_.now;
      // Ignore a failure. The reservation then expires, and the removal reports what has left.
      nodes_.send(*reservation.route, reservation.query, {}, {},
                  [](v1::QueueReply&, const SharedBytes&) {});
    }
  }
}

}  // namespace segue::router
