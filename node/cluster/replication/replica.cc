#include "node/cluster/replication/replica.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/check.h"
#include "common/catalog/replica_sets.h"
#include "common/monitoring/cluster_health.h"
#include "node/base/shard_layout.h"

namespace segue::node {

ReplicaLog* Replica::usable_log() const {
  const v1::ReplicaSet::Replica* listed =
      record() != nullptr ? find_replica(*record(), context_.self()) : nullptr;
  const auto copy = context_.node.copies.copy(shard_);
  if (listed == nullptr || !copy || copy->dropped || copy->id != listed->copy() || changing_copy_) {
    return nullptr;
  }
  ReplicaLog* log = context_.host.log(shard_);
  return log != nullptr && log->damage().empty() ? log : nullptr;
}

// ---- Roles

void Replica::become(Role next) {
  SEGUE_CHECK(next == Role::kClosed ||
              (role_ != Role::kClosed && (role_ == Role::kFollower) != (next == Role::kFollower)));
  // A leader receives no appends, which would have released its promise to its predecessor. If that
  // node is no longer a replica, the promise would keep this one from acknowledging its successor.
  if (leader_) follower_->release_promises(leader_->epoch(), context_.self());
  role_ = next;
  election_.reset();
  leader_.reset();
  if (next == Role::kNoCopy) follower_.reset();
}

void Replica::step() {
  follow_record();
  if (leader_) give_up_defective_copy();
  if (!leader_) return;
  leader_->step();
  if (leader_->must_resign()) end_leadership();
}

void Replica::follow_record() {
  const v1::ReplicaSet* current = record();
  if (current == nullptr || role_ == Role::kClosed) return;
  const bool changed = std::exchange(seen_version_, current->version()) != current->version();
  const bool first_record = seen_epoch_ == 0;
  const bool new_epoch = std::exchange(seen_epoch_, current->epoch()) != current->epoch();
  ReplicaLog* log = usable_log();
  if (leader_ && (new_epoch || log == nullptr)) end_leadership();
  if (changed || log == nullptr) end_election();
  if (changed && leader_) leader_->follow_record();
  if (new_epoch) {
    // The write that names a new leader can take effect after that node has failed. If its link is
    // down, shorten the failure timeout, so that the shard does not wait for a second full one.
    heard_at_ = context_.now();
    if (context_.link(current->leader()) != nullptr) {
      // A new leader sends nothing until it has synced its first entry, so allow for slow disks.
      heard_at_ += context_.pace.extra_timeout(current->leader());
    } else if (!first_record) {
      heard_at_ -= context_.timeouts.lease();
    }
    leader_restarted_ = current->leader() == context_.self();
    // etcd may name this node before the old leader's handover message arrives. Wait one heartbeat
    // for it before starting an election.
    if (leader_restarted_ && !first_record)
      heard_at_ = context_.now() + context_.timeouts.heartbeat();
  }
  if (log == nullptr && role_ != Role::kNoCopy) become(Role::kNoCopy);
  if (log != nullptr && role_ == Role::kNoCopy) {
    become(Role::kFollower);
    follower_.emplace(context_, *log);
  }
  if (follower_) follower_->check_complete(*current);

  if (log == nullptr || !has_won() || !follower_->may_support(*current)) return;
  const bool handed_over = current->token() == follower_->handover_token();
  if (!handed_over && log->is_active()) {
    ++context_.counted.failovers;
    context_.node.log.warn("shard_claimed", {{"shard", shard_}, {"epoch", current->epoch()}});
  }
  led_epoch_ = current->epoch();
  elected_ = !handed_over;
  end_election();
  become(Role::kLeader);
  follower_->set_complete();
  follower_->renew_nonce();
  leader_.emplace(context_, *log, *current,
                  handed_over ? follower_->take_handover() : context_.take_handover(shard_));
  context_.host.logs().changed.insert(shard_);
}

bool Replica::has_won() const {
  const v1::ReplicaSet& current = *record();
  // If the log already has entries of this epoch, the record is forged or outdated. Leading would
  // write different entries at the same positions, so wait for the next election.
  const ReplicaLog* log = context_.host.log(shard_);
  return follower_ && current.leader() == context_.self() && current.epoch() != led_epoch_ &&
         log != nullptr && log->last().epoch < current.epoch() &&
         (current.token() == claim_token_ || current.token() == follower_->handover_token());
}

void Replica::end_leadership(Role next) {
  const v1::ReplicaSet& current = *record();
  if (leader_->has_handed_over_with(current)) {
    ++context_.counted.handovers;
    context_.node.log.info("shard_handed_over", {{"shard", shard_}, {"node", current.leader()}});
    if (ReplicaLink* link = context_.link(current.leader()))
      *link->requests().add_records() = current;
  } else if (next != Role::kClosed) {
    context_.node.log.warn("leadership_ended", {{"shard", shard_}, {"epoch", leader_->epoch()}});
  }
  become(next);
  heard_at_ = context_.now();
}

void Replica::end_election() {
  if (role_ == Role::kCandidate) become(Role::kFollower);
}

void Replica::close() {
  if (leader_) return end_leadership(Role::kClosed);
  become(Role::kClosed);
}

void Replica::on_tick() {
  if (record() == nullptr) return create_record();
  if (forcing_) (void)force_leader();
  follow_record();
  const ReplicaLog* log = context_.host.log(shard_);
  if (log != nullptr && !log->damage().empty() && !std::exchange(counted_damage_, true)) {
    ++context_.counted.damaged_copies;
  }
  if (leader_) return leader_->on_tick();
  // A node whose data is older than the start of replication may still be serving the shard as a
  // single copy. Stop serving, because only the leader in the etcd record may serve.
  if (context_.node.serves(shard_)) {
    context_.host.pause(shard_);
  } else if (log != nullptr && !log->is_active()) {
    const ShardStatus status = *context_.node.host.status(shard_);
    if (status.applied == status.last_index) context_.host.follow(shard_);
  }
  keep_unreplaced_copy();
  drop_unneeded_files();
  run_election();
}

bool Replica::is_idle() const {
  // If the setting `shards` was too high, the data directory has shards that the cluster lacks.
  // They never get a record, so they count as idle.
  const std::uint32_t shards = context_.catalog.state().shard_count();
  if (record() == nullptr) return shards > 0 && shard_.value >= shards;
  if (changing_copy_ || forcing_) return false;
  if (leader_) return leader_->is_idle();
  if (find_replica(*record(), context_.self()) == nullptr) return true;
  return role_ == Role::kFollower && !leader_restarted_ &&
         context_.now() - heard_at_ < context_.timeouts.lease() / 2;
}

// ---- The copy

void Replica::give_up_defective_copy() {
  ReplicaLog& log = *context_.host.log(shard_);
  if (!log.defect()) return;
  const v1::ReplicaSet& current = *record();
  const std::uint32_t in_sync = count_in_sync(current);
  if (leader_ && in_sync == 1) return log.clear_defect();
  // Without etcd, no other leader can be elected, so keep serving the undamaged queues. The damaged
  // queue stalls, because its reads fail.
  if (leader_ && leader_->is_serving() && !context_.records.is_reachable()) return;
  const bool awaits_replacement = is_in_sync(current, context_.self()) &&
                                  in_sync <= current.min_in_sync() &&
                                  std::cmp_less(in_sync, current.replicas_size());
  if (!leader_ && awaits_replacement && !log.defect()->hidden) return;
  log.set_damaged(log.defect()->reason);
  follow_record();
}

void Replica::keep_unreplaced_copy() {
  ReplicaLog* log = context_.host.log(shard_);
  if (log != nullptr && log->defect() && is_in_sync(*record(), context_.self()) &&
      context_.now() - heard_at_ >= context_.timeouts.predecessor()) {
    log->clear_damage();
  }
}

void Replica::drop_unneeded_files() {
  if (is_changing_copy() || forcing_) return;
  stale_.on_tick();
  const bool listed = find_replica(*record(), context_.self()) != nullptr;
  // Delete a partial snapshot that no transfer will resume. Read etcd first, because after a
  // restart the record comes from the catalog and may predate the rebuild. Also delete it if the
  // disk is full, because the snapshot itself could keep the disk full and block its transfer.
  if (context_.records.has_read() && (!listed || follower_ || context_.health.disk_full())) {
    context_.node.copies.discard_staged(shard_);
  }
  // Keep an intact stale copy until it is replaced, so that an operator can still force it to lead.
  const ReplicaLog* log = context_.host.log(shard_);
  if ((!listed || log == nullptr || !log->damage().empty()) && stale_.is_replaceable()) drop_copy();
}

void Replica::discard_set_aside_copy() {
  if (!stale_.is_set_aside() || is_changing_copy() || forcing_) return;
  context_.node.log.warn("copy_discarded", {{"shard", shard_}});
  drop_copy();
}

void Replica::drop_copy() {
  changing_copy_ = true;
  counted_damage_ = false;
  context_.end_transfers(shard_);
  context_.node.drop_copy(shard_, record()->version(),
                          [this](const Status&) { changing_copy_ = false; });
}

void Replica::create_copy(std::uint64_t id, std::uint64_t version) {
  if (std::exchange(changing_copy_, true)) return;
  context_.node.copies.set_copy(shard_, id, version, [this](const Status& status) {
    changing_copy_ = false;
    if (status && !context_.node.host.status(shard_)) {
      SEGUE_CHECK(context_.node.host.open({shard_, {}, {}, {}}).is_ok());
    }
  });
}

std::uint64_t Replica::awaited_copy() const {
  const v1::ReplicaSet::Replica* listed =
      record() != nullptr ? find_replica(*record(), context_.self()) : nullptr;
  if (listed == nullptr || listed->in_sync() || changing_copy_ || forcing_) return 0;
  return follower_ && follower_->has_matched() ? 0 : listed->copy();
}

void Replica::create_record() {
  const v1::ShardPlacement& placement = context_.placement(shard_);
  if (placement.node() != context_.self() || placement.has_replica_set()) return;
  const bool is_new = placement.mode() == v1::ShardPlacement::MODE_REPLICATED;
  const auto copy = context_.node.copies.copy(shard_);
  // An unused shard has no files. Create them before replication starts, because missing files
  // would then mean that the copy was lost.
  if (!copy && (is_new || context_.node.serves(shard_))) return create_copy(placement.copy(), 0);
  if (!is_replicated(placement) || !copy || copy->dropped || copy->id != placement.copy() ||
      !context_.records.can_swap(shard_)) {
    return;
  }
  if (!context_.node.host.status(shard_)) return create_copy(copy->id, copy->version);
  // Shard 0's log will have only future catalog changes, so wait until the earlier ones are saved.
  if (shard_ == kCatalogShard && !context_.catalog.is_written()) return;
  v1::ReplicaSet first;
  first.set_shard(shard_.value);
  first.set_version(placement.version() + 1);
  first.set_history(context_.catalog.position().catalog_id);
  first.set_epoch(placement.epoch());
  first.set_growing(!is_new);
  claim_alone(std::move(first));
}

void Replica::claim_alone(v1::ReplicaSet first) {
  first = next_epoch(first, context_.self());
  first.set_factor(context_.config.factor);
  first.set_min_in_sync(context_.config.min_in_sync);
  first.clear_replicas();
  v1::ReplicaSet::Replica& only = *first.add_replicas();
  only.set_node(context_.self());
  only.set_copy(context_.node.copies.copy(shard_)->id);
  only.set_in_sync(true);
  claim_token_ = context_.records.swap(std::move(first));
}

Status Replica::force_leader() {
  const auto refuse = [this](std::string_view reason) {
    forcing_ = false;
    return Status(Code::kPreconditionFailed,
                  fmt::format("node {} cannot be forced to lead shard {}: {}", context_.self(),
                              shard_.value, reason));
  };
  if (record() == nullptr) return refuse("the shard has no record in etcd");
  if (const std::string store = context_.records.problem(); !store.empty()) return refuse(store);
  // The node would create a catalog with a new id, which would invalidate every record in etcd.
  if (shard_ == kCatalogShard && context_.catalog.position().is_empty()) {
    return refuse(
        fmt::format("it has no copy of the catalog. Choose a node that has data. Otherwise, {}",
                    kEmptyNodesProblem));
  }
  ReplicaLog* log = context_.host.log(shard_);
  forcing_ = true;
  if (changing_copy_ || !context_.records.can_swap(shard_)) return {};
  context_.end_transfers(shard_);
  if (log == nullptr) {
    create_copy(context_.node.random.next_u64() | 1, record()->version() + 1);
    return {};
  }
  forcing_ = false;
  log->clear_damage();
  context_.node.log.warn("leader_forced", {{"shard", shard_}, {"last_index", log->last().index}});
  v1::ReplicaSet forced = *record();
  forced.set_growing(true);
  claim_alone(std::move(forced));
  return {};
}

// ---- Following

std::optional<v1::AppendReply> Replica::on_append(const std::string& node, const v1::Append& append,
                                                  std::span<const SharedBytes> parts) {
  if (follower_ && append.handover_token() != 0) follower_->on_handover(append);
  follow_record();
  const v1::ReplicaSet* current = record();
  if (current == nullptr || current->epoch() != append.epoch() || current->leader() != node ||
      leader_) {
    return reply_to(append, v1::AppendReply::RESULT_RETRY);
  }
  heard_at_ = context_.now();
  leader_restarted_ = false;
  end_election();
  if (follower_) {
    std::optional<v1::AppendReply> answer = follower_->on_append(*current, append, parts);
    // Report a defective copy only after the leader has seen it match. Before that, the leader
    // would read RESULT_NO_COPY as "the new copy has not arrived yet", and never assign another.
    if (answer && answer->result() == v1::AppendReply::RESULT_MATCHED) give_up_defective_copy();
    return answer;
  }

  const auto copy = context_.node.copies.copy(shard_);
  if (append.create_copy() != 0 && append.create_copy() == awaited_copy() && !is_changing_copy()) {
    if (stale_.is_replaceable()) {
      drop_copy();
    } else if (!copy || copy->dropped) {
      context_.end_transfers(shard_);
      create_copy(append.create_copy(), current->version());
    }
  }
  v1::AppendReply reply = reply_to(append, v1::AppendReply::RESULT_NO_COPY);
  // The leader starts a snapshot when the reply has the current record version. Omit the version
  // until this node can accept a snapshot.
  if (!changing_copy_ && (!stale_.exists() || stale_.is_replaceable())) {
    reply.set_version(current->version());
  }
  return reply;
}

std::optional<v1::AppendReply> Replica::take_acknowledgement() {
  return follower_ && !leader_ ? follower_->take_acknowledgement() : std::nullopt;
}

// ---- Elections

bool Replica::suspects_leader(Duration extra) const {
  if (context_.health.leaving()) return false;
  // A node with a stalled or full disk waits longer, so that healthy nodes win the election if they
  // can. So does a slow leader that has resigned, or it would be reelected at once.
  const bool disk_unhealthy =
      context_.disk_stalled || context_.health.disk_full() ||
      (record()->leader() == context_.self() && context_.pace.is_slow_or_suspect(context_.self()));
  const Duration wait = disk_unhealthy      ? context_.timeouts.stall()
                        : leader_restarted_ ? Duration::zero()
                                            : context_.timeouts.failure;
  return context_.now() - heard_at_ >= wait + extra;
}

bool Replica::has_proof() const {
  const ReplicaLog* log = usable_log();
  if (!follower_ || log == nullptr || log->defect() || !is_in_sync(*record(), context_.self()))
    return false;
  const std::optional<LogPosition> end = shutdown_position(*record());
  return follower_->is_complete() || (end && log->last() >= *end);
}

v1::Vote Replica::on_poll(const std::string& node, const v1::Poll& poll) {
  follow_record();
  v1::Vote vote;
  vote.set_shard(shard_.value);
  vote.set_version(poll.version());
  if (poll.committed_epoch() != 0) {
    const LogPosition entry{poll.committed_epoch(), poll.committed_index()};
    vote.set_verdict(leader_ && record()->version() == poll.version()
                         ? judge_copy(*usable_log(), *record(), entry)
                         : v1::Vote::VERDICT_ASK_AGAIN);
    return vote;
  }
  if (record() == nullptr || record()->version() != poll.version() || leader_ || has_won())
    return vote;
  leader_restarted_ |= node == record()->leader();
  if (!follower_) {
    if (!changing_copy_) vote.set_result(v1::Vote::RESULT_NO_COPY);
    // A node without a replica gets no heartbeats for this shard. It suspects the leader only if
    // their link is down or the leader has restarted.
    const bool listed = find_replica(*record(), context_.self()) != nullptr;
    vote.set_suspects_leader(suspects_leader() && (listed || leader_restarted_ ||
                                                   context_.link(record()->leader()) == nullptr));
  } else if (suspects_leader()) {
    follower_->renew_nonce();
    follower_->await_claim();
    vote.set_result(v1::Vote::RESULT_GRANTED);
    vote.set_last_epoch(usable_log()->last().epoch);
    vote.set_last_index(usable_log()->last().index);
  }
  return vote;
}

void Replica::run_election() {
  const v1::ReplicaSet& current = *record();
  if (!follower_ || !is_in_sync(current, context_.self()) || !suspects_leader() || has_won()) {
    return end_election();
  }
  // In-sync replicas start their elections in rank order. The order differs by shard, which spreads
  // a failed node's shards over the remaining nodes.
  const auto rank = [&](const std::string& node) {
    return replica_rank(shard_, node, preferred_leader(context_.placement(shard_)));
  };
  const auto ahead = std::ranges::count_if(current.replicas(), [&](const auto& replica) {
    return replica.in_sync() && replica.node() != current.leader() &&
           rank(replica.node()) < rank(context_.self());
  });
  if (!suspects_leader(context_.timeouts.tick() * 2 * ahead)) return;
  if (role_ != Role::kCandidate) {
    become(Role::kCandidate);
    election_.emplace(context_, current);
  }
  election_->poll();
  claim_if_elected();
}

void Replica::on_vote(const std::string& node, const v1::Vote& vote) {
  follow_record();
  if (vote.verdict() != v1::Vote::VERDICT_NONE) return stale_.on_verdict(node, vote);
  if (!election_) return;
  election_->on_vote(node, vote);
  claim_if_elected();
}

void Replica::claim_if_elected() {
  if (!context_.records.can_swap(shard_)) return;
  const LogPosition last = usable_log()->last();
  std::optional<v1::ReplicaSet> claim = election_->decide(last, follower_->is_complete());
  if (!claim && has_proof() && election_->supports_takeover(last))
    claim = next_epoch(*record(), context_.self());
  if (!claim) return;
  claim_token_ = context_.records.swap(std::move(*claim));
  follower_->await_claim();
}

// ---- Shutdown

Step Replica::record_shutdown() {
  if (record() == nullptr || shutdown_position(*record())) return Step::kDone;
  const v1::ReplicaSet& current = *record();
  if (!context_.records.can_swap(shard_) || has_won()) return Step::kRetryLater;
  if (leader_) {
    const std::optional<LogPosition> end = leader_->committed_bound();
    if (!end) return Step::kRetryLater;
    // Step down first. This node never leads the same epoch twice, so nothing more can commit until
    // a new record starts another epoch.
    become(Role::kFollower);
    v1::ReplicaSet last = current;
    last.mutable_shutdown()->set_epoch(current.epoch());
    last.mutable_shutdown()->set_last_epoch(end->epoch);
    last.mutable_shutdown()->set_last_index(end->index);
    context_.records.swap(std::move(last));
    return Step::kRetryLater;
  }
  // This follower knows that it has every committed entry, but a restart loses that knowledge. If
  // the leader is gone and the remaining replicas lack a quorum, become the leader first. Only a
  // leader can record the end of the log, because only it knows that nothing more will commit.
  if (!has_proof() || count_in_sync(current) > current.min_in_sync()) return Step::kDone;
  if (context_.now() - heard_at_ < context_.timeouts.lease())
    return context_.link(current.leader()) == nullptr ? Step::kRetryLater : Step::kDone;
  claim_token_ = context_.records.swap(next_epoch(current, context_.self()));
  return Step::kRetryLater;
}

bool Replica::delays_shutdown() const {
  const v1::ReplicaSet* current = record();
  if (current == nullptr || !is_in_sync(*current, context_.self())) return false;
  if (leader_) return leader_->can_hand_over();
  const auto staying = std::ranges::count_if(current->replicas(), [&](const auto& replica) {
    const ReplicaLink* link = context_.link(replica.node());
    return replica.in_sync() && link != nullptr && !link->health().leaving();
  });
  // A new leader needs this node's acknowledgement to commit its first entry. Wait for that commit,
  // even if the in-sync set is too small for this node to leave it.
  const ReplicaLog* log = usable_log();
  const bool awaited = log != nullptr && log->state().record.epoch() < current->epoch();
  return context_.link(current->leader()) != nullptr &&
         (awaited || staying >= current->min_in_sync());
}

// ---- Reports

bool Replica::is_out_of_sync() const {
  const v1::ReplicaSet::Replica* listed =
      record() != nullptr ? find_replica(*record(), context_.self()) : nullptr;
  return listed != nullptr && (!listed->in_sync() || usable_log() == nullptr);
}

std::string Replica::problem() const {
  if (leader_) return leader_->problem();
  if (election_) return election_->problem(has_proof());
  const v1::ReplicaSet::Replica* listed = find_replica(*record(), context_.self());
  if (listed == nullptr || (follower_ && listed->in_sync()) ||
      !suspects_leader(context_.timeouts.stall())) {
    return {};
  }
  std::string members;
  for (const v1::ReplicaSet::Replica& replica : record()->replicas()) {
    if (replica.in_sync()) members += (members.empty() ? "" : ", ") + replica.node();
  }
  return fmt::format(
      "too few replicas to choose a leader: none of the in-sync replicas ({}) can lead, and the "
      "copy on {} is {}. {}",
      members, context_.self(), follower_ || stale_.exists() ? "out of date" : "lost or damaged",
      context_.remedy("Start them if they are down. If all their copies are lost, see `segue shard "
                      "force-leader --help`"));
}

std::optional<v1::ShardNotice> Replica::notice() const {
  if (record() == nullptr) return std::nullopt;
  v1::ShardNotice announced;
  announced.set_shard(shard_.value);
  announced.set_epoch(leader_ ? leader_->epoch() : record()->epoch());
  announced.set_leads(leader_.has_value());
  announced.set_elected(leader_ && elected_);
  announced.set_problem(problem());
  if (!leader_ && announced.problem().empty()) return std::nullopt;
  return announced;
}

std::optional<v1::ReplicaReport> Replica::report() const {
  if (record() == nullptr || find_replica(*record(), context_.self()) == nullptr)
    return std::nullopt;
  v1::ReplicaReport described;
  described.set_shard(shard_.value);
  described.set_node(context_.self());
  *described.mutable_replica_set() = *record();
  described.set_problem(problem());
  const ReplicaLog* log = context_.host.log(shard_);
  described.set_stale(log != nullptr && stale_.exists());
  described.set_set_aside(stale_.is_set_aside());
  if (usable_log() != nullptr) described.set_role(v1::ReplicaReport::ROLE_FOLLOWER);
  if (log != nullptr && (usable_log() != nullptr || described.stale())) {
    described.set_last_epoch(log->last().epoch);
    described.set_last_index(log->last().index);
    described.set_committed(log->applied());
    described.set_last_message_ms(log->last_message_ms());
  }
  if (leader_) leader_->describe(described);
  return described;
}

}  // namespace segue::node
