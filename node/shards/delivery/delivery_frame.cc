#include "node/shards/delivery/delivery_frame.h"

#include <chrono>
#include <utility>

#include "common/messages/wire_write.h"
#include "node/queues/queue.h"
#include "segue/v1/types.pb.h"

namespace segue::node {

void DeliveryFrame::add(std::uint64_t first_number, const LaneMessages& messages,
                        const MessageRun& run) {
  const Position position{messages.id(), run.first};
  if (builder_.empty()) {
    first_number_ = first_number;
    first_ = position;
  } else if (position != next_) {
    jumps_.insert(jumps_.end(), {builder_.count(), messages.id().value, run.first.value});
  }
  next_ = {messages.id(), run.first.next(run.count)};
  if (messages.redeliveries().any_redelivered(run)) {
    for (std::uint32_t i = 0; i < run.count; ++i) {
      const std::uint32_t at = builder_.count() + i;
      const Sequence sequence = run.first.next(i);
      if (messages.redeliveries().redelivered(sequence)) {
        redelivered_.resize(at);
        redelivered_.push_back(true);
      }
      if (const std::uint32_t count = messages.redeliveries().delivery_count(sequence); count > 0) {
        counts_.resize(at);
        counts_.push_back(count);
      }
      if (messages.redeliveries().is_suspect(sequence)) {
        suspects_.add({first_number + i, first_number + i});
        suspects_count_ =
            std::max(suspects_count_, messages.redeliveries().delivery_count(sequence));
      }
      if (const std::uint32_t count = messages.redeliveries().retry_count(sequence); count > 0) {
        retry_counts_.resize(at);
        retry_counts_.push_back(count);
      }
    }
  }
  builder_.add(run.batch, run.begin, run.count);
}

void DeliveryFrame::add_offsets(QueueId lane, const MessageRun& run) {
  // Each lane numbers its own messages, so the highest bits identify the lane.
  constexpr int kSequenceBits = 54;
  const std::uint64_t first = priority_of_lane(lane) << kSequenceBits | offset_of(run.first);
  for (std::uint32_t i = 0; i < run.count; ++i) offsets_.push_back(first + i);
}

void DeliveryFrame::add_keys(const KeySource& source, const MessageRun& run) {
  for (std::uint32_t i = 0; i < run.count; ++i)
    keys_.push_back(source.hash(run.batch->header(run.begin + i)));
}

DeliveryFrame::Built DeliveryFrame::take(const Consumer& consumer, const ShardLeader* leader) {
  MessageBatchBuilder::Built messages = builder_.take();
  Built built;
  using Raw = v1::RawDeliveryBatch;
  std::string& batch = *built.delivery.mutable_batch();
  batch.reserve(wire::field_bytes(messages.batch.size()));
  wire::append_bytes(batch, Raw::kMessagesFieldNumber, messages.batch);
  if (!redelivered_.empty()) {
    redelivered_.resize(messages.count);
    wire::append_packed(batch, Raw::kRedeliveredFieldNumber, redelivered_);
  }
  if (!counts_.empty()) {
    counts_.resize(messages.count);
    wire::append_packed(batch, Raw::kDeliveryCountFieldNumber, counts_);
  }
  if (!retry_counts_.empty()) {
    retry_counts_.resize(messages.count);
    wire::append_packed(batch, Raw::kRetryCountFieldNumber, retry_counts_);
  }
  retry_counts_.clear();
  redelivered_.clear();
  counts_.clear();
  if (!offsets_.empty()) {
    wire::append_packed(batch, Raw::kOffsetsFieldNumber, offsets_);
    if (consumer.stream() != nullptr) built.delivery.set_next_offset(offsets_.back() + 1);
    offsets_.clear();
  }
  if (const Queue* const queue = consumer.queue()) {
    if (!keys_.empty() && (!queue->settings.kind.is_strict || consumer.is_worker_pool()))
      wire::append_number(batch, Raw::kClientKeepsOrderFieldNumber, 1);
    if (!keys_.empty() && consumer.is_worker_pool()) {
      wire::append_nested(batch, Raw::kKeysFieldNumber, [&] {
        for (const std::uint64_t key : keys_) append_le(batch, key);
      });
    }
    if (!suspects_.empty()) {
      const std::uint32_t limit = queue->settings.delivery_limit.value_or(0);
      write_ranges(suspects_.ranges(), built.delivery.mutable_suspects());
      built.delivery.set_needs_trial(limit > 0 && suspects_count_ >= limit);
    }
  }
  suspects_.clear();
  suspects_count_ = 0;
  for (const std::uint64_t key : keys_) built.delivery.add_keys(key);
  keys_.clear();
  if (leader != nullptr) {
    constexpr Duration kMaxUsualCommitWait = std::chrono::milliseconds(200);
    built.delivery.set_lane(first_.first.value);
    built.delivery.set_first_sequence(first_.second.value);
    for (const std::uint64_t value : jumps_) built.delivery.add_jumps(value);
    built.delivery.set_generation(leader->generation());
    built.delivery.set_commits_stall(leader->commit_wait() > kMaxUsualCommitWait);
  }
  jumps_.clear();
  built.delivery.set_consumer(consumer.number());
  built.delivery.set_first_number(first_number_);
  built.delivery.set_count(messages.count);
  built.delivery.set_body_bytes(messages.body_bytes);
  built.bodies = std::move(messages.bodies);
  return built;
}

}  // namespace segue::node
