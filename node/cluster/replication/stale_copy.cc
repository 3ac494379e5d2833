#include "node/cluster/replication/stale_copy.h"

#include <utility>

#include "common/catalog/replica_sets.h"

namespace segue::node {
namespace {

/// Returns true if `log` is known to lack `entry`.
bool log_lacks(const ReplicaLog& log, LogPosition entry) {
  if (entry.index > log.last().index) return true;
  if (entry.index >= log.base().index) return log.position(entry.index) != entry;
  const auto& starts = log.state().epoch_starts;
  for (auto start = starts.rbegin(); start != starts.rend(); ++start) {
    if (start->index <= entry.index) return start->epoch != entry.epoch;
  }
  return !starts.empty() && starts.front().epoch <= entry.epoch;
}

}  // namespace

v1::Vote::Verdict judge_copy(const ReplicaLog& log, const v1::ReplicaSet& record,
                             LogPosition entry) {
  // An operator who forces a leader has agreed that all other copies are discarded.
  const bool forced = record.growing() || log.state().forced_epoch > entry.epoch;
  return !forced && log_lacks(log, entry) ? v1::Vote::VERDICT_CONTRADICTS
                                          : v1::Vote::VERDICT_REPLACEABLE;
}

bool StaleCopy::exists() const {
  const auto copy = context_.node.copies.copy(shard_);
  if (!copy || copy->dropped || record() == nullptr) return false;
  const v1::ReplicaSet::Replica* listed = find_replica(*record(), context_.self());
  return listed == nullptr || listed->copy() != copy->id;
}

bool StaleCopy::is_set_aside() const {
  return exists() && (contradicts_ || context_.node.copies.copy(shard_)->set_aside);
}

bool StaleCopy::is_replaceable() const {
  // A record from before the copy was created cannot list it, so it does not make the copy stale.
  return exists() && !is_set_aside() &&
         context_.node.copies.copy(shard_)->version < record()->version() &&
         (replaceable_epoch_ == record()->epoch() || committed().epoch == 0);
}

LogPosition StaleCopy::committed() const {
  const ReplicaLog* log = context_.host.log(shard_);
  return log != nullptr ? log->position(log->applied()) : LogPosition();
}

void StaleCopy::on_tick() {
  if (!exists()) forget_verdict();
  const auto copy = context_.node.copies.copy(shard_);
  if (!copy || storing_ || context_.now() < next_attempt_) return;
  // Save the set-aside flag, or clear it if force-leader has put this copy back in the record. Read
  // etcd first, because after a restart the record may be an old one that still lists the copy.
  const bool is_flag_outdated = copy->set_aside != is_set_aside() && context_.records.has_read();
  if (is_flag_outdated) {
    store_set_aside(*copy);
  } else if (needs_verdict(*copy)) {
    request_verdict();
  }
}

void StaleCopy::forget_verdict() {
  replaceable_epoch_ = 0;
  contradicts_ = false;
}

bool StaleCopy::needs_verdict(const storage::ShardCopy& copy) const {
  // A copy without committed entries has nothing that the leader could lack.
  return exists() && !copy.set_aside && !is_replaceable() && committed().epoch != 0;
}

void StaleCopy::request_verdict() {
  ReplicaLink* link = context_.link(record()->leader());
  if (link == nullptr) return;
  next_attempt_ = context_.now() + context_.timeouts.heartbeat();
  v1::Poll& poll = *link->requests().add_polls();
  poll.set_shard(shard_.value);
  poll.set_version(record()->version());
  poll.set_committed_epoch(committed().epoch);
  poll.set_committed_index(committed().index);
}

void StaleCopy::store_set_aside(const storage::ShardCopy& copy) {
  storing_ = true;
  const auto done = [this](const Status& status) {
    storing_ = false;
    if (!status) next_attempt_ = context_.now() + context_.timeouts.stall();
  };
  if (!copy.set_aside) return context_.node.copies.set_aside(shard_, done);
  context_.node.copies.set_copy(shard_, copy.id, copy.version, done);
}

void StaleCopy::on_verdict(const std::string& node, const v1::Vote& vote) {
  if (!exists() || node != record()->leader() || vote.version() != record()->version()) return;
  if (vote.verdict() == v1::Vote::VERDICT_REPLACEABLE) replaceable_epoch_ = record()->epoch();
  if (vote.verdict() != v1::Vote::VERDICT_CONTRADICTS || std::exchange(contradicts_, true)) return;
  next_attempt_ = {};
  context_.node.log.error(
      "copy_set_aside",
      {{"shard", shard_},
       {"leader", node},
       {"committed_epoch", committed().epoch},
       {"committed_index", committed().index},
       {"reason",
        "this copy has committed entries that the leader lacks, so confirmed messages may be "
        "missing; other nodes may have started from old disks"},
       {"advice",
        "keep this node's data directory, and see \"A copy is set aside\" in "
        "docs/how-to/respond-to-failures.md"}});
}

}  // namespace segue::node
