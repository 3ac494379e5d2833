#include "tests/simulation/producer.h"

#include <fmt/format.h>

#include <algorithm>

namespace segue::simulation {

constexpr std::size_t kMaxUnconfirmed = 40;

void Producer::finish() {
  finishing_ = true;
  for (const QueuePlan& queue : queues_) owed_.push_back(&queue);
}

Ledger::MessageId Producer::publish(const QueuePlan& queue, const std::string& exchange,
                                    std::optional<std::uint32_t> key) {
  const std::uint64_t first = next_seq_;
  create(queue, key);
  Pending& message = unconfirmed_.rbegin()->second;
  message.header.set_exchange(exchange);
  if (is_open()) send_from(first);
  return message.id;
}

Duration Producer::act() {
  const std::uint64_t first = next_seq_;
  for (const QueuePlan* queue : std::exchange(owed_, {})) create(*queue);
  if (!finishing_ && unconfirmed_.size() < kMaxUnconfirmed) {
    const QueuePlan* queue = &world_.pick(queues_);
    do {
      create(*queue);
      if (world_.one_in(3)) queue = &world_.pick(queues_);
    } while (!world_.one_in(3));
  }
  send_from(first);
  return world_.up_to(200ms);
}

void Producer::create(const QueuePlan& queue, std::optional<std::uint32_t> key) {
  Pending message{.queue = &queue};
  message.header.set_routing_key(queue.name);
  v1::Properties& properties = *message.header.mutable_properties();
  const bool keyed = queue.kind == QueuePlan::kFair || queue.kind == QueuePlan::kJobs;
  const bool split =
      keyed || queue.kind == QueuePlan::kPriority || queue.kind == QueuePlan::kGroups;
  const auto lane = key ? *key : static_cast<std::uint32_t>(split ? world_.below(queue.keys) : 0);
  message.id = ledger_.add(queue, fmt::format("{}/{}/{}", id(), queue.name, lane));
  if (queue.kind == QueuePlan::kPriority) properties.set_priority(lane);
  if (queue.kind == QueuePlan::kGroups) properties.set_group_id(std::to_string(lane));
  if (keyed) properties.set_correlation_id(std::to_string(lane));
  if (queue.kind == QueuePlan::kDelayed) properties.set_delay_ms(world_.up_to(800ms) / 1ms);
  if (queue.kind == QueuePlan::kDeduplicated) {
    (*properties.mutable_headers())["x-deduplication-id"].set_string_value(
        std::to_string(message.id));
    Pending previous = std::exchange(to_repeat_, message);
    if (previous.queue != nullptr && !finishing_) unconfirmed_[next_seq_++] = std::move(previous);
  }
  world_.trace(id(), fmt::format("published #{} to {}", message.id, queue.name));
  unconfirmed_[next_seq_++] = std::move(message);
}

void Producer::send_from(std::uint64_t first) {
  for (auto next = unconfirmed_.lower_bound(first); next != unconfirmed_.end();) {
    v1::ClientFrame frame;
    v1::Publish& publish = *frame.mutable_publish();
    publish.set_first_seq(next->first);
    publish.set_settled_below(unconfirmed_.begin()->first);
    v1::MessageBatch& batch = *publish.mutable_batch();
    std::string bodies;
    for (std::uint32_t i = 0; next != unconfirmed_.end() && next->first == publish.first_seq() + i;
         ++i, ++next) {
      const std::string body = Ledger::body_of(next->second.id);
      *batch.add_headers() = next->second.header;
      batch.add_header_index(i);
      batch.add_sizes(static_cast<std::uint32_t>(body.size()));
      bodies += body;
    }
    send(std::move(frame), std::move(bodies));
  }
}

void Producer::on_open() {
  for (const auto& [seq, message] : unconfirmed_) ledger_.on_resent(message.id);
  send_from(0);
}

void Producer::on_frame(const v1::RouterFrame& frame, std::string_view /*bodies*/) {
  const v1::Confirm& confirm = frame.confirm();
  for (const v1::Range& range : confirm.confirmed()) resolve(confirm, range, nullptr);
  for (const v1::Rejected& rejected : confirm.rejected())
    resolve(confirm, rejected.seqs(), &rejected.error());
}

void Producer::resolve(const v1::Confirm& confirm, const v1::Range& range, const v1::Error* error) {
  for (std::uint64_t seq = range.first(); seq <= range.last(); ++seq) {
    const auto entry = unconfirmed_.extract(seq);
    if (entry.empty()) return world_.fail(fmt::format("second outcome: {} seq {}", id(), seq));
    const Pending& message = entry.mapped();
    const auto has_seq = [seq](const v1::Range& seqs) {
      return seqs.first() <= seq && seq <= seqs.last();
    };
    if (error != nullptr) {
      ledger_.on_rejected(message.id, error->text());
    } else if (std::ranges::any_of(confirm.unroutable(), has_seq)) {
      ledger_.on_unroutable(message.id);
    } else {
      world_.trace(id(), fmt::format("confirmed #{}", message.id));
      ledger_.on_confirmed(message.id);
      continue;
    }
    if (finishing_) owed_.push_back(message.queue);
  }
}

}  // namespace segue::simulation
