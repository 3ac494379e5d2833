#include "node/catalog/node_catalog.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "common/catalog/replica_sets.h"
#include "node/base/status_error.h"
#include "node/catalog/carried_log.h"
#include "node/host/replica_host.h"
#include "node/host/shard_host.h"
#include "node/log/local_log.h"

namespace segue::node {
namespace {

// A restarted node gets its shards back within this time, unless it has to be rebuilt.
constexpr Duration kDefinitionsWindow = std::chrono::seconds(30);
// A restarted node learns within this time whether the end of its log has committed, unless the
// shard has no leader or no longer has a replica here.
constexpr Duration kCarrierWait = std::chrono::seconds(5);

/// Returns how far `log` continues a catalog at `index`. Includes the uncommitted entries.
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

}  // namespace

NodeCatalog::NodeCatalog(Options options, Parts parts)
    : options_(std::move(options)), parts_(std::move(parts)) {}

Status NodeCatalog::load(std::unique_ptr<storage::CatalogDb> db, const PackedEntries& replayed,
                         LogIndex log_end) {
  Result<PackedEntries> stored = db->load();
  if (!stored.is_ok()) return stored.status();
  saved_index_ = stored->last_index();
  state_.reset(std::exchange(*stored, {}), saved_index_);

  file_.emplace(std::move(db), state_, parts_.disk, parts_.log, [this](CatalogIndex durable) {
    role_outdated_ = true;
    saved_index_ = durable;
    // A release counts as part of this node's log, so a follower releases only entries that it
    // logged as a leader. Check and repair would otherwise mistake it for the leader.
    const LogIndex stored_to(durable.value);
    parts_.disk.release_log(
        kCatalogLogId, leads() && carried_epoch_ == 0 ? stored_to : std::min(stored_to, log_end_));
  });
  feed_.emplace(CatalogFeed::Options(), state_, parts_.output);
  replica_.emplace(state_, *file_, *feed_);
  SEGUE_RETURN_IF_ERROR(replay_catalog(
      state_, replayed, [this](const v1::CatalogEntry& entry) { return replica_->apply(entry); }));
  SEGUE_RETURN_IF_ERROR(check_catalog_matches(state_, options_.leadership.leader.cluster,
                                              options_.leadership.leader.shard_count));
  SEGUE_RETURN_IF_ERROR(
      check_same_history(state_, parts_.disk.catalog_history(), parts_.memory.highest_queue()));
  // Store the catalog's id in the data directory, so that a later startup can detect a different
  // catalog. On failure, schedule a rewrite of catalog.db, which tries to store the id again.
  if (!state_.position().is_empty() &&
      !parts_.disk.set_catalog_history(state_.position().history)) {
    file_->replace();
  }

  queues_.emplace(
      state_, LocalQueues::Parts{
                  [this](const v1::QueueDefinition& queue) { parts_.memory.add_queue(queue); },
                  [this](QueueId queue) { parts_.memory.remove_queue(queue); },
                  [this](QueueId queue) { return parts_.memory.has_queue(queue); }, parts_.clock,
                  parts_.log});
  queues_->on_reset();
  parts_.memory.follow_policies(*queues_);
  const bool is_leader = leader_id() == options_.node_id && !is_carried();
  parts_.log.info(
      "catalog_loaded",
      {{"index", state_.index()}, {"queues", state_.queue_count()}, {"leads", is_leader}});
  for (const Policies::Unusable& unusable : state_.policies().unusable()) {
    parts_.log.warn("policy_without_effect", {{"vhost", unusable.policy->vhost()},
                                              {"policy", unusable.policy->name()},
                                              {"reason", unusable.why}});
  }
  // Let the WAL delete the catalog records that are in catalog.db.
  parts_.disk.release_log(kCatalogLogId, std::min(LogIndex(saved_index_.value), log_end));
  log_end_ = log_end;
  if (options_.recovered) {
    parts_.memory.end_of_catalog_load();
    return {};
  }
  update_members();
  if (!state_.members().empty() && members_.contains(options_.node_id))
    membership_ = Membership::kMember;
  if (is_leader) return start_leader();
  if (!is_carried()) options_.definitions.clear();
  if (const ReplicaLog* log = parts_.memory.replicas().log(kCatalogCarrier)) {
    carrier_end_ = last_carried_index(*log, state_.index());
    carrier_due_ = parts_.clock.now() + kCarrierWait;
  }
  if (leader_id() != options_.node_id) follow(leader_id(), parts_.clock.now());
  return {};
}

bool NodeCatalog::is_carried() const {
  return options_.joins || !carrier_leader_.empty() || is_catalog_replicated(state_);
}

bool NodeCatalog::serves_carrier() const {
  const auto status = parts_.memory.shards().status(kCatalogCarrier);
  return status && status->serving && status->replicated;
}

void NodeCatalog::set_carrier_leader(const std::string& node, const std::string& source) {
  if (node == carrier_leader_ && source == carrier_source_) return;
  carrier_leader_ = node;
  carrier_source_ = source;
  role_outdated_ = true;
}

void NodeCatalog::read_carrier(TimePoint now) {
  ReplicaLog* log = parts_.memory.replicas().log(kCatalogCarrier);
  role_outdated_ |= serves_carrier() ? !leads() : carried_epoch_ != 0;
  if (log == nullptr) return;
  log->release_catalog(saved_index_);
  const std::deque<CatalogCommand>& committed = log->state().catalog;
  if (committed.empty() || committed.back().index <= state_.index().value) return;
  if (leads()) {
    if (carried_epoch_ == 0 || carried_epoch_ != log->leading_epoch()) return;
    return leadership_->leader().on_committed(LogIndex(committed.back().index));
  }
  // Other nodes get the entries from the feed.
  if (carrier_leader_ != options_.node_id && !awaits_carrier(now)) return;
  for (const CatalogCommand& command : committed) {
    v1::CatalogEntry entry;
    if (command.index == state_.index().value + 1 && entry.ParseFromString(command.entry)) {
      replica_->apply(entry);
    }
  }
}

Status NodeCatalog::start_leader() {
  const LogIndex end(state_.index().value);
  std::unique_ptr<CommandLog> log;
  if (is_carried()) {
    log = std::make_unique<CarriedLog>(parts_.memory, end);
    carried_epoch_ = log->epoch().value;
  } else {
    SEGUE_RETURN_IF_ERROR(
        check_reaches_durable_end(state_, std::max(options_.durable_end, log_end_)));
    SEGUE_RETURN_IF_ERROR(check_knows_queues());
    log = std::make_unique<LocalLog>(parts_.disk, kCatalogLogId, end);
  }
  leadership_.emplace(
      options_.leadership,
      CatalogLeadership::Parts{*replica_, *feed_, peers_, parts_.random, parts_.log},
      std::move(log));
  if (Status started =
          leadership_->start(std::exchange(options_.definitions, {}), parts_.clock.now());
      !started) {
    leadership_.reset();
    return started;
  }
  feed_->set_leads(true);
  // A router may still have a lease from the previous leader, or from the other nodes.
  const TimePoint now = parts_.clock.now();
  for (const auto& [router, endpoint] : state_.routers().endpoints()) {
    absent_routers_.add(router, state_.index(), now + 2 * options_.link.heartbeat);
  }
  limit_completions(now);
  on_caught_up();
  return {};
}

Status NodeCatalog::check_knows_queues() const {
  // A replica's log may be ahead of the feed. Its shard is not served until the catalog has caught
  // up.
  if (is_carried()) return {};
  return node::check_knows_queues(state_, parts_.memory.highest_queue());
}

// Only an up-to-date catalog shows which queues were deleted. A queue that is missing from a
// follower's catalog.db may still exist.
void NodeCatalog::on_caught_up() {
  if (loaded_) return;
  if (const Status status = check_knows_queues(); !status) {
    // This node stores queues that the catalog never created. Keep their files, but do not serve
    // them.
    parts_.log.error("queues_missing_from_catalog", {{"reason", status}});
    return;
  }
  loaded_ = true;
  definitions_due_ = parts_.clock.now() + kDefinitionsWindow;
  parts_.memory.end_of_catalog_load();
}

bool NodeCatalog::is_current() const {
  if (leads()) return state_.shard_count() > 0 && leadership_->is_current(parts_.clock.now());
  return follower_.has_value() && follower_->is_current();
}

bool NodeCatalog::step_down() {
  CatalogLeader& leader = leadership_->leader();
  if (carried_epoch_ == 0) {
    // If another node has a higher term, this one was restored from before its handover.
    if (!search_.newer_node().empty() || !carrier_leader_.empty()) leader.resign();
    return leader.is_finished();
  }
  const ReplicaLog* log = parts_.memory.replicas().log(kCatalogCarrier);
  const bool same_epoch = log != nullptr && log->leading_epoch() == carried_epoch_;
  if (same_epoch && serves_carrier() && !leader.has_resigned()) return false;
  leader.resign();
  // The entries of a shard that pauses for a handover are about to commit.
  if (same_epoch && !log->is_following() && !leader.is_finished()) return false;
  leader.abandon();
  return true;
}

void NodeCatalog::update_role(TimePoint now) {
  const std::string newer_node = search_.newer_node();
  if (leads()) {
    if (!step_down()) return;
    leadership_.reset();
    carried_epoch_ = 0;
    feed_->set_leads(false);
    feed_->set_standing(v1::CATALOG_STANDING_WHOLE);
  }
  if (serves_carrier()) return take_over(now);
  // The part of a feed that has arrived so far may name a leader of the past.
  if (follower_.has_value() && follower_->lags() && link_->is_up()) return;
  const std::string usual = carrier_source_.empty() ? leader_id() : carrier_source_;
  const std::string source = endpoint_of(newer_node).empty() ? usual : newer_node;
  if (source != options_.node_id) return follow(source, now);
  if (is_carried()) return stop_following(now);
  take_over(now);
}

void NodeCatalog::take_over(TimePoint now) {
  if (take_over_failed_) return;
  if (is_carried()) {
    const auto& committed = parts_.memory.replicas().log(kCatalogCarrier)->state().catalog;
    if (!committed.empty() && committed.back().index > state_.index().value) return;
  } else {
    if (follower_.has_value() && follower_->lags()) return;
    // The WAL lacks the entries of earlier leaders, so catalog.db must have them all before the
    // first new entry is logged.
    if (file_->is_dirty()) return file_->skip_batch_delay();
  }
  stop_following(now);
  if (const Status started = start_leader(); !started) {
    take_over_failed_ = true;
    return parts_.log.error("catalog_takeover_failed", {{"reason", started}});
  }
  parts_.log.info("catalog_taken_over", {{"term", state_.leader().catalog_term()}});
}

void NodeCatalog::follow(const std::string& node, TimePoint now) {
  if (awaits_carrier(now)) return;
  const std::string endpoint = endpoint_of(node);
  if (follower_.has_value() && is_carried()) follower_->accept_any_source();
  if (link_.has_value() && link_->node_id() == node && link_->endpoint() == endpoint) return;
  stop_following(now);
  // Once the catalog is loaded, its position implies which queue ids are in use.
  const QueueId highest_queue = loaded_ ? QueueId() : parts_.memory.highest_queue();
  const std::uint64_t history = highest_queue.value > 0 ? parts_.disk.catalog_history() : 0;
  follower_.emplace(*replica_, history, highest_queue, parts_.clock, parts_.log,
                    [this] { on_caught_up(); });
  if (is_carried()) follower_->accept_any_source();
  NodeLink::Options link = options_.link;
  link.node_id = node;
  link.endpoint = endpoint;
  transport_ = parts_.connect(endpoint);
  link_.emplace(std::move(link), *transport_, *follower_, parts_.random, parts_.log);
  follower_->set_link(&*link_);
}

void NodeCatalog::stop_following(TimePoint now) {
  if (!link_.has_value()) return;
  link_->close(now);
  follower_->on_down({});
  link_.reset();
  transport_.reset();
  follower_.reset();
}

void NodeCatalog::search_for_leader(TimePoint now) {
  if ((link_.has_value() && link_->is_up()) || carried_epoch_ != 0) return;
  EndpointMap nodes = seeds();
  nodes.erase(options_.node_id);
  if (link_.has_value()) nodes.erase(link_->node_id());
  for (const auto& [id, peer] : peers_) {
    if (leads() && peer.kind == v1::PEER_KIND_NODE) nodes.erase(peer.id);
  }
  search_.ask_next(nodes, now);
}

void NodeCatalog::update_members() {
  const std::size_t routers = state_.routers().endpoints().size();
  if (routers > 0) parts_.memory.expect_routers(routers);
  if (std::exchange(members_, member_nodes(state_, configured().nodes)) == members_) return;
  for (const auto& [id, peer] : peers_) limit_deliveries(id, peer);
}

void NodeCatalog::limit_deliveries(PeerId peer, const PeerIdentity& identity) {
  if (identity.kind != v1::PEER_KIND_ROUTER) return;
  const std::size_t nodes = std::max<std::size_t>(1, members_.size());
  const std::uint64_t allowed = options_.router_delivery_bytes / nodes;
  const std::uint64_t offered = identity.total_delivery_bytes / nodes;
  parts_.memory.limit_deliveries(peer, offered > 0 ? std::min(offered, allowed) : allowed);
}

void NodeCatalog::update_own_membership() {
  if (state_.members().empty() || !is_current()) return;
  if (members_.contains(options_.node_id)) {
    membership_ = Membership::kMember;
  } else if (membership_ == Membership::kMember) {
    membership_ = Membership::kRemoved;
    parts_.log.info("node_removed",
                    {{"detail", "this node was removed from the cluster and stops"}});
  } else if (membership_ == Membership::kUnknown) {
    membership_ = Membership::kWaiting;
    parts_.log.warn("waiting_to_be_added", {{"detail",
                                             "this node is not a member of the cluster; add it "
                                             "with `segue node add` or `segue cluster apply`"}});
  }
}

void NodeCatalog::limit_completions(TimePoint now) {
  if (absent_routers_.empty()) return;
  // With only two nodes, the routers wait instead, so that declares survive the loss of a machine.
  bool isolated = members_.size() > 2;
  for (const auto& [id, peer] : peers_) {
    if (!feed_->applied_by(id)) continue;
    if (peer.kind == v1::PEER_KIND_ROUTER) absent_routers_.remove(peer.id);
    isolated &= peer.kind != v1::PEER_KIND_NODE;
  }
  feed_->set_completion_limit(absent_routers_.completion_limit(now, isolated));
}

void NodeCatalog::on_peer_up(PeerId peer, const PeerIdentity& identity) {
  if (identity.kind != v1::PEER_KIND_ROUTER && identity.kind != v1::PEER_KIND_NODE) return;
  peers_[peer] = identity;
  limit_deliveries(peer, identity);
  if (leadership() != nullptr && identity.kind == v1::PEER_KIND_ROUTER) {
    leadership_->leader().router_up(identity.id, identity.incarnation);
  }
}

void NodeCatalog::on_peer_lost(PeerId peer, const PeerIdentity& identity) {
  peers_.erase(peer);
  const std::optional<CatalogIndex> applied = feed_->applied_by(peer);
  if (leads() && identity.kind == v1::PEER_KIND_ROUTER && applied && identity.expires_at) {
    absent_routers_.add(identity.id, *applied, *identity.expires_at);
  }
  limit_completions(parts_.clock.now());
  feed_->on_peer_lost(peer);
  if (leadership() != nullptr && identity.kind == v1::PEER_KIND_ROUTER) {
    leadership_->leader().router_down(identity.id, parts_.clock.now());
  }
}

std::string NodeCatalog::queue_name(QueueId queue) const {
  const v1::QueueDefinition* definition = state_.find_queue(queue);
  return definition == nullptr ? std::string() : definition->name();
}

void NodeCatalog::request_delete(QueueId queue) {
  const v1::QueueDefinition* definition = state_.find_queue(queue);
  if (definition == nullptr) return;
  v1::CatalogOperation operation;
  operation.mutable_delete_queue()->set_vhost(definition->vhost());
  operation.mutable_delete_queue()->set_name(definition->name());
  operation.mutable_delete_queue()->set_id(queue.value);
  submit(operation, [this](const v1::CatalogOutcome& outcome) {
    if (!outcome.has_error() ||
        code_from_number(outcome.error().code()) == Code::kCatalogUnavailable)
      return;
    parts_.log.warn("catalog_request_refused",
                    {{"entity", outcome.error().entity()}, {"reason", outcome.error().text()}});
  });
}

void NodeCatalog::submit(const v1::CatalogOperation& operation, CatalogLeader::Reply reply) {
  auto deferred = [this, reply = std::move(reply)](const v1::CatalogOutcome& outcome) {
    replies_.emplace_back(reply, outcome);
  };
  if (follower_.has_value()) return follower_->request(operation, std::move(deferred));
  if (leadership() != nullptr && leadership_->stale_detector().stale_reason().empty()) {
    (void)leadership_->leader().submit(operation, std::move(deferred));
    return;
  }
  v1::CatalogOutcome refused;
  *refused.mutable_error() = status_error(
      Status(Code::kCatalogUnavailable, "the catalog has no usable leader at the moment"));
  deferred(refused);
}

bool NodeCatalog::poll(TimePoint now) {
  role_outdated_ |= search_.poll(now);
  if (!link_.has_value()) return false;
  const bool more = link_->poll(now);
  diverged_ |= follower_->has_diverged();
  return more;
}

void NodeCatalog::on_committed(LogIndex up_to) {
  log_end_ = up_to;
  if (leads() && carried_epoch_ == 0) leadership_->leader().on_committed(up_to);
}

void NodeCatalog::on_tick(TimePoint now) {
  if (stopping_) return;
  role_outdated_ = true;
  // At a later failover, the definitions could bring back objects that were deleted meanwhile.
  if (now >= definitions_due_) options_.definitions.clear();
  search_for_leader(now);
  if (!leads()) return;
  if (parts_.memory.awaits_routers()) leadership_->leader().keep_waiting_for_routers(now);
  leadership_->on_tick(now);
}

void NodeCatalog::propose(TimePoint now) {
  if (leads()) leadership_->propose(now);
  if (queues_.has_value()) queues_->step();
}

void NodeCatalog::publish(TimePoint now) {
  if (is_carried()) read_carrier(now);
  // A follower may have subscribed while this node was behind it.
  if (!leads() && serves_carrier()) feed_->end_iteration();
  if (std::exchange(role_index_, state_.index()) != state_.index()) {
    update_members();
    role_outdated_ = true;
  }
  if (std::exchange(role_outdated_, false) && !stopping_) {
    update_own_membership();
    update_role(now);
  }
  limit_completions(now);
  if (leads()) feed_->set_standing(leadership_->stale_detector().at(now));
  if (!leads() || !leadership_->holds_back(now)) feed_->end_iteration();
  file_->on_iteration(now, stopping_);
  for (const auto& [reply, outcome] : std::exchange(replies_, {})) reply(outcome);
}

void NodeCatalog::begin_shutdown(TimePoint now) {
  stopping_ = true;
  if (link_.has_value()) link_->close(now);
}

}  // namespace segue::node
