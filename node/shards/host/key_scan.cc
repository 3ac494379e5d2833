#include "node/shards/host/key_scan.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "common/catalog/partitions.h"

namespace segue::node {

namespace {

constexpr std::uint32_t kScanStepMessages = 4096;
constexpr std::size_t kScanReadBytes = 1 << 20;
constexpr std::size_t kMaxScanReads = 4;
constexpr std::size_t kMaxKeyNameBytes = 100;
/// Leaves most of the disk's time to deliveries: a pause is this many times as long as its scan.
constexpr int kScanPauseFactor = 2;
constexpr Duration kScanRetryDelay = std::chrono::seconds(1);

}  // namespace

const std::vector<std::uint32_t>* KeyScan::keys_of(const Queue& partition,
                                                   const KeySource& source) {
  ScanPtr& scan = scans_[partition.messages.id()];
  if (!scan) {
    scan = std::make_shared<Scan>();
    scan->partition = partition.messages.id();
  }
  scan->source = source;
  scan->is_wanted = true;
  if (scan->sync) await_sync(*scan, partition);
  const bool is_idle = !scan->sync && scan->lanes.empty();
  if (is_idle && clock_.now >= scan->next_check && is_outdated(*scan)) begin_scan(scan, partition);
  return scan->result ? &*scan->result : nullptr;
}

bool KeyScan::is_outdated(const Scan& scan) const {
  return !scan.is_valid || std::ranges::any_of(scan.found, [this](const auto& entry) {
    const Lane* const lane = queues_.find(entry.second.lane);
    const std::uint64_t newest = entry.second.sequences.last;
    return lane == nullptr || !lane->messages.first_unsettled({newest, newest}, disk_);
  });
}

void KeyScan::begin_scan(const ScanPtr& scan, const Queue& partition) {
  std::vector<QueueId> lanes;
  bool is_growing = false;
  partition.each_lane([&](const Lane& lane) {
    lanes.push_back(lane.messages.id());
    is_growing |= lane.messages.proposed().next_sequence > lane.messages.window().end();
  });
  // The scan must see the messages that were accepted just before the seal.
  if (is_growing) return;
  scan->lanes = std::move(lanes);
  scan->position = Sequence{1};
  scan->began = clock_.now;
  scan->found.clear();
  runnable_.push_back(scan);
}

bool KeyScan::has_pending_work() const {
  return !runnable_.empty() && reads_ < kMaxScanReads;
}

void KeyScan::end_iteration() {
  if (!has_pending_work()) return;
  const ScanPtr scan = runnable_.front().lock();
  runnable_.pop_front();
  if (scan) step(scan);
}

void KeyScan::step(const ScanPtr& scan) {
  // Looking up a run costs about as much as hashing this many keys.
  constexpr std::uint32_t kRunCost = 8;
  ScanBudget budget;
  for (std::uint32_t work = 0; work < kScanStepMessages && !budget.exhausted(); work += kRunCost) {
    if (scan->lanes.empty() || scan->found.size() > kMaxRemainingKeys) return end_scan(*scan, true);
    const Lane* const lane = queues_.find(scan->lanes.back());
    if (lane == nullptr) return end_scan(*scan, false);
    const MessageWindow& window = lane->messages.window();
    const auto range =
        lane->messages.first_unsettled({scan->position.value, window.end().value - 1}, disk_);
    if (!range) {
      scan->lanes.pop_back();
      scan->position = Sequence{1};
      continue;
    }
    scan->position = Sequence{range->first};
    auto run = window.find_in_memory(*range);
    if (!run) return read(scan, *lane);
    run->count = std::min(run->count, kScanStepMessages);
    run->count = budget.afford(*run);
    add_keys(*scan, *lane, {*run});
    scan->position = run->last().next();
    work += run->count;
  }
  if (scan->lanes.empty()) return end_scan(*scan, true);
  runnable_.push_back(scan);
}

void KeyScan::read(const ScanPtr& scan, const Lane& lane) {
  const Sequence written = lane.messages.window().written_through();
  if (written < scan->position) return end_scan(*scan, false);
  ++reads_;
  auto done = [this, weak = std::weak_ptr<Scan>(scan),
               written](const Result<storage::LoadedMessages>& loaded) {
    --reads_;
    const ScanPtr reader = weak.lock();
    if (!reader) return;
    const Lane* const source = queues_.find(reader->lanes.back());
    if (source == nullptr || !loaded.is_ok()) return end_scan(*reader, false);
    add_keys(*reader, *source, loaded->runs);
    reader->position = std::clamp(loaded->scanned_through, reader->position, written).next();
    runnable_.push_back(reader);
  };
  damage_.load(lane.messages.id(), scan->position, written, kScanReadBytes, std::move(done));
}

void KeyScan::add_keys(Scan& scan, const Lane& lane, const std::vector<MessageRun>& runs) {
  const QueueId id = lane.messages.id();
  for (const MessageRun& run : lane.messages.dead().without_dead(runs)) {
    for (std::uint32_t i = 0; i < run.count && scan.found.size() <= kMaxRemainingKeys; ++i) {
      const std::string_view header = run.batch->header(run.begin + i);
      const auto hash = scan.source.short_hash(header);
      if (!hash) continue;
      const std::uint64_t sequence = run.first.value + i;
      Key& key = scan.found[*hash];
      if (key.lane != id) {
        const std::string_view name = scan.source.find(header).substr(0, kMaxKeyNameBytes);
        key = {std::string(name), id, {sequence, sequence}};
      }
      key.sequences.last = sequence;
    }
  }
}

void KeyScan::end_scan(Scan& scan, bool succeeded) {
  scan.lanes.clear();
  scan.is_valid = succeeded;
  scan.next_check = clock_.now + kScanPauseFactor * (clock_.now - scan.began);
  if (!succeeded) scan.next_check += kScanRetryDelay;
  const Queue* const partition = queues_.find_queue(scan.partition);
  if (!succeeded || partition == nullptr || scan.found.size() > kMaxRemainingKeys) return;
  scan.sync = LogIndex();
  await_sync(scan, *partition);
}

// Without the sync, a crash could bring back a message whose successor has been delivered.
void KeyScan::await_sync(Scan& scan, const Queue& partition) {
  Shard& shard = shards_.of(partition);
  if (partition.logged()) {
    if (*scan.sync == LogIndex()) scan.sync = shard.leader.propose_sync(partition);
    if (*scan.sync == LogIndex() || shard.state.applied() < *scan.sync) return;
  }
  scan.sync.reset();
  scan.result.emplace();
  for (const auto& [hash, key] : scan.found) scan.result->push_back(hash);
}

void KeyScan::on_tick() {
  for (auto at = scans_.begin(); at != scans_.end();)
    at = std::exchange(at->second->is_wanted, false) ? std::next(at) : scans_.erase(at);
}

void KeyScan::describe(const Queue& queue, v1::QueueDescription& description) const {
  const auto scan = scans_.find(queue.messages.id());
  if (scan == scans_.end()) return;
  const Lane* chosen = nullptr;
  std::uint64_t oldest = 0;
  queue.each_lane([&](const Lane& lane) {
    if (chosen != nullptr && chosen->messages.unacked() > 0) return;
    const auto range =
        lane.messages.first_unsettled({1, lane.messages.window().end().value}, disk_);
    if (!range) return;
    chosen = &lane;
    oldest = range->first;
  });
  if (chosen == nullptr) return;
  v1::ResizeBlocker& blocker = *description.add_resize_blockers();
  blocker.set_session(subscriptions_.session_holding(*chosen, Sequence{oldest}));
  if (const auto run = chosen->messages.window().find_in_memory({oldest, oldest})) {
    const std::string_view name = scan->second->source.find(run->batch->header(run->begin));
    return blocker.set_key(std::string(name.substr(0, kMaxKeyNameBytes)));
  }
  for (const auto& [hash, key] : scan->second->found) {
    if (key.lane == chosen->messages.id() &&
        (key.sequences.first == oldest || key.sequences.last == oldest))
      blocker.set_key(key.name);
  }
}

}  // namespace segue::node
