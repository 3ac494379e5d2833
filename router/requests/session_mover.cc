#include "router/requests/session_mover.h"

#include <algorithm>

#include "common/rules/queue_arguments.h"

namespace segue::router {

bool SessionMover::is_movable(const Session& session) const {
  const CatalogState& catalog = catalog_.state();
  if (!session.identity().accepts_reconnect ||
      !catalog.queues_of_session(router_id_, session.id().value, 1).empty())
    return false;
  return std::ranges::none_of(delivery_.consumers(session), [&](const Consumer* consumer) {
    const v1::QueueDefinition* const queue = catalog.find_queue(consumer->queue());
    return queue != nullptr && (consumer->first().terms.exclusive() || queue->auto_delete() ||
                                is_set(*queue, kSingleActiveConsumer));
  });
}

void SessionMover::ask_to_move(Session& session, std::string reason) const {
  v1::RouterFrame frame;
  v1::Reconnect& reconnect = *frame.mutable_reconnect();
  reconnect.set_timeout_ms(static_cast<std::uint32_t>(timeout_ / std::chrono::milliseconds(1)));
  reconnect.set_reason(std::move(reason));
  reconnect.set_is_only_router(catalog_.state().routers().endpoints_size() <= 1);
  for (const Consumer* consumer : delivery_.consumers(session)) {
    const v1::QueueDefinition* const queue = catalog_.state().find_queue(consumer->queue());
    if (queue != nullptr && !queue->exclusive()) reconnect.add_consumers(consumer->number);
  }
  session.set_leaving(time_.now + timeout_);
  session.send(frame);
}

}  // namespace segue::router
