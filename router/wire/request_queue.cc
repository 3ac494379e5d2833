#include "router/wire/request_queue.h"

#include <algorithm>

#include "router/base/errors.h"
#include "router/wire/wire_context.h"

namespace segue::router {

void RequestQueue::send(v1::Request request, OnReply on_reply, MaySend may_send) {
  constexpr std::uint64_t kEntryBytes = 512;
  // SpaceUsedLong() is slow, and kEntryBytes covers a small request.
  const std::uint64_t bytes =
      kEntryBytes + (request.ByteSizeLong() > 128 ? request.SpaceUsedLong() : 0);
  bytes_ += bytes;
  waiting_.push_back({std::move(request), std::move(on_reply), std::move(may_send), bytes});
  if (waiting_.size() == 1 && can_send()) send_first();
}

bool RequestQueue::can_send() const {
  return context_.link.can_request() && !context_.must_yield();
}

bool RequestQueue::may_send(const Entry& entry) const {
  if (entry.failure && context_.failure) return false;
  return !entry.may_send || entry.may_send(entry.failure ? Attempt::kRepeated : Attempt::kFirst);
}

void RequestQueue::send_waiting() {
  while (next_timer() <= services_.time.now)
    waiting_.splice(waiting_.end(), failed_, failed_.begin());
  while (!waiting_.empty()) {
    if (may_send(waiting_.front())) {
      if (!can_send()) return;
      send_first();
      continue;
    }
    v1::Reply withdrawn;
    *withdrawn.mutable_error() = make_error(Code::kTimeout, "", "the request was withdrawn");
    withdrawn = waiting_.front().failure.value_or(withdrawn);
    finish(waiting_, waiting_.begin(), withdrawn, {});
  }
}

void RequestQueue::send_first() {
  const Entries::iterator entry = waiting_.begin();
  sent_.splice(sent_.end(), waiting_, entry);
  v1::Request copy = entry->request;  // the session core may move from it
  if (copy.has_consume()) copy.mutable_consume()->set_consumer(context_.link.new_consumer_number());
  const auto handle = [this, entry](v1::Reply& reply, const SharedBytes& body) {
    on_reply(entry, reply, body);
  };
  context_.spend(context_.link.request(copy, handle));
}

void RequestQueue::on_reply(Entries::iterator entry, v1::Reply& reply, const SharedBytes& body) {
  constexpr std::chrono::milliseconds kRetryBackoff{200};
  const TimePoint now = services_.time.now;
  // Retry without a time limit while an earlier publish waits. A failed request would close the
  // connection, and lose the publishes that the router has not read yet.
  if (context_.order.has_overtaken()) entry->give_up_at = TimePoint::max();
  if (!is_temporary(code_from_number(reply.error().code())) || now >= entry->give_up_at)
    return finish(sent_, entry, reply, body);
  entry->failure = reply;
  if (!may_send(*entry)) return finish(sent_, entry, reply, body);
  entry->give_up_at =
      std::min(entry->give_up_at, now + services_.config.timeouts.shard_unavailable_timeout);
  entry->retry_at = now + kRetryBackoff;
  failed_.splice(failed_.end(), sent_, entry);
}

void RequestQueue::finish(Entries& entries, Entries::iterator entry, v1::Reply& reply,
                          const SharedBytes& body) {
  const OnReply done = std::move(entry->on_reply);
  bytes_ -= entry->bytes;
  entries.erase(entry);
  done(reply, body);
}

void RequestQueue::clear() {
  waiting_.clear();
  sent_.clear();
  failed_.clear();
  bytes_ = 0;
}

}  // namespace segue::router
