#include "node/shards/host/key_prefix_scan.h"

#include <chrono>

namespace segue::node {

namespace {

constexpr std::size_t kScannedKeysPerTick = 8192;
constexpr std::size_t kMaxReportedPrefixes = 3;
// A prefix is reported if it has at least this fraction of the keys.
constexpr std::uint64_t kMinPrefixDivisor = 20;
constexpr Duration kPrefixScanInterval = std::chrono::seconds(10);

}  // namespace

void KeyPrefixScan::on_tick() {
  if (!counter_ && clock_.now >= next_start_) start();
  if (!counter_) return;
  const Queue* const queue = queues_.find_queue(scanned_);
  if (queue == nullptr || !queue->last_values) return counter_.reset();
  const auto keys = queue->last_values->keys_after(counter_->last_key(), kScannedKeysPerTick);
  for (const std::string_view key : keys) counter_->add(key);
  if (keys.size() < kScannedKeysPerTick) finish(*queue);
}

void KeyPrefixScan::start() {
  next_start_ = clock_.now + std::chrono::seconds(1);
  if (queues_.count_out_of_keys(shares_) == 0) return largest_.clear();
  std::uint64_t most_bytes = 0;
  for (const Lane* const lane : queues_.all_lanes()) {
    const auto& index = lane->last_values;
    if (!index || !index->is_full() || index->bytes() <= most_bytes) continue;
    most_bytes = index->bytes();
    scanned_ = lane->messages.id();
    counter_.emplace(index->size() / kMinPrefixDivisor + 1);
  }
}

void KeyPrefixScan::finish(const Queue& queue) {
  largest_.clear();
  for (const PrefixCounter::Prefix& found : counter_->finish()) {
    if (largest_.size() == kMaxReportedPrefixes) break;
    v1::KeyPrefix& prefix = largest_.emplace_back();
    prefix.set_vhost(std::string(queue.messages.totals().vhost));
    prefix.set_queue(queue.name);
    prefix.set_prefix(found.text);
    prefix.set_keys(found.keys);
  }
  counter_.reset();
  next_start_ = clock_.now + kPrefixScanInterval;
}

}  // namespace segue::node
