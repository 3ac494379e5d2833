#include "router/requests/get_requests.h"

#include <utility>

#include "router/catalog/access.h"

namespace segue::router {

namespace {

constexpr Duration kMaxWaitForPublish = std::chrono::seconds(1);

}  // namespace

void GetRequests::get(const RequestContext& context, const Session& session, const v1::Get& request,
                      std::uint64_t end_seq) {
  const auto queue = lookup_.usable(context, request.queue());
  if (!queue) return context.fail(queue.status(), request.queue());
  const QueueId id((*queue)->id());
  // Check this first, because the publish may be confirmed before the empty reply is handled.
  std::optional<std::uint64_t> mark;
  if (!publishes_.has_unsubmitted(session, id, end_seq)) mark = publishes_.shards().mark();
  if (mark ? !publishes_.is_publishing(session, **queue, *mark)
           : publishes_.stalls_only_elsewhere(session, **queue, end_seq))
    return gets_.get(context, **queue, request.no_ack());
  const Waiting waiting{context, request, id, end_seq, time_.now + kMaxWaitForPublish, mark};
  const auto on_reply = [this, waiting](v1::Reply& reply, const SharedBytes* body) {
    if (reply.has_error() || reply.get_ok().found())
      return waiting.context.reply(std::move(reply), body);
    waiting_.push_back(waiting);
  };
  gets_.get(context.with_reply(on_reply), **queue, request.no_ack());
}

bool GetRequests::try_again(Waiting& waiting) {
  const RequestContext& context = waiting.context;
  const Session* const session = sessions_.find(context.session());
  if (session == nullptr || session->ended()) return true;
  const bool may_wait = time_.now < waiting.deadline;
  if (may_wait && !waiting.mark) {
    if (publishes_.has_unsubmitted(*session, waiting.queue, waiting.end_seq)) return false;
    waiting.mark = publishes_.shards().mark();
  }
  const std::uint64_t granted = session->ledger()->granted_bytes();
  if (may_wait && std::exchange(waiting.checked_at_bytes, granted) == granted) return false;
  const auto queue = lookup_.usable(context, waiting.request.queue());
  if (queue && may_wait && publishes_.is_publishing(*session, **queue, *waiting.mark)) return false;
  const Status allowed =
      queue ? check_read_access(lookup_.catalog().state().users(), session->principal(), **queue)
            : queue.status();
  if (allowed) {
    gets_.get(context, **queue, waiting.request.no_ack());
  } else {
    context.fail(allowed, waiting.request.queue());
  }
  return true;
}

void GetRequests::end_iteration() {
  for (auto waiting = waiting_.begin(); waiting != waiting_.end();)
    waiting = try_again(*waiting) ? waiting_.erase(waiting) : std::next(waiting);
}

}  // namespace segue::router
