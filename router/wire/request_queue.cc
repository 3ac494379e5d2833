#include "router/wire/request_queue.h"

#include <algorithm>

#include "router/base/errors.h"
#include "router/wire/wire_context.h"

namespace segue::router {

void RequestQueue::send(v1::Request request, OnReply on_reply, MayRepeat may_repeat) {
  constexpr std::uint64_t kEntryBytes = 512;
  // SpaceUsedLong() is slow, and kEntryBytes covers a small request.
  const std::uint64_t bytes =
      kEntryBytes + (request.ByteSizeLong() > 128 ? request.SpaceUsedLong() : 0);
  bytes_ += bytes;
  waiting_.push_back({std::move(request), std::move(on_reply), std::move(may_repeat), bytes});
  send_waiting();
}

bool RequestQueue::may_repeat(const Entry& entry) const {
  return !context_.failure && (!entry.may_repeat || entry.may_repeat());
}

void RequestQueue::retry_failed() {
  while (next_timer() <= services_.time.now) {
    const Entries::iterator entry = failed_.begin();
    if (may_repeat(*entry)) {
      waiting_.splice(waiting_.end(), failed_, entry);
    } else {
      finish(failed_, entry, entry->failure, {});
    }
  }
}

void RequestQueue::send_waiting() {
  while (!waiting_.empty() && context_.link.can_request() && !context_.must_yield()) {
    const Entries::iterator entry = waiting_.begin();
    sent_.splice(sent_.end(), waiting_, entry);
    v1::Request copy = entry->request;  // the session core may move from it
    if (copy.has_consume())
      copy.mutable_consume()->set_consumer(context_.link.new_consumer_number());
    context_.link.request(copy, [this, entry](v1::Reply& reply, const SharedBytes& body) {
      on_reply(entry, reply, body);
    });
  }
}

void RequestQueue::on_reply(Entries::iterator entry, v1::Reply& reply, const SharedBytes& body) {
  constexpr std::chrono::milliseconds kRetryBackoff{200};
  const TimePoint now = services_.time.now;
  if (!is_temporary(code_from_number(reply.error().code())) || now >= entry->give_up_at ||
      !may_repeat(*entry)) {
    return finish(sent_, entry, reply, body);
  }
  entry->failure = std::move(reply);
  entry->give_up_at =
      std::min(entry->give_up_at, now + services_.config.timeouts.shard_unavailable_timeout);
  entry->retry_at = now + kRetryBackoff;
  failed_.splice(failed_.end(), sent_, entry);
}

void RequestQueue::finish(Entries& entries, Entries::iterator entry, v1::Reply& reply,
                          const SharedBytes& body) {
  Entries finished;  // keeps `reply` alive, which may be part of the entry
  finished.splice(finished.end(), entries, entry);
  bytes_ -= entry->bytes;
  entry->on_reply(reply, body);
}

void RequestQueue::clear() {
  waiting_.clear();
  sent_.clear();
  failed_.clear();
  bytes_ = 0;
}

}  // namespace segue::router
