#include "client/call_table.h"

#include <charconv>
#include <string>

namespace segue::client {

void CallTable::close(const Error& reason) {
  while (!calls_.empty()) complete(calls_.begin()->first, reason);
  replies_.reset();
}

void CallTable::add(Call call) {
  const std::uint64_t id = ++last_id_;
  call.request.header.properties.correlation_id = std::to_string(id);
  call.request.header.properties.reply_to = kReplyQueue;
  call.request.header.may_be_unroutable = true;  // only the call fails for that
  deadlines_.emplace(call.deadline, id);
  calls_.emplace(id, std::move(call));
}

void CallTable::poll(TimePoint now, bool may_start) {
  if (replies_ == nullptr) return;
  take_replies();
  while (!deadlines_.empty() && deadlines_.begin()->first <= now) {
    const std::uint64_t id = deadlines_.begin()->second;
    complete(id, Error{ErrorCode::kTimeout,
                       {},
                       id <= last_published_
                           ? "no reply arrived in time; the request may still be processed"
                           : "the request could not be sent in time, and will not be sent"});
  }
  if (consumers_.is_active(*replies_)) {
    if (may_start) publish_waiting();
  } else if (const std::optional<Error> reason = replies_->cancelled()) {
    while (!calls_.empty()) complete(calls_.begin()->first, *reason);
  }
}

void CallTable::take_replies() {
  while (replies_->buffered() > 0) {
    const Result<Deliveries> replies = replies_->next_batch(SIZE_MAX, {});
    if (!replies) return;
    for (const Delivery& reply : *replies) {
      const std::string& text = reply.properties().correlation_id;
      std::uint64_t id = 0;
      const char* const end = text.data() + text.size();
      if (std::from_chars(text.data(), end, id).ptr == end) complete(id, reply);
    }
  }
}

void CallTable::publish_waiting() {
  for (auto next = calls_.upper_bound(last_published_); next != calls_.end();
       next = calls_.upper_bound(last_published_)) {
    const std::uint64_t id = next->first;
    const auto on_settled = [this, id](const Result<Confirmation>& settled) {
      if (!settled) return complete(id, settled.error());
      if (!settled->unroutable) return;
      complete(id, Error{ErrorCode::kNoRoute, {}, "the request matched no queue"});
    };
    const Result<std::uint64_t> published =
        window_.publish(std::move(next->second.request), on_settled, /*may_wait=*/false);
    // The publish window is full. The confirm that makes room also leads to the next poll().
    if (!published && published.error().code == ErrorCode::kNotAllowed) return;
    last_published_ = id;
    if (!published) complete(id, published.error());
  }
}

void CallTable::end_session() {
  if (replies_ == nullptr) return;
  take_replies();
  while (awaits_reply()) {
    complete(calls_.begin()->first,
             Error{ErrorCode::kDisconnected,
                   {},
                   "the connection was lost before the reply; the request may still be processed"});
  }
}

void CallTable::complete(std::uint64_t id, Result<Delivery> result) {
  auto call = calls_.extract(id);
  if (call.empty()) return;
  deadlines_.erase({call.mapped().deadline, id});
  call.mapped().reply.set_value(std::move(result));
}

std::optional<TimePoint> CallTable::deadline() const {
  if (deadlines_.empty()) return std::nullopt;
  return deadlines_.begin()->first;
}

}  // namespace segue::client
