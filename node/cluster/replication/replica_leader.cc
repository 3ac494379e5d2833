#include "node/cluster/replication/replica_leader.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <set>
#include <utility>

#include "common/base/check.h"
#include "common/catalog/replica_sets.h"
#include "common/proto_helpers/throttle.h"
#include "common/text/number_format.h"
#include "node/base/shard_layout.h"
#include "node/cluster/replication/election.h"

namespace segue::node {

ReplicaLeader::ReplicaLeader(ReplicationContext& context, ReplicaLog& log,
                             const v1::ReplicaSet& record,
                             std::optional<v1::ShardHandover> handover)
    : context_(context),
      log_(log),
      record_(record),
      shard_(shard_of(record)),
      epoch_(record.epoch()),
      began_(context.now()),
      handover_(std::move(handover)),
      commit_progress_at_(began_),
      had_most_routers_at_(began_) {
  // When replication starts, the shard is still being served as a single copy. Pause it, so that
  // its next command goes to the replicated log.
  if (is_serving()) handover_ = context_.host.pause(shard_);
}

ReplicaLeader::~ReplicaLeader() {
  stop_serving();
  log_.lead(0);
  context_.node.host.throttle(shard_, std::nullopt);
}

void ReplicaLeader::stop_serving() {
  if (is_serving()) handover_ = context_.host.pause(shard_);
  if (!context_.host.follow(shard_)) handover_.reset();
}

void ReplicaLeader::follow_record() {
  if (followers_) followers_->follow_record();
}

void ReplicaLeader::on_reply(const std::string& node, const v1::AppendReply& reply) {
  FollowerProgress* follower = followers_ ? followers_->find(node) : nullptr;
  if (follower == nullptr || reply.epoch() != epoch_ || !follower->on_reply(reply)) return;
  // The follower has restarted or voted. A replica that has lost acknowledged entries may be about
  // to become the leader, so collect new acknowledgements from every follower before committing
  // more. If a handover was sent, the follower may already have led the next epoch, so resign.
  if (handover_token_ != 0) resigned_ = true;
  for (FollowerProgress& each : followers_->all()) each.start_round();
}

// ---- The log

bool ReplicaLeader::begin() {
  if (first_index_ == 0) {
    const ShardStatus status = *context_.node.host.status(shard_);
    // When replication starts, first commit the entries that the shard logged as a single copy.
    if (status.applied < status.last_index) return false;
    context_.host.follow(shard_);
    log_.lead(epoch_, record_.growing(), [this] { return context_.catalog.position().index; });
    if (!log_.propose(PlacementCommand{record_}, true)) return false;
    first_index_ = log_.last().index;
  }
  // Send nothing until the epoch's first entry is synced locally. That entry makes followers
  // discard their conflicting entries, so it must survive a restart of this node.
  if (log_.synced() < first_index_) return false;
  followers_.emplace(context_, log_, record_, first_index_);
  return true;
}

void ReplicaLeader::step() {
  SEGUE_CHECK(record_.epoch() == epoch_ && record_.leader() == context_.self());
  if (resigned_ || (!followers_ && !begin())) return;
  SEGUE_CHECK(log_.leading_epoch() == epoch_ && log_.last().epoch == epoch_);
  if (log_.newest_record().version() < record_.version() || must_revoke_handover_) {
    // Log the new replica set. If the WAL is full, the next step() tries again.
    if (log_.propose(PlacementCommand{record_}, true)) must_revoke_handover_ = false;
  }
  if (const std::uint64_t index = followers_->synced_everywhere(); index >= first_index_) {
    log_.commit(index);
  }
  // A stop must not lose the unlogged messages, so log them while they can still commit.
  const bool has_quorum =
      record_.growing() || followers_->working_members() + 1 >= record_.min_in_sync();
  context_.host.allow_unlogged(shard_, has_quorum && !context_.health.leaving());
  const std::uint64_t keep_after = followers_->keep_after();
  const bool catching_up = std::ranges::any_of(followers_->all(), [&](const auto& follower) {
    return follower.reached() < log_.applied() && follower.is_healthy();
  });
  log_.trim(keep_after, catching_up || rebuilding_ != 0);
  std::optional<v1::Throttle> cause = followers_->throttle();
  if (!cause && pauses_publishers_) cause = make_throttle(v1::THROTTLE_CATCH_UP);
  context_.node.host.throttle(shard_, std::move(cause));
  for (FollowerProgress& follower : followers_->all()) follower.send_heartbeat(keep_after);

  if (!successor_.empty()) return continue_handover();
  if (is_serving() || !can_serve()) return;
  SEGUE_CHECK(log_.applied() >= first_index_);
  const v1::ShardHandover* const handover = handover_ ? &*handover_ : nullptr;
  if (context_.node.host.prepare_to_serve(shard_, handover) == Step::kRetryLater) return;
  context_.host.resume(shard_, handover);
  handover_.reset();
  context_.node.log.info("shard_serving", {{"shard", shard_}, {"epoch", epoch_}});
}

bool ReplicaLeader::can_serve() const {
  return !must_revoke_handover_ && log_.applied() == log_.last().index && followers_->has_lease() &&
         followers_->synced_everywhere() >= first_index_ &&
         context_.catalog.position().index.value >= log_.state().catalog_index &&
         !context_.catalog.position().is_empty();
}

std::optional<LogPosition> ReplicaLeader::committed_bound() const {
  if (!followers_) return std::nullopt;
  return log_.position(std::max(log_.committed(), first_index_ - 1));
}

bool ReplicaLeader::send() {
  if (!followers_ || resigned_) return false;
  bool sent = false;
  const std::uint64_t keep_after = followers_->keep_after();
  for (FollowerProgress& follower : followers_->all()) sent |= follower.send_entries(keep_after);
  return sent;
}

bool ReplicaLeader::has_unsent() const {
  return followers_ && !resigned_ &&
         std::ranges::any_of(followers_->all(), &FollowerProgress::has_unsent);
}

// ---- Timers

void ReplicaLeader::on_tick() {
  if (!followers_) {
    had_most_routers_at_ = context_.now();
    resigned_ |= count_in_sync(record_) > record_.min_in_sync() &&
                 context_.now() - began_ >=
                     context_.timeouts.failure + context_.pace.extra_timeout(context_.self());
    return;
  }
  const TimePoint now = context_.now();
  const auto has_more_routers = [this](const FollowerProgress& follower) {
    return follower.is_healthy() && compare_routers(follower) > 0;
  };
  if (std::ranges::none_of(followers_->all(), has_more_routers)) had_most_routers_at_ = now;
  for (FollowerProgress& follower : followers_->all()) follower.on_tick();
  if (std::exchange(committed_at_last_tick_, log_.applied()) != log_.applied() ||
      log_.applied() == log_.last().index) {
    commit_progress_at_ = now;
  }
  const bool stuck =
      now - commit_progress_at_ >= context_.timeouts.stall() + followers_->commit_time() ||
      (count_in_sync(record_) < record_.min_in_sync() && !record_.growing());
  if (is_serving() && (stuck || !followers_->has_lease())) {
    stop_serving();
    const std::string reason = problem();
    context_.node.log.warn(
        "shard_paused", {{"shard", shard_},
                         {"reason", reason.empty() ? "its replicas are slow to answer" : reason}});
  }
  if (context_.disk_stalled && followers_->healthy_members() >= record_.min_in_sync()) {
    resigned_ = true;
  }
  // Resign if a slow network has cost this node its lease. Its late heartbeats would otherwise keep
  // the followers from electing another leader.
  resigned_ |= context_.pace.cause() == PaceMonitor::Cause::kLink && !followers_->has_lease() &&
               count_in_sync(record_) > record_.min_in_sync();
  if (!successor_.empty() && now >= handover_deadline_) {
    // Abort the handover and resume serving. This is safe even if the write to etcd takes effect
    // later, because the successor cannot serve until this node has stopped and acknowledged it.
    successor_.clear();
    must_revoke_handover_ = handover_token_ != 0;
    next_handover_ = now + context_.timeouts.stall();
    stop_serving();
  }
  if (resigned_ || !successor_.empty() || context_.records.is_swapping(shard_)) return;
  followers_->update_joining();
  if (!context_.records.can_swap(shard_)) return;
  change_record();
  if (context_.records.can_swap(shard_)) start_handover();
}

bool ReplicaLeader::predecessors_have_stopped() {
  if (log_.applied() >= first_index_ || count_in_sync(record_) == 1 ||
      context_.now() - began_ >= context_.timeouts.predecessor()) {
    return true;
  }
  // An epoch commits only after all earlier leaders have stopped serving. If the previous epoch
  // committed, only its leader could still be serving. Its acknowledgement shows that it is not.
  const v1::ReplicaSet& committed = log_.state().record;
  const FollowerProgress* predecessor = followers_->find(committed.leader());
  return committed.epoch() + 1 == epoch_ && predecessor != nullptr &&
         predecessor->reached() >= first_index_;
}

void ReplicaLeader::change_record() {
  // A replica that has not replied may still be extending an earlier leader's lease. Removing it
  // from the in-sync set now could let both leaders serve, so wait.
  if (!predecessors_have_stopped()) return;
  if (std::optional<v1::ReplicaSet> next = followers_->plan(rebuilding_)) {
    context_.records.swap(std::move(*next));
  }
}

// ---- Handover

bool ReplicaLeader::wants_to_hand_over() const {
  return context_.health.leaving() || context_.health.disk_full() ||
         context_.pace.is_slow(context_.self());
}

int ReplicaLeader::compare_routers(const FollowerProgress& follower) const {
  const ReplicaLink* link = context_.link(follower.node());
  return (link != nullptr ? link->state().routers_size() : 0) -
         static_cast<int>(context_.server.count_links(v1::PEER_KIND_ROUTER));
}

bool ReplicaLeader::is_cut_off_from_routers() const {
  // Wait before reacting, because a router that starts or fails does not connect to or disconnect
  // from all nodes at once. That would cause a needless handover.
  return context_.now() - had_most_routers_at_ >= context_.timeouts.stall();
}

std::string ReplicaLeader::choose_successor() const {
  if (!followers_ || !is_serving()) return {};
  const v1::ShardPlacement& placement = context_.placement(shard_);
  const std::vector<std::string> wanted = followers_->wanted_nodes();
  const bool urgent = wants_to_hand_over();
  const bool must_leave = context_.health.leaving() || context_.health.disk_full();
  // Keep leading while the preferred leader catches up. An interim leader would cause a second
  // pause, and restart the snapshot that the preferred leader is receiving.
  const bool awaits_home = std::ranges::any_of(followers_->all(), [&](const auto& follower) {
    return follower.node() == preferred_leader(placement) && follower.is_responsive() &&
           std::ranges::count(wanted, follower.node()) > 0;
  });
  const bool unwanted = !awaits_home && std::ranges::count(wanted, context_.self()) == 0;
  const FollowerProgress* best = nullptr;
  const auto rank = [&](const FollowerProgress& follower) {
    return std::pair(compare_routers(follower) < 0 || context_.pace.is_slow(follower.node()),
                     replica_rank(shard_, follower.node(), preferred_leader(placement)));
  };
  for (const FollowerProgress& follower : followers_->all()) {
    if (!followers_->is_required(follower)) continue;
    // A handover must commit the entire log, which needs every required follower. If one is
    // unavailable, the handover would only pause the shard until it times out.
    const ReplicaLink* link = context_.link(follower.node());
    if (link == nullptr || follower.state() != FollowerProgress::State::kReplicating ||
        !follower.is_responsive()) {
      return {};
    }
    if (follower.joining || !follower.is_healthy() || link->health().disk_full()) continue;
    if (!must_leave && context_.pace.is_slow_or_suspect(follower.node())) continue;
    const bool is_home =
        follower.node() == preferred_leader(placement) &&
        (placement.has_move() || context_.now() - follower.changed_at >= context_.timeouts.stall());
    const bool serves_more_clients = is_cut_off_from_routers() && compare_routers(follower) > 0;
    const bool is_preferred = (is_home || unwanted) && !rank(follower).first;
    const bool is_wanted = std::ranges::count(wanted, follower.node()) > 0;
    const bool suits = urgent || (is_wanted && (serves_more_clients || is_preferred));
    if (suits && (best == nullptr || rank(follower) < rank(*best))) best = &follower;
  }
  return best != nullptr ? best->node() : std::string();
}

void ReplicaLeader::start_handover() {
  const bool at_home = preferred_leader(context_.placement(shard_)) == context_.self();
  const bool urgent = wants_to_hand_over() || is_cut_off_from_routers();
  // A handover would restart a running rebuild, so only an urgent one may interrupt it.
  if (context_.now() < next_handover_ || (!urgent && (at_home || rebuilding_ != 0))) return;
  successor_ = choose_successor();
  if (successor_.empty()) return;
  handover_ = context_.host.pause(shard_);
  handover_deadline_ = context_.now() + context_.timeouts.lease() + followers_->commit_time() +
                       context_.records.extra_timeout();
}

void ReplicaLeader::continue_handover() {
  SEGUE_CHECK(!is_serving());
  FollowerProgress* successor = followers_->find(successor_);
  if (successor == nullptr || log_.applied() < log_.last().index ||
      successor->synced() < log_.last().index || !context_.records.can_swap(shard_)) {
    return;
  }
  stop_serving();
  handover_token_ = context_.records.swap(next_epoch(record_, successor_));
  successor->send_handover(handover_token_, handover_ ? &*handover_ : nullptr);
}

// ---- Snapshots

const FollowerProgress* ReplicaLeader::find_snapshot_target() const {
  if (!followers_ || !successor_.empty()) return nullptr;
  const auto found = std::ranges::find_if(followers_->all(), &FollowerProgress::needs_snapshot);
  return found != followers_->all().end() ? &*found : nullptr;
}

const FollowerProgress* ReplicaLeader::find_copy(std::uint64_t copy) const {
  if (!followers_) return nullptr;
  const auto found = std::ranges::find(followers_->all(), copy, &FollowerProgress::copy);
  return found != followers_->all().end() ? &*found : nullptr;
}

void ReplicaLeader::set_rebuilding(std::uint64_t copy, bool pauses_publishers) {
  rebuilding_ = copy;
  const FollowerProgress* target = find_copy(copy);
  pauses_publishers_ =
      pauses_publishers && target != nullptr && !context_.pace.is_slow(target->node());
}

// ---- Reports

std::string ReplicaLeader::problem() const {
  if (is_serving() || !successor_.empty()) return {};
  const std::uint32_t in_sync = count_in_sync(record_);
  std::string reason;
  if (in_sync < record_.min_in_sync() && !record_.growing()) {
    reason = fmt::format("too few replicas: {} in sync, but min_in_sync is {}", in_sync,
                         record_.min_in_sync());
  } else if (context_.disk_stalled) {
    reason = fmt::format("the disk of its leader {} is not responding", context_.self());
  } else if (followers_) {
    std::set<std::string> failed;
    for (const FollowerProgress& follower : followers_->all()) {
      if (!followers_->is_required(follower) || follower.is_working()) continue;
      failed.insert(fmt::format("replica {} is not {}", follower.node(),
                                follower.is_responsive() ? "syncing" : "responding"));
    }
    reason = fmt::to_string(fmt::join(failed, ", "));
    if (!reason.empty()) {
      reason = followers_->working_members() + 1 >= record_.min_in_sync()
                   ? reason + ", and cannot be removed from the in-sync set yet"
                   : fmt::format("too few replicas: {}, and min_in_sync is {}", reason,
                                 record_.min_in_sync());
      for (const FollowerProgress& follower : followers_->all()) {
        if (!is_in_sync(record_, follower.node()) && follower.is_responsive())
          reason += fmt::format("; waiting for {} to catch up", follower.node());
      }
    }
  }
  if (reason.empty() && context_.catalog.position().index.value < log_.state().catalog_index) {
    return fmt::format("its leader {} is waiting for a newer catalog", context_.self());
  }
  const std::string store = context_.records.problem();
  return reason.empty() || store.empty() ? reason : fmt::format("{}; {}", reason, store);
}

void ReplicaLeader::describe(v1::ReplicaReport& report) const {
  report.set_role(v1::ReplicaReport::ROLE_LEADER);
  report.set_serving(is_serving());
  if (!followers_) return;
  for (const FollowerProgress& follower : followers_->all()) {
    v1::ReplicaReport::Follower& described = *report.add_followers();
    described.set_node(follower.node());
    described.set_responsive(follower.is_responsive());
    described.set_rebuilding(follower.state() > FollowerProgress::State::kReplicating);
    // A follower that has not answered in this epoch lacks at least the epoch's entries.
    const std::uint64_t reached = follower.reached() > 0 ? follower.reached() : first_index_ - 1;
    described.set_lag_entries(log_.last().index - reached);
    described.set_lag_bytes(log_.bytes_after(reached));
  }
}

}  // namespace segue::node
