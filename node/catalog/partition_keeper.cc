#include "node/catalog/partition_keeper.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "common/catalog/partitions.h"
#include "common/rules/queue_arguments.h"
#include "common/rules/queue_kind.h"
#include "common/rules/queue_policies.h"
#include "node/shards/host/host_statistics.h"

namespace segue::node {

namespace {

constexpr Duration kRepeatInterval = std::chrono::seconds(1);
constexpr Duration kUsualResizeTime = std::chrono::seconds(10);
/// One policy can resize thousands of queues. So that they do not flood the leader, a tick sends
/// only some requests, and the repeats are spread over this much time per pending resize.
constexpr std::size_t kResizeRequestsPerTick = 200;
constexpr Duration kResizeRepeatSpacing = std::chrono::milliseconds(10);
constexpr Duration kRefusalWarningInterval = std::chrono::minutes(1);
/// Each report of keys rewrites the queue's definition, with the keys of all its partitions. These
/// limit a queue's reports to about 1 MB/s of catalog changes.
constexpr Duration kMinKeyReportInterval = std::chrono::milliseconds(200);
constexpr Duration kKeyReportIntervalPerByte = std::chrono::microseconds(1);

}  // namespace

void PartitionKeeper::on_defined(const v1::QueueDefinition& queue) {
  const QueueId id(queue.id());
  if (const v1::Partition* own = find_partition(queue, queue.id());
      own != nullptr && !is_open(queue, queue.id())) {
    sealed_.try_emplace(id, Sealed{catalog_.state().index()}).first->second.due = {};
  }
  resizes_.erase(id);
  const bool knows_policies = text_of(queue, kDeadLetterExchange) != kUnknownDeadLetterExchange;
  if (queue.partition_of() != 0 || !knows_policies) return;
  const auto count = static_cast<std::uint32_t>(number_of(queue, kPartitions).value_or(1));
  const std::string key_source = text_of(queue, kKeySource);
  if (count == partition_count(queue) &&
      (!is_partitioned(queue) || key_source == queue.key_source()))
    return;
  v1::PartitionOp& request = resizes_[id].request;
  request.set_queue_id(queue.id());
  request.set_count(count);
  request.set_key_source(key_source);
}

void PartitionKeeper::on_tick(TimePoint now) {
  const auto advance_all = [&](auto& entries) {
    for (auto at = entries.begin(); at != entries.end();)
      at = advance(at->first, at->second, now) == Step::kRetryLater ? std::next(at)
                                                                    : entries.erase(at);
  };
  for (const QueueId id : memory_.take_exclusively_consumed()) exclusives_.try_emplace(id);
  advance_all(exclusives_);
  tick_limit_ = resize_requests_ + kResizeRequestsPerTick;
  advance_all(resizes_);
  advance_all(sealed_);
}

void PartitionKeeper::on_refused(QueueId id, const v1::Error& error, TimePoint now) {
  const auto found = resizes_.find(id);
  if (found == resizes_.end()) return;
  found->second.refusal = error.text();
  if (now < refusal_warning_due_) return;
  refusal_warning_due_ = now + kRefusalWarningInterval;
  const v1::QueueDefinition* const queue = catalog_.state().find_queue(id);
  log_.warn("resize_refused", {{"queue", error.entity()},
                               {"vhost", queue != nullptr ? queue->vhost() : std::string()},
                               {"reason", error.text()},
                               {"pending_resizes", resizes_.size()}});
}

std::string PartitionKeeper::refusal(QueueId id) const {
  const auto found = resizes_.find(id);
  return found == resizes_.end() ? "" : found->second.refusal;
}

Step PartitionKeeper::advance(QueueId id, Exclusive& exclusive, TimePoint now) {
  const v1::QueueDefinition* const queue = catalog_.state().find_queue(id);
  if (queue == nullptr || queue->had_exclusive_consumer() || traits_of(*queue).is_never_partitioned)
    return Step::kDone;
  v1::PartitionOp report;
  report.set_queue_id(id.value);
  report.set_had_exclusive_consumer(true);
  if (now >= exclusive.due) send(report, now, exclusive.due);
  return Step::kRetryLater;
}

Step PartitionKeeper::advance(QueueId id, Resize& resize, TimePoint now) {
  // Recording an exclusive consumer defines the queue again, which may cancel the resize.
  if (now < resize.due || exclusives_.contains(id) || resize_requests_ == tick_limit_)
    return Step::kRetryLater;
  if (!memory_.statistics(id)) return Step::kDone;  // the queue was deleted or has moved
  send(resize.request, now, resize.due);
  resize.due += static_cast<int>(resize_requests_++ % resizes_.size()) * kResizeRepeatSpacing;
  return Step::kRetryLater;
}

Step PartitionKeeper::advance(QueueId id, Sealed& sealed, TimePoint now) {
  using enum MemoryDataCenter::Remainder;
  const v1::QueueDefinition* const queue = catalog_.state().find_queue(id);
  const v1::Partition* const own = queue == nullptr ? nullptr : find_partition(*queue, id.value);
  const auto remainder = own == nullptr ? kUnknown : memory_.remainder_of(id, sealed.sync);
  if (remainder == kUnknown) return Step::kDone;
  const v1::QueueDefinition* const whole = catalog_.state().find_queue(QueueId(public_id(*queue)));
  if (remainder == kBacklog && own->state() == v1::Partition::STATE_DRAINING && whole != nullptr) {
    warn_if_delayed(*queue, sealed, now);
    report_keys(*whole, id, sealed, now);
  } else {
    sealed.draining_since.reset();
  }
  // After a restart with an older catalog, the partition would accept messages again.
  if (remainder == kBacklog || catalog_.saved_index() < sealed.seen_at) return Step::kRetryLater;
  if (remainder == kDelayedOrDead && own->state() == v1::Partition::STATE_DRAINED)
    return Step::kRetryLater;
  v1::PartitionOp report;
  report.set_queue_id(public_id(*queue));
  if (remainder == kNothing) {
    report.set_emptied(id.value);
  } else {
    report.set_drained(id.value);
  }
  if (now >= sealed.due) send(report, now, sealed.due);
  return Step::kRetryLater;
}

void PartitionKeeper::report_keys(const v1::QueueDefinition& queue, QueueId id, Sealed& sealed,
                                  TimePoint now) {
  const auto keys = memory_.remaining_keys(queue, id);
  // After a restart with an older catalog, the partition would accept further keys.
  if (!keys || now < sealed.keys_due || catalog_.saved_index() < sealed.seen_at) return;
  const v1::RemainingKeys* const known = find_remaining_keys(queue, id.value);
  if (known != nullptr && std::ranges::includes(*keys, known->hashes())) return;
  v1::PartitionOp report;
  report.set_queue_id(queue.id());
  report.mutable_remaining()->set_partition(id.value);
  report.mutable_remaining()->mutable_hashes()->Add(keys->begin(), keys->end());
  send(report, now, sealed.keys_due);
  const auto bytes = static_cast<std::int64_t>(queue.ByteSizeLong()) * queue.remaining_keys_size();
  sealed.keys_due = now + kMinKeyReportInterval + bytes * kKeyReportIntervalPerByte;
}

Duration PartitionKeeper::longest_drain(TimePoint now) const {
  TimePoint earliest = now;
  for (const auto& [id, sealed] : sealed_)
    earliest = std::min(earliest, sealed.draining_since.value_or(now));
  return now - earliest;
}

void PartitionKeeper::warn_if_delayed(const v1::QueueDefinition& partition, Sealed& sealed,
                                      TimePoint now) {
  if (!sealed.draining_since) sealed.draining_since = now;
  if (now < *sealed.draining_since + kUsualResizeTime || std::exchange(sealed.warned, true)) return;
  const auto counts = memory_.statistics(QueueId(partition.id()));
  const v1::QueueDefinition* const queue =
      catalog_.state().find_queue(QueueId(public_id(partition)));
  if (!counts || queue == nullptr) return;
  log_.warn("resize_delayed",
            {{"queue", queue->name()},
             {"vhost", queue->vhost()},
             {"ready", counts->ready},
             {"unacknowledged", counts->unacked},
             {"detail",
              "newer messages of the same keys wait until consumers have acknowledged the messages "
              "of an old partition; `segue queue show` names the oldest key"}});
}

void PartitionKeeper::send(const v1::PartitionOp& request, TimePoint now, TimePoint& due) {
  due = now + kRepeatInterval;
  v1::CatalogOperation operation;
  *operation.mutable_partition() = request;
  submit_(operation);
}

}  // namespace segue::node
