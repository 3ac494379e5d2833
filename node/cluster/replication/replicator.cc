#include "node/cluster/replication/replicator.h"

#include <fmt/format.h>
#include <google/protobuf/arena.h>

#include <algorithm>
#include <chrono>
#include <utility>

#include "common/catalog/replica_sets.h"
#include "common/proto_helpers/arena_message.h"
#include "common/text/number_format.h"
#include "node/cluster/replication/catalog_mirror.h"

namespace segue::node {
namespace {

// A follower reports its received bytes at least once per this many bytes. This keeps the leader's
// send window open while the follower has nothing to acknowledge.
constexpr std::uint64_t kUnreportedBytes = 512 << 10;

constexpr Duration kMaxRepairBackoff = std::chrono::minutes(5);

constexpr const char* kNoSourceProblem =
    "this node has no data, and no other node is serving the shards that etcd lists; check that "
    "the volumes are mounted, and run `segue status`";

ShardId shard_number(std::uint32_t number) {
  return ShardId(static_cast<std::uint16_t>(number));
}

}  // namespace

Replicator::Replicator(ReplicationParts parts)
    : records_(parts.records), context_{std::move(parts)} {
  context_.node.describe_replicated_move = [this](v1::ShardReport& report) {
    if (const Replica* replica = find(report.shard()))
      progress_.describe_move(replica->leader(), report);
  };
}

void Replicator::configure(const ClusterConfig& config, std::unique_ptr<RecordStore> store) {
  context_.config = config.replication;
  for (const NodeConfig& node : config.nodes) context_.zones[node.id] = node.zone;
  context_.move_bytes_per_second = config.moves.bytes_per_second;
  if (store == nullptr) return;
  records_.set_store(std::move(store));
  if (is_active()) return;
  context_.timeouts.failure = config.replication.failure_timeout;
  // Keep WAL syncs off the event loop, which must send heartbeats even while the disk is slow.
  context_.wal.stop_writing_inline();
  next_tick_ = {};
  awaits_etcd_ = true;
  read_other_sources();
  add_replicas();
  context_.catch_up.hold_wal(shard_count(), context_.config.held_wal_bytes, false);
}

void Replicator::add_replicas() {
  while (shard_count() < context_.node.copies.shard_count()) {
    const ShardId shard = shard_number(shard_count());
    on_activity();
    leader_peers_.emplace_back();
    replicas_.emplace_back(context_, shard);
    // Recovery does not open a copy that has no data yet. Open it here, or it would count as lost.
    const auto copy = context_.node.copies.copy(shard);
    if (copy && !copy->dropped && !context_.node.host.status(shard) &&
        !context_.node.dropping.contains(shard)) {
      SEGUE_CHECK(context_.node.host.open({shard, {}, {}, {}}).is_ok());
    }
    if (const ReplicaLog* log = context_.host.log(shard)) records_.learn(log->newest_record());
  }
}

void Replicator::distrust_copies(const std::string& reason) {
  for (std::uint32_t shard = 0; shard < replicas_.size(); ++shard) {
    if (ReplicaLog* log = context_.host.log(shard_number(shard))) log->note_defect({reason});
  }
}

Replica* Replicator::find(std::uint32_t shard) {
  return shard < replicas_.size() ? &replicas_[shard] : nullptr;
}

// ---- Event loop

bool Replicator::poll() {
  const TimePoint now = context_.now();
  polled_at_ = now;
  bool more = false;
  for (const auto& [id, link] : context_.links) more |= link->poll(now);
  if (now >= next_tick_) tick();
  step();
  return more;
}

void Replicator::tick() {
  update_links();
  update_full_disks();
  read_other_sources();
  pace_meter_.on_tick(shard_count());
  const Duration stalled_after =
      context_.timeouts.lease() + context_.pace.extra_timeout(context_.self());
  context_.disk_stalled = false;
  for (std::uint32_t shard = 0; shard < shard_count(); ++shard) {
    const ReplicaLog* log = context_.host.log(shard_number(shard));
    context_.disk_stalled |=
        log != nullptr && log->sync_stalled_for(context_.now()) >= stalled_after;
  }
  for (std::uint32_t shard = 0; shard < shard_count(); ++shard) {
    replicas_[shard].on_tick();
    if (replicas_[shard].leader() != nullptr) changed_.insert(shard_number(shard));
  }
  shutdown_.on_tick(replicas_);
  context_.catch_up.hold_wal(shard_count(), context_.config.held_wal_bytes, rebuild_.has_value());
  progress_.on_tick(replicas_);
  outdated_.on_tick(replicas_);
  if (std::exchange(was_ready_, is_ready()) != was_ready_) state_changed_ = true;
  const std::uint32_t shards = context_.catalog.state().shard_count();
  if (std::exchange(known_shards_, shards) != shards) state_changed_ = true;
  update_catalog(context_, was_ready_);
  if (!std::exchange(lacked_source_, lacks_source()) && lacked_source_)
    context_.node.log.warn("no_data_to_copy", {{"reason", kNoSourceProblem}});
  choose_next_tick();
}

bool Replicator::lacks_source() const {
  return context_.catalog.position().is_empty() &&
         std::ranges::any_of(replicas_, [](const Replica& replica) {
           const std::optional<v1::ShardNotice> notice = replica.notice();
           return notice && !notice->leads();
         });
}

void Replicator::choose_next_tick() {
  const TimePoint now = context_.now();
  if (std::exchange(active_, false)) active_at_ = now;
  idle_ = now - active_at_ >= context_.timeouts.lease() && !shutdown_.has_started() &&
          records_.is_reachable() && records_.frozen_shards() == 0 &&
          !context_.pace.needs_probes() && std::ranges::all_of(replicas_, &Replica::is_idle);
  records_.set_idle(idle_);
  next_tick_ = now + (idle_ ? context_.timeouts.idle_tick_min() : context_.timeouts.tick());
}

void Replicator::on_activity() {
  active_ = true;
  if (std::exchange(idle_, false)) next_tick_ = {};
}

void Replicator::update_links() {
  EndpointMap nodes = context_.catalog.seeds();
  nodes.erase(context_.self());
  std::erase_if(context_.links, [&](const auto& link) {
    const auto wanted = nodes.find(link.first);
    return wanted == nodes.end() || wanted->second != link.second->endpoint();
  });
  for (const auto& [id, endpoint] : nodes) {
    if (context_.links.contains(id)) continue;
    NodeLink::Options options = context_.node.options.link;
    options.node_id = id;
    options.endpoint = endpoint;
    options.hello.set_kind(v1::PEER_KIND_REPLICATION);
    options.reconnect_max = std::min(options.reconnect_max, context_.timeouts.heartbeat());
    options.reconnect_min = std::min(options.reconnect_min, options.reconnect_max);
    context_.links[id] = std::make_unique<ReplicaLink>(
        std::move(options), context_.node.connect, std::bind_front(&Replicator::on_replies, this),
        context_.node.clock, context_.node.random, context_.node.log);
  }
}

void Replicator::read_other_sources() {
  records_.set_catalog_id(context_.catalog.position().catalog_id);
  for (const v1::ShardPlacement& placement : context_.catalog.state().placements()) {
    records_.learn(placement.replica_set());
  }
  for (const auto& [id, link] : context_.links) {
    for (const v1::ShardNotice& notice : link->state().shards()) {
      const v1::ReplicaSet* record = records_.find(shard_number(notice.shard()));
      if (record == nullptr || notice.epoch() > record->epoch()) records_.refresh();
    }
  }
}

bool Replicator::is_ready() const {
  if (context_.catalog.has_diverged()) return false;
  if (records_.frozen_shards() > 0 || !(was_ready_ || records_.is_reachable())) return false;
  const auto& placements = context_.catalog.state().placements();
  return std::ranges::all_of(placements, [this](const v1::ShardPlacement& placement) {
    return placement.mode() != v1::ShardPlacement::MODE_SINGLE ||
           placement.node() != context_.self() ||
           context_.node.copies.copy(placed_shard(placement)).has_value();
  });
}

void Replicator::update_health() {
  const AdmissionControl& admission = context_.host.admission();
  v1::ReplicaHealth& health = context_.health;
  health_changed_ |= health.blocked() == admission.admits_transfers() ||
                     health.disk_full() != admission.out_of_space();
  health.set_blocked(!admission.admits_transfers());
  health.set_blocked_by(admission.alarm());
  health.set_disk_full(admission.out_of_space());
  health.set_leaving(shutdown_.has_started() || context_.catalog.has_diverged());
  if (!health.disk_full()) had_space_at_ = context_.now();
  context_.host.logs().may_hand_over = context_.now() - had_space_at_ < context_.timeouts.stall();
}

void Replicator::update_full_disks() {
  const auto update = [this](const std::string& id, bool is_full, bool is_scarce) {
    using enum FullDisks::Space;
    const FullDisks::Space space = is_scarce ? kScarce : kAmple;
    context_.full_disks.update(id, is_full ? kFull : space, context_.now());
  };
  update(context_.self(), context_.health.disk_full(),
         context_.node.available_bytes() < context_.node.options.free_disk_limit);
  for (const auto& [id, link] : context_.links) {
    // A link forgets the health when it reconnects, and learns it again only from a reply.
    const v1::NodeState& state = link->state();
    update(id, link->health().disk_full() || state.refuses_publishes(),
           state.disk_free_bytes() < 2 * state.capacity().free_disk_limit_bytes());
  }
}

bool Replicator::step() {
  if (!is_active()) return false;
  add_replicas();
  update_health();
  records_.step();
  changed_.merge(records_.take_changed());
  // Serving and committing can add entries, so repeat until no log has changed.
  std::set<ShardId>& logs = context_.host.logs().changed;
  const CatalogIndex catalog_index = context_.catalog.position().index;
  if (std::exchange(seen_catalog_index_, catalog_index) != catalog_index || !logs.empty() ||
      std::exchange(seen_record_changes_, records_.changes()) != records_.changes() ||
      health_changed_) {
    on_activity();
  }
  const bool stepped = !changed_.empty() || !logs.empty();
  while (!changed_.empty() || !logs.empty()) {
    changed_.merge(std::exchange(logs, {}));
    for (const ShardId shard : std::exchange(changed_, {})) step_replica(shard);
  }
  choose_catalog_source();
  step_rebuild();
  send_entries();
  context_.catch_up.step();
  for (const auto& [id, link] : context_.links) link->flush();
  send_replies();
  records_.step();
  context_.pace.on_iteration(context_.now() - polled_at_);
  return stepped;
}

void Replicator::choose_catalog_source() {
  const v1::ReplicaSet* record = records_.find(kCatalogShard);
  if (record == nullptr) return;
  // Client requests wait until this node's catalog is current. If the link to the catalog leader is
  // down, follow the catalog through any connected node, so that one broken link blocks nothing.
  const auto direct = context_.links.find(record->leader());
  auto source = direct;
  if (direct != context_.links.end() &&
      direct->second->down_for() >= context_.timeouts.heartbeat()) {
    source =
        std::ranges::find_if(context_.links, [](const auto& link) { return link.second->is_up(); });
  }
  context_.catalog.set_catalog_shard_leader(
      record->leader(), source != context_.links.end() ? source->first : record->leader());
}

void Replicator::step_replica(ShardId shard) {
  // The record of a new shard can arrive before the catalog entry that adds the shard.
  if (shard.value >= shard_count()) return;
  Replica& replica = replicas_[shard.value];
  const bool led = replica.leader() != nullptr;
  replica.step();
  const ReplicaLeader* leader = replica.leader();
  state_changed_ |= leader != nullptr && (!led || !leader->is_serving());
  if (leader != nullptr && leader->has_unsent() && std::ranges::count(unsent_, shard) == 0) {
    unsent_.push_back(shard);
  }
  const auto caller = callers_.find(leader_peers_[shard.value]);
  if (caller == callers_.end()) return;
  if (std::optional<v1::AppendReply> reply = replica.take_acknowledgement()) {
    *caller->second.replies.add_appends() = std::move(*reply);
    caller->second.has_replies = true;
  }
}

void Replicator::send_entries() {
  for (std::size_t waiting = 0; waiting < unsent_.size();) {
    const ShardId shard = unsent_.front();
    unsent_.pop_front();
    ReplicaLeader* leader = replicas_[shard.value].leader();
    if (leader == nullptr) continue;
    const bool sent = leader->send();
    if (!leader->has_unsent()) continue;
    unsent_.push_back(shard);
    waiting = sent ? 0 : waiting + 1;
  }
}

void Replicator::send_replies() {
  for (auto& [peer, caller] : callers_) {
    const std::uint64_t received = caller.replies.received_bytes();
    if (!caller.has_replies && !health_changed_ &&
        received < caller.reported_bytes + kUnreportedBytes) {
      continue;
    }
    *caller.replies.mutable_health() = context_.health;
    caller.replies.set_saved_catalog_index(context_.catalog.saved_index().value);
    v1::NodeFrame frame;
    (void)caller.replies.SerializeToString(frame.mutable_replication());
    context_.server.send_now(peer, frame);
    caller.replies.Clear();
    caller.replies.set_received_bytes(caller.reported_bytes = received);
    caller.has_replies = false;
  }
  health_changed_ = false;
}

TimePoint Replicator::next_timer() const {
  // An idle node sleeps until the latest possible tick. If another event wakes it earlier, it can
  // tick then and save a wakeup.
  TimePoint next = next_tick_;
  if (idle_) next += context_.timeouts.idle_tick_max() - context_.timeouts.idle_tick_min();
  if (rebuild_) next = std::min(next, rebuild_->next_timer());
  for (const auto& [id, link] : context_.links) next = std::min(next, link->next_timer());
  return next;
}

// ---- Snapshots

std::optional<storage::ShardCopy> Replicator::arriving_copy(ShardId shard) const {
  if (shard.value >= shard_count() || records_.find(shard) == nullptr) return std::nullopt;
  const std::uint64_t copy = replicas_[shard.value].awaited_copy();
  if (copy == 0) return std::nullopt;
  return storage::ShardCopy{copy, records_.find(shard)->version()};
}

void Replicator::abandon_rebuild(ShardId shard) {
  if (rebuild_ && rebuild_->shard() == shard) end_rebuild();
}

void Replicator::step_rebuild() {
  if (rebuild_) continue_rebuild();
  const TimePoint now = context_.now();
  if (idle_ || now < next_rebuild_ || shutdown_.has_started()) return;
  const bool repairs_first = now >= repairs_first_at_;
  if (rebuild_ && (rebuild_->is_repair() || !repairs_first)) return;
  next_rebuild_ = now + context_.timeouts.tick();
  std::optional<ShardId> shard =
      find_rebuild([this](ShardId one) { return !replicas_[one.value].leader()->is_serving(); });
  if (!shard && repairs_first)
    shard = find_rebuild([this](ShardId one) { return needs_repair(one); });
  if (!shard && !rebuild_) shard = find_rebuild([](ShardId) { return true; });
  if (!shard) return;
  // Interrupt a move, because its rate limit could delay the repair for hours. It later continues
  // from the files that have arrived.
  if (rebuild_) end_rebuild(Status(Code::kResourceLocked, std::string(kRepairGoesFirst)));
  rebuild_.emplace(context_, *shard, *replicas_[shard->value].leader()->find_snapshot_target());
}

void Replicator::continue_rebuild() {
  ReplicaLeader* leader = replicas_[rebuild_->shard().value].leader();
  const Result<Step> step = leader != nullptr ? rebuild_->step(*leader) : Step::kDone;
  if (step && *step == Step::kRetryLater) return;
  if (step) ++context_.counted.rebuilds;
  const Duration delay = step ? Duration::zero() : context_.timeouts.heartbeat();
  next_rebuild_ = context_.now() + delay;
  if (rebuild_->is_repair()) {
    repair_backoff_ = step ? delay : std::min(2 * repair_backoff_ + delay, kMaxRepairBackoff);
    repairs_first_at_ = context_.now() + repair_backoff_;
  }
  end_rebuild(step.status());
}

std::optional<ShardId> Replicator::find_rebuild(const std::function<bool(ShardId)>& suits) {
  std::vector<ShardId> found;
  for (std::uint32_t number = 0; number < shard_count(); ++number) {
    const ShardId shard = shard_number(number);
    const ReplicaLeader* leader = replicas_[number].leader();
    if (leader == nullptr || leader->find_snapshot_target() == nullptr || !suits(shard) ||
        (rebuild_ && rebuild_->shard() == shard)) {
      continue;
    }
    // A snapshot starts with a checkpoint. Without space for it, the transfer would only keep the
    // target from receiving the snapshots of other leaders.
    if (!context_.health.disk_full() ||
        context_.node.disk.stats().free_bytes > context_.node.host.unstored_bytes(shard)) {
      found.push_back(shard);
    }
  }
  // Choose at random, so that one transfer that keeps failing cannot starve the others.
  if (found.empty()) return std::nullopt;
  return found[context_.node.random.below(found.size())];
}

void Replicator::end_rebuild(const Status& outcome) {
  if (!outcome) {
    context_.node.log.warn(
        "rebuild_interrupted",
        {{"shard", rebuild_->shard()}, {"node", rebuild_->node()}, {"reason", outcome}});
  }
  if (ReplicaLeader* leader = replicas_[rebuild_->shard().value].leader()) {
    leader->set_rebuilding(0, false);
  }
  progress_.on_rebuild_ended(outcome);
  rebuild_.reset();
}

// ---- Shutdown

void Replicator::leave() {
  shutdown_.start();
  health_changed_ = true;
}

void Replicator::close() {
  if (rebuild_) end_rebuild();
  for (Replica& replica : replicas_) replica.close();
  context_.catch_up.step();  // cancels the WAL reads, because all feeds are closed
  context_.links.clear();
}

// ---- Peers

void Replicator::on_peer_up(PeerId peer, const PeerIdentity& identity) {
  if (identity.kind == v1::PEER_KIND_REPLICATION) callers_[peer].node = identity.id;
}

Status Replicator::on_requests(PeerId peer, const std::string& serialized,
                               const SharedBytes& bytes) {
  const auto found = callers_.find(peer);
  google::protobuf::Arena arena;
  auto& requests = *create_in_arena<v1::ReplicationRequests>(arena);
  if (!is_active()) return Status(Code::kFrameError, "this node is not configured for replication");
  if (found == callers_.end() || !requests.ParseFromString(serialized)) {
    return Status(Code::kFrameError, "invalid replication requests");
  }
  Caller& caller = found->second;
  caller.replies.set_received_bytes(caller.replies.received_bytes() + bytes.size());
  const auto add_record = [&](ShardId shard) {
    if (const v1::ReplicaSet* record = records_.find(shard))
      *caller.replies.add_records() = *record;
  };
  for (const v1::ReplicaSet& record : requests.records()) records_.learn(record);

  std::size_t offset = 0;
  std::vector<SharedBytes> parts;
  for (const v1::Append& append : requests.appends()) {
    parts.clear();
    for (const v1::Append::Entry& entry : append.entries()) {
      for (const std::size_t size : {entry.command_bytes(), entry.body_bytes()}) {
        if (size > bytes.size() - offset) {
          return Status(Code::kFrameError, "log entries declare more bytes than their frame has");
        }
        parts.push_back(bytes.slice(offset, size));
        offset += size;
      }
    }
    Replica* replica = find(append.shard());
    if (replica == nullptr) continue;
    const ShardId shard = shard_number(append.shard());
    changed_.insert(shard);
    std::optional<v1::AppendReply> reply = replica->on_append(caller.node, append, parts);
    if (reply && reply->version() == 0) {
      add_record(shard);
    } else {
      leader_peers_[shard.value] = peer;
    }
    if (append.has_size()) outdated_.on_size(shard, append.size());
    if (!reply) continue;
    reply->set_wants_snapshot(outdated_.wants_snapshot(shard));
    *caller.replies.add_appends() = std::move(*reply);
  }
  for (const v1::Poll& poll : requests.polls()) {
    Replica* replica = find(poll.shard());
    if (replica == nullptr) continue;
    *caller.replies.add_votes() = replica->on_poll(caller.node, poll);
    add_record(shard_number(poll.shard()));
  }
  if (requests.ping()) pace_meter_.answer_ping(caller.node, caller.replies);
  caller.has_replies =
      caller.replies.appends_size() + caller.replies.votes_size() > 0 || caller.replies.has_pace();
  return {};
}

void Replicator::on_replies(const std::string& node, const v1::ReplicationReplies& replies) {
  for (const v1::ReplicaSet& record : replies.records()) records_.learn(record);
  for (const ShardId shard : records_.take_changed()) step_replica(shard);
  for (const v1::AppendReply& reply : replies.appends()) {
    Replica* replica = find(reply.shard());
    if (replica == nullptr || replica->leader() == nullptr) continue;
    replica->leader()->on_reply(node, reply);
    changed_.insert(shard_number(reply.shard()));
  }
  for (const v1::Vote& vote : replies.votes()) {
    if (Replica* replica = find(vote.shard())) replica->on_vote(node, vote);
  }
  // A frame without append replies or votes reports the peer's health. Step every shard that this
  // node leads, because it may be throttling publishers or deferring entries for that peer.
  if (!replies.appends().empty() || !replies.votes().empty()) return;
  if (!replies.has_pace()) on_activity();
  for (std::uint32_t shard = 0; shard < shard_count(); ++shard) {
    if (replicas_[shard].leader() != nullptr) changed_.insert(shard_number(shard));
  }
}

Status Replicator::override_placement(const v1::OverridePlacement& request) {
  if (!is_active()) return Status(Code::kPreconditionFailed, "the cluster is not replicated");
  if (!records_.is_reachable()) return Status(Code::kPreconditionFailed, records_.problem());
  if (!request.restore().empty()) records_.allow_claims();
  for (const v1::ReplicaSet& record : request.restore()) records_.restore(record);
  on_activity();
  for (const std::uint32_t shard : request.discard()) {
    if (Replica* discarding = find(shard)) discarding->discard_set_aside_copy();
  }
  if (!request.has_force_leader()) return {};
  Replica* replica = find(request.force_leader());
  if (replica != nullptr) return replica->force_leader();
  return Status(Code::kNotFound, fmt::format("there is no shard {}", request.force_leader()));
}

// ---- Reports

void Replicator::describe(v1::NodeState& state) const {
  const auto zone = context_.zones.find(context_.self());
  if (zone != context_.zones.end()) state.set_zone(zone->second);
  state.set_replicates(was_ready_);
  state.set_known_shards(known_shards_);
  state.set_slow_reason(context_.pace.reason());
  const StoreHealth etcd = records_.store_health();
  state.set_certificate_issued_ms(etcd.certificate.issued_ms);
  state.set_certificate_expires_ms(etcd.certificate.expires_ms);
  state.mutable_unhealthy_etcd_members()->Assign(etcd.unhealthy_members.begin(),
                                                 etcd.unhealthy_members.end());
  state.set_etcd_problem(records_.problem());
  if (state.etcd_problem().empty()) state.set_etcd_problem(conversion_problem(context_));
  state.set_catalog_diverged(context_.catalog.has_diverged());
  for (std::uint32_t shard = 0; shard < replicas_.size(); ++shard) {
    if (replicas_[shard].stale_copy().is_set_aside()) state.add_set_aside_shards(shard);
  }
  for (const Replica& replica : replicas_) {
    if (std::optional<v1::ShardNotice> notice = replica.notice()) {
      *state.add_shards() = std::move(*notice);
    }
  }
}

std::vector<v1::ReplicaReport> Replicator::reports() const {
  std::vector<v1::ReplicaReport> described;
  for (const Replica& replica : replicas_) {
    if (std::optional<v1::ReplicaReport> report = replica.report()) {
      progress_.describe(*report);
      described.push_back(std::move(*report));
    }
  }
  return described;
}

std::set<std::string> Replicator::slowest_replicas(ShardId shard) const {
  const ReplicaLeader* leader =
      shard.value < shard_count() ? replicas_[shard.value].leader() : nullptr;
  return leader != nullptr ? leader->slowest_replicas() : std::set<std::string>();
}

std::optional<ReplicationStatistics> Replicator::statistics() const {
  if (!is_active()) return std::nullopt;
  ReplicationStatistics current = context_.counted;
  current.retained_bytes = context_.host.logs().retained_bytes;
  current.out_of_sync = count_out_of_sync();
  current.set_aside_copies = count_set_aside();
  current.etcd_reachable = records_.is_reachable();
  current.frozen_shards = records_.frozen_shards();
  current.slow = context_.pace.cause();
  for (const PeerPace& peer : context_.pace.peers())
    current.round_trips[peer.node] = peer.round_trip;
  return current;
}

std::string Replicator::readiness_problem() {
  // A rolling update waits for readiness, so report a problem until the next node can stop safely.
  // Without etcd, that node could neither hand over its shards nor lead them after its restart.
  if (records_.has_tried()) awaits_etcd_ = false;
  const std::string store = records_.problem();
  if (awaits_etcd_ || !store.empty()) return "waiting for etcd: " + store;
  if (lacked_source_) return kNoSourceProblem;
  if (context_.catalog.has_diverged() || count_set_aside() > 0)
    return "this node has set aside data that the cluster has lost; run `segue status`";
  const std::uint64_t behind = count_out_of_sync();
  return behind == 0 ? "" : "catching up: " + counted(behind, "replica") + " not in sync";
}

std::uint64_t Replicator::count_out_of_sync() const {
  return std::ranges::count_if(replicas_, &Replica::is_out_of_sync);
}

std::uint64_t Replicator::count_set_aside() const {
  return std::ranges::count_if(
      replicas_, [](const Replica& replica) { return replica.stale_copy().is_set_aside(); });
}

}  // namespace segue::node
