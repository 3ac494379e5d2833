#include "node/catalog/replicated_role.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "common/catalog/replica_sets.h"
#include "node/shards/host/replica_host.h"
#include "node/shards/host/shard_host.h"

namespace segue::node {
namespace {

// How long a restarted node waits to learn whether the end of its log has committed. The wait
// expires only if the shard has no leader, or this node is no longer a replica. The node then
// follows another node's catalog feed.
constexpr Duration kOwnLogWait = std::chrono::seconds(5);

/// Returns null if this node has no copy of kCatalogShard.
ReplicaLog* catalog_shard_log(MemoryDataCenter& memory) {
  return memory.replicas().log(kCatalogShard);
}

bool serves_catalog_shard(MemoryDataCenter& memory) {
  const auto status = memory.shards().status(kCatalogShard);
  return status && status->serving && status->replicated;
}

/// Returns the index that a catalog at `index` would reach by applying the catalog entries in
/// `log`, including the uncommitted ones.
CatalogIndex last_carried_index(const ReplicaLog& log, CatalogIndex index) {
  const auto extend = [&index](const CatalogCommand& command) {
    if (command.index == index.value + 1) index = CatalogIndex(command.index);
  };
  std::ranges::for_each(log.state().catalog, extend);
  for (std::uint64_t at = log.applied() + 1; at <= log.last().index; ++at) {
    const Result<ShardCommand> command =
        decode_command(log.entry(at).command, log.entry(at).bodies);
    if (const auto* entry = command ? std::get_if<CatalogCommand>(&*command) : nullptr)
      extend(*entry);
  }
  return index;
}

/// Appends catalog entries to the log of kCatalogShard, numbering them from `end` + 1. Refuses them
/// once the shard's epoch has changed.
class CarriedLog final : public CommandLog {
 public:
  CarriedLog(MemoryDataCenter& memory, Epoch shard_epoch, LogIndex end)
      : memory_(memory), epoch_(shard_epoch), last_(end) {}

  Result<LogIndex> propose(Proposal proposal) override {
    if (!serves_catalog_shard(memory_) ||
        catalog_shard_log(memory_)->leading_epoch() != epoch_.value) {
      return Status(Code::kCatalogUnavailable, "its leader is changing");
    }
    SEGUE_RETURN_IF_ERROR(catalog_shard_log(memory_)->propose(
        CatalogCommand{last_.next().value, std::move(proposal.command)}, proposal.uses_reserve));
    return last_ = last_.next();
  }
  Epoch epoch() const override { return epoch_; }
  LogIndex last_index() const override { return last_; }

 private:
  MemoryDataCenter& memory_;
  const Epoch epoch_;
  LogIndex last_;
};

}  // namespace

bool ReplicatedRole::set_catalog_shard_leader(const std::string& node, const std::string& source) {
  if (node == shard_leader_ && source == source_) return false;
  shard_leader_ = node;
  source_ = source;
  return true;
}

std::string ReplicatedRole::leader_id() const {
  // Until etcd answers, the last leader that the catalog has recorded is the best guess.
  return shard_leader_.empty() ? catalog_leader_id(copy_.state(), options_.members.catalog_leader)
                               : shard_leader_;
}

std::uint64_t ReplicatedRole::last_committed() const {
  const std::deque<CatalogCommand>& committed = catalog_shard_log(memory_)->state().catalog;
  return committed.empty() ? 0 : committed.back().index;
}

CatalogRole::Decision::Action ReplicatedRole::on_loaded(TimePoint now) {
  if (const ReplicaLog* log = catalog_shard_log(memory_)) {
    own_log_end_ = last_carried_index(*log, copy_.state().index());
    own_log_due_ = now + kOwnLogWait;
  }
  return Decision::Action::kWait;
}

CatalogRole::Decision ReplicatedRole::next_step(const CatalogFollower* follower,
                                                const std::string& newer_node, TimePoint now) {
  if (serves_catalog_shard(memory_)) {
    // Apply all committed entries before leading. Otherwise, this node would reuse their indexes
    // for different changes.
    return {last_committed() > copy_.state().index().value ? Decision::Action::kWait
                                                           : Decision::Action::kLead};
  }
  // A partly received feed may name a former leader, so wait for the rest before deciding.
  if (follower != nullptr && follower->is_catching_up()) return {};
  const std::string usual = source_.empty() ? leader_id() : source_;
  const std::string& source = newer_node.empty() ? usual : newer_node;
  // This node is about to serve the shard, so poll() takes the entries from its own log.
  if (source == options_.leader.node_id) return {Decision::Action::kStopFollowing};
  return awaits_own_log(now) ? Decision() : Decision{Decision::Action::kFollow, source, true};
}

bool ReplicatedRole::poll(CatalogLeader* leader, TimePoint now) {
  const bool serves = serves_catalog_shard(memory_);
  if (ReplicaLog* log = catalog_shard_log(memory_)) {
    log->release_catalog(copy_.saved_index());
    const bool has_news = last_committed() > copy_.state().index().value;
    if (has_news && leader != nullptr) {
      // In a later epoch, these indexes may hold another leader's entries, so do not report them.
      if (log->leading_epoch() == epoch_) leader->on_committed(LogIndex(last_committed()));
    } else if (has_news && (shard_leader_ == options_.leader.node_id || awaits_own_log(now))) {
      // This node follows no catalog feed now, so apply the entries from the shard's log.
      for (const CatalogCommand& command : log->state().catalog) {
        v1::CatalogEntry entry;
        const bool is_next = command.index == copy_.state().index().value + 1;
        if (!is_next || !entry.ParseFromString(command.entry)) continue;
        if (command.index <= own_log_end_.value) copy_.replace_endpoints_in(entry);
        copy_.apply(entry);
      }
    }
  }
  // Send the applied entries to the followers before this node starts to lead. A follower that
  // subscribed while it was ahead of this node would otherwise be treated as diverged.
  if (serves && leader == nullptr) copy_.feed().end_iteration();
  return serves != (leader != nullptr);
}

Result<std::unique_ptr<CommandLog>> ReplicatedRole::open_log() {
  epoch_ = catalog_shard_log(memory_)->leading_epoch();
  return std::unique_ptr<CommandLog>(
      std::make_unique<CarriedLog>(memory_, Epoch(epoch_), LogIndex(copy_.state().index().value)));
}

StaleLeaderDetector ReplicatedRole::on_leading(CatalogLeader& leader, TimePoint /*now*/) {
  // Start a new catalog term, because other processes follow the node with the highest term.
  const CatalogState& state = leader.proposed_state();
  const v1::NodeMember* self = state.find_member(options_.leader.node_id);
  if (self != nullptr && state.leader().id() != self->id()) {
    v1::CatalogChange change;
    *change.mutable_node_set() = *self;
    change.mutable_node_set()->set_catalog_term(state.leader().catalog_term() + 1);
    leader.record({change});
  }
  return {};
}

Step ReplicatedRole::step_down(CatalogLeader& leader, bool /*missed_handover*/) {
  const ReplicaLog* log = catalog_shard_log(memory_);
  const bool same_epoch = log != nullptr && log->leading_epoch() == epoch_;
  if (same_epoch && serves_catalog_shard(memory_) && !leader.has_resigned())
    return Step::kRetryLater;
  leader.resign();
  // A shard that pauses for a handover still commits its entries. Wait for them, so that their
  // clients get real replies instead of "may have been applied".
  if (same_epoch && !log->is_following() && !leader.is_finished()) return Step::kRetryLater;
  leader.abandon();
  return Step::kDone;
}

}  // namespace segue::node
