#include "node/cluster/replication/catch_up.h"

#include <algorithm>
#include <utility>
#include <vector>

namespace segue::node {
namespace {

/// Returns the WAL index of the next entry for `feed`. Returns nullopt if that entry is still in
/// memory, or is no longer in the WAL.
std::optional<LogIndex> next_record_of(const CatchUp::Feed& feed) {
  const std::uint64_t previous = feed.sent.index + feed.entries.size();
  if (previous >= feed.log.base().index || previous < feed.log.oldest()) return std::nullopt;
  return feed.log.state().retained.wal_index(previous + 1);
}

}  // namespace

std::shared_ptr<CatchUp::Feed> CatchUp::open(const std::string& node, ShardId shard,
                                             const LogPosition& sent) {
  if (!targets_.contains(node)) {
    Target added{held_.open_reader(), Convergence(2 * context_.options.window_bytes)};
    added.convergence.limit_publishers(true);
    targets_.emplace(node, std::move(added));
  }
  Target& target = targets_.at(node);
  auto feed = std::make_shared<Feed>(Feed{*host_.log(shard), sent, target.convergence});
  target.feeds[shard] = feed;
  context_.log.info(
      "replica_catching_up",
      {{"shard", shard}, {"node", node}, {"bytes", feed->log.bytes_after(sent.index)}});
  return feed;
}

bool CatchUp::prefers_snapshot(ShardId shard, std::uint64_t index) const {
  // Add a margin for the fixed cost of a snapshot, such as writing its checkpoints.
  return host_.log(shard)->bytes_after(index) >
         context_.shard_bytes(shard) + context_.options.window_bytes;
}

void CatchUp::step() {
  for (auto at = targets_.begin(); at != targets_.end();) {
    Target& target = at->second;
    std::erase_if(target.feeds, [](const auto& feed) { return feed.second.expired(); });
    if (!target.reading) read(target);
    at = target.feeds.empty() ? targets_.erase(at) : std::next(at);
  }
}

void CatchUp::read(Target& target) {
  std::vector<storage::Committed> after;
  for (const auto& [shard, weak] : target.feeds) {
    const std::shared_ptr<Feed> feed = weak.lock();
    // Read only when every feed is empty. This bounds the memory, and keeps the shards at the same
    // WAL position, so that one read serves them all.
    if (!feed->entries.empty()) return;
    if (const auto next = next_record_of(*feed))
      after.push_back({shard, LogIndex{next->value - 1}});
  }
  if (after.empty()) return;
  target.reading = true;
  target.reader->read(after, context_.options.window_bytes / 2,
                      [this, &target](const storage::HeldLogReader::Records& records) {
                        on_records(target, records);
                      });
}

void CatchUp::on_records(Target& target, const storage::HeldLogReader::Records& records) {
  target.reading = false;
  if (!records) context_.log.warn("held_wal_unavailable", {{"reason", records.status()}});
  for (const auto& [shard, weak] : target.feeds) {
    const std::shared_ptr<Feed> feed = weak.lock();
    if (feed == nullptr) continue;
    feed->log.retain_entries(held_);  // advances oldest() if the read has lost WAL files
    host_.logs().changed.insert(shard);
  }
  if (!records) return;
  for (const storage::ReplayedRecord& record : *records) {
    const std::shared_ptr<Feed> feed = target.feeds[record.shard].lock();
    // Skip the records that a later leader replaced, and the duplicates of rewritten records.
    if (feed == nullptr || next_record_of(*feed) != record.index) continue;
    ReplicaLog& log = feed->log;
    const LogPosition expected = log.position(feed->sent.index + feed->entries.size() + 1);
    const std::optional<EntryHeader> header = EntryHeader::read(record.command.view());
    if (header && header->position == expected) {
      feed->entries.push_back({expected, record.command, record.bodies});
    } else {
      // The WAL has the wrong entry, so a repair has changed it. Stop using the entries that are
      // only in the WAL. The follower will get a snapshot instead.
      log.trim(log.base().index, true);
      log.retain_entries(held_);
    }
  }
}

void CatchUp::hold_wal(std::uint32_t shards, std::uint64_t budget, bool rebuilding) {
  for (std::uint32_t shard = 0; shard < shards; ++shard) {
    ReplicaLog* log = host_.log(ShardId(static_cast<std::uint16_t>(shard)));
    if (log != nullptr) log->retain_entries(held_);
  }
  // Publishers are throttled below twice free_disk_limit. Limit the retained files to the free
  // space above that level, so that they are deleted before they cause throttling.
  const std::uint64_t available = context_.available_bytes();
  const std::uint64_t spare = available - std::min(available, context_.options.free_disk_limit);
  const std::uint64_t for_transfers = context_.options.held_wal_bytes;
  if (!targets_.empty()) budget = std::max(budget, for_transfers);
  // During a rebuild, ignore the free space. The new replica needs the WAL that is written during
  // its snapshot, and has no other way to catch up.
  held_.set_limit(std::max(std::min(budget, spare), rebuilding ? for_transfers : 0));
}

}  // namespace segue::node
