#include "tests/simulation/ledger.h"

#include <fmt/format.h>

#include <map>
#include <utility>

#include "common/base/bytes.h"

namespace segue::simulation {

Ledger::MessageId Ledger::add(const QueuePlan& queue, std::string stream) {
  // Delays and expiry follow the wall clock, not the order of publishing.
  const bool timed = queue.kind == QueuePlan::kDelayed || queue.kind == QueuePlan::kExpiring;
  messages_.push_back({&queue, std::move(stream), !timed, world_.happened("replicated")});
  return messages_.size() - 1;
}

std::string Ledger::body_of(MessageId id) {
  std::string body;
  append_le(body, id);
  body.append(id * 7919 % 1000, static_cast<char>('a' + id % 26));
  return body;
}

void Ledger::on_rejected(MessageId id, const std::string& reason) {
  messages_[id].ordered = false;
  messages_[id].rejection = reason;
  on_disruption(fmt::format("message {} was rejected: {}", id, reason));
}

void Ledger::on_unroutable(MessageId id) {
  if (!messages_[id].queue->late) fail("confirmed loss", id);
  on_rejected(id, "it is unroutable");
}

void Ledger::on_resent(MessageId id) {
  // The message may have been rejected in a reply that was lost, and overtaken since then.
  if (world_.happened("full_disk")) messages_[id].ordered = false;
  // If the queue was resized since the first attempt, the resend goes to another partition.
  const QueuePlan::Kind kind = messages_[id].queue->kind;
  if (kind == QueuePlan::kFair || kind == QueuePlan::kJobs) ++messages_[id].allowed_copies;
}

Ledger::MessageId Ledger::on_delivered(const QueuePlan& queue, std::string_view body,
                                       bool redelivered) {
  const MessageId id = body.size() < sizeof(MessageId) ? 0 : load_le<MessageId>(body.data());
  if (id >= messages_.size() || body != body_of(id) || messages_[id].queue != &queue) {
    world_.fail("unknown message: in queue " + queue.name);
    return 0;
  }
  world_.trace(queue.name, fmt::format("{}delivered #{}", redelivered ? "re" : "", id));
  Message& message = messages_[id];
  if (!is_volatile(message)) {
    // The first delivery may be stuck in the network, and arrive after another worker's redelivery.
    const bool is_overtaken = queue.kind == QueuePlan::kJobs && !message.delivered_unflagged &&
                              world_.happened("router_disturbed");
    const bool is_new_copy = !message.delivered || (!redelivered && !is_overtaken);
    if (is_new_copy && ++message.copies > message.allowed_copies) fail("double enqueue", id);
    if (message.acknowledged && message.allowed_copies == 1)
      fail("delivery after a confirmed ack", id);
  }
  const bool requeued = std::exchange(message.requeued, false);
  if (redelivered && !requeued) on_disruption(fmt::format("message {} was redelivered", id));
  if (!redelivered && !message.delivered) first_deliveries_.push_back(id);
  message.delivered = true;
  message.delivered_unflagged |= !redelivered;
  return id;
}

void Ledger::on_held(MessageId id, const std::string& consumer) {
  // The stream of a message starts with its producer, and ends with its queue and group.
  const auto group_of = [this](MessageId message) {
    return messages_[message].stream.substr(messages_[message].stream.find('/'));
  };
  for (const auto& [other, holder] : holders_) {
    if (holder != consumer && group_of(other) == group_of(id))
      return fail("two consumers of a group", id);
  }
  holders_[id] = consumer;
}

void Ledger::on_disruption(const std::string& text) {
  world_.trace("client", text);
  if (!world_.happened("fault")) world_.fail("disruption without a fault: " + text);
}

void Ledger::check_complete() {
  for (MessageId id = 0; id < messages_.size(); ++id) {
    const Message& message = messages_[id];
    if (message.confirmed && !message.delivered && !is_volatile(message))
      fail("confirmed loss", id);
  }
  std::map<std::string, MessageId> latest;
  for (const MessageId id : first_deliveries_) {
    const Message& message = messages_[id];
    // Several workers receive their messages in no common order, so their pool has its own check.
    if (!message.ordered || is_volatile(message) || message.queue->kind == QueuePlan::kJobs)
      continue;
    if (std::exchange(latest[message.stream], id) > id) fail("wrong order", id);
  }
}

bool Ledger::is_volatile(const Message& message) const {
  return !message.queue->durable && !message.replicated && world_.happened("unreplicated_restart");
}

void Ledger::fail(std::string_view problem, MessageId id) {
  world_.fail(fmt::format("{}: message #{} of {}", problem, id, messages_[id].stream));
}

}  // namespace segue::simulation
