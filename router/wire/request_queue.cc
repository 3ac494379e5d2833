#include "router/wire/request_queue.h"

#include <algorithm>

#include "router/base/errors.h"

namespace segue::router {

void RequestQueue::send(v1::Request request, OnReply on_reply) {
  constexpr std::uint64_t kEntryBytes = 512;
  // SpaceUsedLong() is slow, and kEntryBytes covers a small request.
  const std::uint64_t bytes =
      kEntryBytes + (request.ByteSizeLong() > 128 ? request.SpaceUsedLong() : 0);
  bytes_ += bytes;
  waiting_.push_back({std::move(request), std::move(on_reply), bytes});
  poll();
}

void RequestQueue::poll() {
  while (next_timer() <= services_.time.now)
    waiting_.splice(waiting_.end(), failed_, failed_.begin());
  while (!waiting_.empty() && context_.link.can_request() && !context_.must_yield()) {
    const Entries::iterator entry = waiting_.begin();
    sent_.splice(sent_.end(), waiting_, entry);
    v1::Request copy = entry->request;  // the session core may move from it
    if (copy.has_consume())
      copy.mutable_consume()->set_consumer(context_.link.new_consumer_number());
    context_.link.request(
        copy, [this, entry](v1::Reply& reply, const SharedBytes&) { on_reply(entry, reply); });
  }
}

void RequestQueue::on_reply(Entries::iterator entry, v1::Reply& reply) {
  const TimePoint now = services_.time.now;
  if (is_temporary(code_from_number(reply.error().code())) && now < entry->give_up_at) {
    entry->give_up_at =
        std::min(entry->give_up_at, now + services_.config.timeouts.shard_unavailable_timeout);
    entry->retry_at = now + kRequestRetryBackoff;
    return failed_.splice(failed_.end(), sent_, entry);
  }
  const OnReply done = std::move(entry->on_reply);
  bytes_ -= entry->bytes;
  sent_.erase(entry);
  done(reply);
}

void RequestQueue::clear() {
  waiting_.clear();
  sent_.clear();
  failed_.clear();
  bytes_ = 0;
}

}  // namespace segue::router
