#include "node/cluster/replication/follower_set.h"

#include <algorithm>
#include <map>
#include <utility>

#include "common/catalog/replica_sets.h"
#include "common/proto_helpers/throttle.h"
#include "node/base/shard_layout.h"

namespace segue::node {
namespace {

// A replica starts to join the in-sync set once its lag is this small. Commits then wait for it, so
// a larger lag would cause a noticeable pause.
constexpr std::uint64_t kJoinLagBytes = 1 << 20;

std::uint32_t needed_in_sync(const v1::ReplicaSet& record) {
  return record.growing() ? 1 : record.min_in_sync();
}

}  // namespace

FollowerSet::FollowerSet(ReplicationContext& context, const ReplicaLog& log,
                         const v1::ReplicaSet& record, std::uint64_t first_index)
    : context_(context), log_(log), record_(record), first_index_(first_index), previous_(record) {
  follow_record();
}

FollowerProgress* FollowerSet::find(const std::string& node) {
  const auto found = std::ranges::find(followers_, node, &FollowerProgress::node);
  return found != followers_.end() ? &*found : nullptr;
}

void FollowerSet::follow_record() {
  log_changes();
  followers_.remove_if([this](const FollowerProgress& follower) {
    const v1::ReplicaSet::Replica* replica = find_replica(record_, follower.node());
    return replica == nullptr || replica->copy() != follower.copy();
  });
  for (const v1::ReplicaSet::Replica& replica : record_.replicas()) {
    if (replica.node() == context_.self()) continue;
    FollowerProgress* follower = find(replica.node());
    if (follower == nullptr) {
      followers_.emplace_back(context_, log_, record_, replica, first_index_,
                              planned_copies_.contains(replica.copy()));
      followers_.back().is_added = find_replica(previous_, replica.node()) == nullptr;
    } else if (replica.in_sync() != is_in_sync(previous_, replica.node())) {
      follower->joining = false;
      follower->changed_at = context_.now();
      follower->catalog_goal.reset();
    }
  }
  previous_ = record_;
}

void FollowerSet::log_changes() const {
  const auto report = [this](const char* event, const v1::ReplicaSet::Replica& replica) {
    context_.node.log.info(event, {{"shard", record_.shard()}, {"node", replica.node()}});
  };
  for (const v1::ReplicaSet::Replica& replica : record_.replicas()) {
    const v1::ReplicaSet::Replica* before = find_replica(previous_, replica.node());
    if (before == nullptr) {
      report("replica_added", replica);
    } else if (before->copy() != replica.copy()) {
      report("replica_rebuilding", replica);
    } else if (before->in_sync() != replica.in_sync()) {
      report(replica.in_sync() ? "replica_in_sync" : "replica_out_of_sync", replica);
    }
  }
  for (const v1::ReplicaSet::Replica& replica : previous_.replicas()) {
    if (find_replica(record_, replica.node()) == nullptr) report("replica_removed", replica);
  }
}

// ---- Commits and the lease

bool FollowerSet::is_required(const FollowerProgress& follower) const {
  return follower.joining || is_in_sync(record_, follower.node());
}

std::uint64_t FollowerSet::synced_everywhere() const {
  if (count_in_sync(record_) < needed_in_sync(record_)) return 0;
  std::uint64_t index = log_.synced();
  for (const FollowerProgress& follower : followers_) {
    if (is_required(follower)) index = std::min(index, follower.synced());
  }
  return index;
}

std::set<std::string> FollowerSet::slowest_replicas() const {
  const std::uint64_t index = synced_everywhere();
  std::set<std::string> nodes;
  if (log_.synced() == index) nodes.insert(context_.self());
  for (const FollowerProgress& follower : followers_) {
    if (is_required(follower) && follower.synced() == index) nodes.insert(follower.node());
  }
  return nodes;
}

bool FollowerSet::has_lease() const {
  std::uint32_t silent = 0;
  for (const FollowerProgress& follower : followers_) {
    if (!is_required(follower)) continue;
    if (follower.unanswered_for() >= context_.timeouts.stall()) return false;
    if (follower.unanswered_for() >= context_.timeouts.lease()) ++silent;
  }
  // Another leader needs `min_in_sync` votes, so the lease holds while fewer in-sync followers are
  // silent. A pending write to etcd may already have lowered `min_in_sync` to the configured value,
  // so use the smaller of the two.
  return silent <
         std::min({record_.min_in_sync(), context_.config.min_in_sync, count_in_sync(record_)});
}

std::uint32_t FollowerSet::healthy_members() const {
  return static_cast<std::uint32_t>(std::ranges::count_if(followers_, [this](const auto& follower) {
    return is_in_sync(record_, follower.node()) && follower.is_healthy();
  }));
}

std::uint32_t FollowerSet::working_members() const {
  return static_cast<std::uint32_t>(std::ranges::count_if(followers_, [this](const auto& follower) {
    return is_in_sync(record_, follower.node()) && follower.is_working();
  }));
}

Duration FollowerSet::commit_time() const {
  Duration longest = context_.pace.time_needed_by(context_.self());
  for (const FollowerProgress& follower : followers_) {
    if (!is_required(follower)) continue;
    longest = std::max(longest, context_.pace.time_needed_by(follower.node()));
  }
  return longest;
}

bool FollowerSet::is_idle() const {
  return std::ranges::all_of(followers_, [this](const FollowerProgress& follower) {
    return is_in_sync(record_, follower.node()) && follower.synced() == log_.last().index &&
           follower.unanswered_for() < context_.timeouts.lease() / 2;
  });
}

std::uint64_t FollowerSet::keep_after() const {
  const std::uint64_t base = log_.base().index;
  // Keep the entire log while replicas are still to be added, so that they need no snapshot.
  if (base == 0 && followers_.size() + 1 < context_.config.factor) return 0;
  std::uint64_t index = log_.applied();
  for (const FollowerProgress& follower : followers_) {
    const bool needs_snapshot = follower.reached() != 0 && follower.reached() < log_.oldest();
    if (!needs_snapshot) index = std::min(index, follower.reached());
  }
  return index;
}

std::optional<v1::Throttle> FollowerSet::throttle() const {
  std::optional<v1::Throttle> cause;
  for (const FollowerProgress& follower : followers_) {
    const ReplicaLink* link = context_.link(follower.node());
    if (link != nullptr && link->health().blocked() && is_required(follower))
      return make_throttle(alarm_reason(link->health().blocked_by()), follower.node());
    if (follower.pauses_publishers()) cause = make_throttle(v1::THROTTLE_CATCH_UP);
  }
  return cause;
}

// ---- Membership

bool FollowerSet::can_join(FollowerProgress& follower) const {
  const ReplicaLink* link = context_.link(follower.node());
  if (link == nullptr || follower.state() != FollowerProgress::State::kReplicating ||
      !follower.is_working()) {
    return false;
  }
  // A replica with a full disk may join only if the shard would otherwise be unavailable. It can
  // still commit consumer acknowledgements, which free space.
  if (!follower.is_healthy() && working_members() + 1 >= needed_in_sync(record_)) return false;
  if (context_.pace.is_slow_or_suspect(follower.node()) &&
      healthy_members() + 1 >= std::max(record_.min_in_sync(), context_.config.min_in_sync)) {
    return false;
  }
  // Shard 0's log omits the catalog entries that this node has already saved to catalog.db. The
  // follower must save them too before it joins, or it could be elected with an incomplete catalog.
  if (record_.shard() == kCatalogShard.value) {
    if (!follower.catalog_goal) follower.catalog_goal = context_.catalog.position().index;
    if (link->saved_catalog_index() < *follower.catalog_goal) return false;
  }
  if (follower.joining) return true;
  if (follower.is_catching_up()) return false;
  if (link->health().blocked() && healthy_members() + 1 >= record_.min_in_sync()) return false;
  // A saturated replica reduces its lag only when commits wait for it. So after the stall timeout,
  // let it start to join whatever its lag.
  return log_.bytes_after(follower.synced()) <= kJoinLagBytes ||
         context_.now() - follower.changed_at >= context_.timeouts.stall();
}

void FollowerSet::update_joining() {
  const bool store_works = context_.records.can_swap(shard_of(record_));
  for (FollowerProgress& follower : followers_) {
    if (is_in_sync(record_, follower.node())) continue;
    follower.joining = store_works && can_join(follower);
    if (!follower.is_healthy()) follower.changed_at = context_.now();
  }
}

std::uint64_t FollowerSet::new_copy_id() {
  return *planned_copies_.insert(context_.node.random.next_u64() | 1).first;
}

std::optional<v1::ReplicaSet> FollowerSet::plan(std::uint64_t rebuilding) {
  planned_copies_.clear();
  for (FollowerProgress& follower : followers_)
    follower.is_added &= follower.is_fresh() && follower.copy() != rebuilding;
  v1::ReplicaSet next = record_;
  plan_in_sync(next, rebuilding);
  remove_slow_members(next);
  plan_replicas(next);
  next.set_factor(context_.config.factor);
  if (count_in_sync(next) >= context_.config.min_in_sync) {
    next.set_min_in_sync(context_.config.min_in_sync);
    next.set_growing(false);
  }
  if (next.SerializeAsString() == record_.SerializeAsString()) return std::nullopt;
  return next;
}

void FollowerSet::plan_in_sync(v1::ReplicaSet& next, std::uint64_t rebuilding) {
  using State = FollowerProgress::State;
  std::vector<v1::ReplicaSet::Replica*> failed;
  std::vector<v1::ReplicaSet::Replica*> full;
  std::size_t doubtful = 0;  // in-sync followers that have been silent for half a lease
  std::size_t late = 0;      // in-sync followers whose replies are too old to extend the lease
  bool failed_recently = false;
  for (v1::ReplicaSet::Replica& replica : *next.mutable_replicas()) {
    const FollowerProgress* follower = find(replica.node());
    if (follower == nullptr || (rebuilding != 0 && replica.copy() == rebuilding)) continue;
    if ((follower->state() == State::kNoCopy && !follower->is_fresh()) ||
        follower->state() == State::kTooFarBehind) {
      replica.set_copy(new_copy_id());
      replica.set_in_sync(false);
    } else if (follower->joining) {
      // An in-sync replica must have every committed entry. A new leader does not know the commit
      // index until its first entry commits, so require that entry too. Compare with committed(),
      // because applied() can lag behind it.
      replica.set_in_sync(follower->synced() >= std::max(log_.committed(), first_index_));
    } else if (replica.in_sync() && !follower->is_working()) {
      failed.push_back(&replica);
      failed_recently |= follower->silent_for() < context_.timeouts.stall();
    } else if (replica.in_sync() && follower->silent_for() >= context_.timeouts.lease() / 2) {
      ++doubtful;
    } else if (replica.in_sync() && follower->unanswered_for() >= context_.timeouts.lease()) {
      ++late;
    } else if (replica.in_sync() && !follower->is_healthy()) {
      full.push_back(&replica);
    }
  }
  // When the network slows down, one follower's replies resume before the other's. Do not rely on a
  // late follower yet, or the other one would be removed although it has not failed.
  if (failed_recently || context_.pace.is_slow_or_suspect(context_.self())) doubtful += late;
  // If too many followers fail at once, this node may be the one that is partitioned. Keep them in
  // the in-sync set, so that they can elect another leader.
  if (count_in_sync(next) - failed.size() - doubtful < needed_in_sync(next)) return;
  for (v1::ReplicaSet::Replica* replica : failed) replica->set_in_sync(false);
  // Keep followers with full disks if the shard needs them, so that acknowledgements can still
  // commit and free their space.
  if (count_in_sync(next) < needed_in_sync(next) + full.size() + doubtful + late) return;
  for (v1::ReplicaSet::Replica* replica : full) replica->set_in_sync(false);
}

void FollowerSet::remove_slow_members(v1::ReplicaSet& next) {
  // Count only healthy, responsive replicas. Otherwise, a slow replica could be removed in favor of
  // one that is about to fail.
  const auto is_reliable = [this](const v1::ReplicaSet::Replica& replica) {
    const FollowerProgress* follower = find(replica.node());
    return replica.in_sync() &&
           (follower == nullptr ||
            (follower->is_healthy() && follower->silent_for() < context_.timeouts.lease() / 2));
  };
  for (v1::ReplicaSet::Replica& replica : *next.mutable_replicas()) {
    if (!replica.in_sync() || replica.node() == context_.self() ||
        !context_.pace.is_slow(replica.node())) {
      continue;
    }
    replica.set_in_sync(false);
    replica.set_in_sync(std::ranges::count_if(next.replicas(), is_reliable) <
                        std::max(record_.min_in_sync(), context_.config.min_in_sync));
  }
}

void FollowerSet::plan_replicas(v1::ReplicaSet& next) {
  const std::vector<std::string> wanted = wanted_nodes();
  for (const std::string& node : wanted) {
    if (find_replica(next, node) != nullptr) continue;
    v1::ReplicaSet::Replica& added = *next.add_replicas();
    added.set_node(node);
    added.set_copy(new_copy_id());
  }
  if (wanted.size() < context_.config.factor) return;
  const bool replaced = wanted.size() >= next.min_in_sync() &&
                        std::ranges::all_of(wanted, [&](const std::string& node) {
                          return is_in_sync(record_, node) && is_in_sync(next, node);
                        });
  // A full node keeps its outdated copy until the substitutes are in sync. They may yet turn out to
  // have no room, and deleting the copy would make the full node look like a better place.
  const auto awaits_substitute = [&](const std::string& node) {
    return describe_candidate(node).is_full && std::ranges::any_of(wanted, [&](const auto& other) {
             return !is_in_sync(record_, other) && describe_candidate(other).is_usable();
           });
  };
  auto& replicas = *next.mutable_replicas();
  for (auto at = replicas.begin(); at != replicas.end();) {
    const bool stays = at->node() == context_.self() ||
                       std::ranges::count(wanted, at->node()) > 0 || (at->in_sync() && !replaced) ||
                       awaits_substitute(at->node());
    at = stays ? at + 1 : replicas.erase(at);
  }
}

bool FollowerSet::is_candidate(const std::string& node) const {
  if (node == context_.self()) return true;
  const auto found = context_.links.find(node);
  if (found == context_.links.end()) return false;
  const ReplicaLink& link = *found->second;
  if (find_replica(record_, node) != nullptr) {
    return link.down_for() < context_.config.replace_after;
  }
  return link.is_up() && link.state().replicates() && !link.state().refuses_publishes();
}

ReplicaCandidate FollowerSet::describe_candidate(const std::string& node) const {
  const auto follower = std::ranges::find(followers_, node, &FollowerProgress::node);
  const auto link = context_.links.find(node);
  const Duration full_for = context_.full_disks.full_for(node, context_.now());
  // Several leaders may choose the same node at once, and it receives one snapshot at a time. An
  // added replica therefore must still have room when its turn comes.
  return {.has_copy = follower != followers_.end() ? !follower->is_added : node == context_.self(),
          .is_unreachable =
              link != context_.links.end() && link->second->down_for() >= context_.timeouts.stall(),
          .is_full = full_for >= context_.timeouts.stall(),
          .is_overdue = full_for >= context_.config.replace_after};
}

std::uint64_t FollowerSet::copy_bytes() const {
  if (context_.now() >= copy_bytes_expire_) {
    copy_bytes_expire_ = context_.now() + context_.timeouts.lease();
    copy_bytes_ = context_.node.shard_bytes(shard_of(record_));
  }
  return copy_bytes_;
}

std::vector<std::string> FollowerSet::wanted_nodes() const {
  NodeZones zones;
  for (const auto& [id, member] : context_.catalog.state().members()) {
    if (member.state() != v1::NodeMember::STATE_ACTIVE) continue;
    const auto link = context_.links.find(id);
    const bool reported = link != context_.links.end() && link->second->connection() > 0;
    zones[id] = reported ? link->second->state().zone() : context_.zones[id];
  }
  ReplicaLayout& layout = context_.layout;
  layout.update(context_.catalog.state().shard_count(), zones, context_.config.factor);
  std::map<std::string, ReplicaCandidate> candidates;
  for (auto& [id, zone] : zones) {
    if (is_candidate(id)) (candidates[id] = describe_candidate(id)).zone = std::move(zone);
  }
  const ShardId shard = shard_of(record_);
  const v1::ShardPlacement& placement = context_.placement(shard);
  // The planner has checked the target of a move, and the move cannot end without a replica there.
  const auto is_welcome = [&](const std::string& node) {
    return node == placement.move().target() ||
           has_room_for_copy(context_.links.at(node)->state(), copy_bytes());
  };
  return choose_replicas(layout, candidates,
                         {.shard = shard,
                          .home = preferred_leader(placement),
                          .factor = context_.config.factor,
                          .min_in_sync = record_.min_in_sync(),
                          .is_welcome = is_welcome,
                          .kept = kept_replicas(placement)});
}

}  // namespace segue::node
