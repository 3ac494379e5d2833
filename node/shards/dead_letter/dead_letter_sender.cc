#include "node/shards/dead_letter/dead_letter_sender.h"

#include <algorithm>
#include <chrono>
#include <utility>

namespace segue::node {

namespace {

/// A node limits the total bytes of its unconfirmed dead letters. That limit scales with the node's
/// memory, between these two values. One virtual host may use half of it.
constexpr std::uint64_t kMinDeadLetterBytes = 1 << 20;
constexpr std::uint64_t kMaxDeadLetterBytes = 16 << 20;
/// Each virtual host may have this much in flight even if others have exhausted the limit.
constexpr std::uint64_t kReservedTenantBytes = 64 << 10;
/// The memory for the bookkeeping of one message and of one batch.
constexpr std::uint64_t kMessageBytes = 96;
constexpr std::uint64_t kBatchBytes = 768;
/// The cost of sending one message and one batch, in the units of RoutingBudget. Includes storing
/// them, because the target may be on this node.
constexpr std::uint64_t kCopyWork = 50;
constexpr std::uint64_t kBatchWork = 1500;
constexpr std::uint64_t kSentBytesPerWork = 16;
constexpr Duration kOverdueAfter = std::chrono::seconds(1);

/// The producer epoch of all dead letters. A restarted node resends the same messages in the same
/// order, so its earlier publishes need no fencing.
constexpr std::uint64_t kDeadLetterEpoch = 1;

/// Tells the target about dead letters that will never be resent, so that it can merge the ranges
/// in its deduplication state. While an old dead letter waits, settled_below cannot advance, and
/// the target would otherwise have to remember each later one separately.
void add_settled(const RangeSet& done, std::size_t letters, v1::ShardPublish& publish) {
  // Skip recent dead letters. Those still in flight split `done` into many short-lived ranges.
  constexpr std::uint64_t kRecentLetters = 16'384;
  constexpr std::size_t kExtraRanges = 4;
  if (publish.first_seq() - publish.settled_below() <= kRecentLetters) return;
  auto at = done.ranges().upper_bound(publish.first_seq() - kRecentLetters);
  for (std::size_t i = 0; i < letters + kExtraRanges && at != done.ranges().begin(); ++i) {
    --at;
    v1::Range& range = *publish.add_settled();
    range.set_first(at->first);
    range.set_last(at->second);
  }
}

}  // namespace

bool DeadLetterSender::available(ShardId shard) {
  if (!transport_->reachable(shard)) return false;
  const ShardFlow& flow = flows_[shard];
  if (flow.overdue > 0) return false;
  // After a refusal, wait for the replies to all batches in flight, so that the resend keeps the
  // dead letters in order.
  return !flow.refusing || (flow.batches == 0 && clock_.now >= flow.retry_at);
}

bool DeadLetterSender::has_room(const DeadLetterTenant& tenant) const {
  const std::uint64_t limit =
      std::clamp(memory_.shares().dead_letter_bytes(), kMinDeadLetterBytes, kMaxDeadLetterBytes);
  const std::uint64_t bytes = tenant.bytes - std::min(tenant.overdue_bytes, limit / 2);
  return bytes < kReservedTenantBytes || (bytes < limit / 2 && bytes_ < limit);
}

void DeadLetterSender::add(const std::shared_ptr<DeadLetterSource>& source, DeadLetterScan& scan,
                           const DeadLetterTarget& target, std::string_view header,
                           const SharedBytes& body, CatalogIndex min_catalog_index) {
  // This may overestimate the size, because adjacent messages in a batch can share one header.
  std::uint64_t bytes = body.size() + header.size() + kMessageBytes;
  Part& part = parts_[target.stream()];
  if (!part.messages.empty() && part.batch.bytes + bytes > batch_bytes_) send(part);
  if (part.messages.empty()) {
    part.batch = {source, &scan, target, {}};
    bytes += kBatchBytes;
    budget_.spend(kBatchWork);
  }
  budget_.spend(kCopyWork + bytes / kSentBytesPerWork);
  part.messages.add(header, body);
  part.min_catalog_index = std::max(part.min_catalog_index, min_catalog_index);
  part.batch.letters.push_back(scan.attempt);
  ++scan.attempt->open;
  part.batch.bytes += bytes;
  scan.bytes += bytes;
  source->tenant->bytes += bytes;
  bytes_ += bytes;
}

void DeadLetterSender::flush() {
  for (auto& [target, part] : parts_) send(part);
  parts_.clear();
}

void DeadLetterSender::send(Part& part) {
  Batch& batch = batches_[++last_batch_] = std::move(part.batch);
  batch.sent_at = clock_.now;
  DeadLetterSource& source = *batch.source;
  const std::uint64_t first = batch.letters.front()->number;
  const std::uint64_t last = batch.letters.back()->number;
  v1::ShardPublish publish;
  publish.set_batch_id(last_batch_);
  publish.set_shard(batch.target.shard.value);
  publish.add_targets()->set_queue_id(batch.target.queue.value);
  publish.mutable_targets(0)->set_is_partition(batch.target.partition_of != QueueId());
  publish.set_producer_id(source.producer_prefix + std::to_string(batch.target.queue.value) +
                          (batch.target.is_second_copy ? " delayed" : ""));
  publish.set_producer_epoch(kDeadLetterEpoch);
  publish.set_settled_below(source.settled_below);
  publish.set_multiplies(
      std::ranges::any_of(batch.letters, [](const auto& letter) { return letter->multiplies; }));
  publish.set_first_seq(first);
  if (last - first + 1 != batch.letters.size()) {
    for (const auto& letter : batch.letters) publish.add_seqs(letter->number);
  }
  add_settled(source.done, batch.letters.size(), publish);

  DeadLetterSource::Unanswered& unanswered = source.unanswered[batch.target.stream()];
  publish.set_follows_seq(unanswered.last_number);
  unanswered.last_number = std::max(unanswered.last_number, last);
  ++unanswered.batches;
  ShardFlow& flow = flows_[batch.target.shard];
  publish.set_resumes(std::exchange(flow.refusing, false));
  ++flow.batches;

  MessageBatchBuilder::Built built = part.messages.take();
  publish.set_batch(std::move(built.batch));
  publish.set_body_bytes(built.body_bytes);
  transport_->publish(std::move(publish), std::move(built.bodies), part.min_catalog_index);
}

std::optional<DeadLetterSender::Batch> DeadLetterSender::take(std::uint64_t batch_id) {
  auto entry = batches_.extract(batch_id);
  if (entry.empty()) return std::nullopt;
  Batch& batch = entry.mapped();
  DeadLetterSource& source = *batch.source;
  ShardFlow& flow = flows_[batch.target.shard];
  --flow.batches;
  bytes_ -= batch.bytes;
  source.tenant->bytes -= batch.bytes;
  if (batch.overdue) {
    --flow.overdue;
    source.tenant->overdue_bytes -= batch.bytes;
  } else {
    batch.scan->bytes -= batch.bytes;
  }
  const auto unanswered = source.unanswered.find(batch.target.stream());
  if (--unanswered->second.batches == 0) source.unanswered.erase(unanswered);
  return std::move(batch);
}

void DeadLetterSender::on_refused(ShardId shard, const std::string& reason) {
  ShardFlow& flow = flows_[shard];
  if (std::exchange(flow.refusing, true)) return;
  if (flow.backoff <= kMinForwardBackoff) {
    log_.info("dead_letters_blocked", {{"shard", shard}, {"reason", reason}});
  }
  flow.backoff = std::clamp(flow.backoff, kMinForwardBackoff, kMaxForwardBackoff);
  flow.retry_at = clock_.now + flow.backoff;
  flow.backoff *= 2;
}

void DeadLetterSender::find_overdue() {
  for (auto& [id, batch] : batches_) {
    if (clock_.now - batch.sent_at < kOverdueAfter) return;
    if (std::exchange(batch.overdue, true)) continue;
    ++flows_[batch.target.shard].overdue;
    batch.scan->bytes -= batch.bytes;
    batch.source->tenant->overdue_bytes += batch.bytes;
  }
}

}  // namespace segue::node
