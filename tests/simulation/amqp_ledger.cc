#include "tests/simulation/amqp_ledger.h"

#include <fmt/format.h>

#include "router/wire/big_endian.h"

namespace segue::simulation {

AmqpLedger::MessageId AmqpLedger::add(const std::string& publisher, const std::string& queue,
                                      std::size_t bytes) {
  SEGUE_CHECK(bytes >= kMinBodyBytes);
  messages_.push_back({publisher, queue, bytes});
  return messages_.size() - 1;
}

std::string AmqpLedger::body_of(MessageId id) const {
  std::string body(messages_[id].bytes, static_cast<char>('a' + id % 26));
  router::store_number(body.data(), id, 8);
  router::store_number(body.data() + body.size() - 8, id, 8);
  return body;
}

void AmqpLedger::require(MessageId id) {
  if (!messages_[id].is_settled) outstanding_.insert(id);
}

void AmqpLedger::set_deadline(MessageId id, Duration limit, const std::string& failure) {
  world_.after(limit, [this, id, limit, failure] {
    if (is_delivered(id)) return;
    world_.fail(
        fmt::format("{}: {} did not arrive within {} ms", failure, describe(id), limit / 1ms));
  });
}

std::optional<AmqpLedger::MessageId> AmqpLedger::on_delivered(const std::string& reader,
                                                              std::string_view body,
                                                              bool redelivered) {
  const MessageId id = router::Reader(body).number(8);
  if (id >= messages_.size() || body != body_of(id)) {
    world_.fail(fmt::format("corrupt message: {} got {} unknown bytes", reader, body.size()));
    return std::nullopt;
  }
  world_.trace(reader, "received " + describe(id));
  Message& message = messages_[id];
  const bool is_repeat = std::exchange(message.is_delivered, true);
  if (redelivered) return id;
  if (is_repeat) world_.fail(fmt::format("double enqueue: {} got {}", reader, describe(id)));
  const MessageId last = std::exchange(last_delivered_[{reader, message.publisher}], id);
  if (id < last && !unordered_.contains(message.queue))
    world_.fail(fmt::format("wrong order: {} got {} after #a{}", reader, describe(id), last));
  return id;
}

void AmqpLedger::on_acknowledged(MessageId id) {
  messages_[id].is_settled = true;
  outstanding_.erase(id);
}

void AmqpLedger::on_purged(const std::string& queue) {
  for (MessageId id = 0; id < messages_.size(); ++id) {
    if (messages_[id].queue == queue) on_acknowledged(id);
  }
}

std::string AmqpLedger::describe(MessageId id) const {
  const Message& message = messages_[id];
  return fmt::format("#a{} ({} bytes from {} to {})", id, message.bytes, message.publisher,
                     message.queue);
}

}  // namespace segue::simulation
