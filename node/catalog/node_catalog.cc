#include "node/catalog/node_catalog.h"

#include <algorithm>
#include <set>
#include <utility>

namespace segue::node {

NodeCatalog::NodeCatalog(Options options, Parts parts)
    : options_(std::move(options)), parts_(parts) {}

Status NodeCatalog::load(std::unique_ptr<storage::CatalogDb> db,
                         const std::vector<v1::CatalogEntry>& replayed, LogIndex log_end) {
  Result<v1::CatalogEntry> stored = db->load();
  if (!stored.is_ok()) return stored.status();
  state_.reset({stored.value()}, CatalogIndex(stored->index()));

  file_.emplace(std::move(db), state_, parts_.disk, parts_.log, [this](CatalogIndex durable) {
    if (leads()) parts_.disk.release_log(kCatalogShard, LogIndex(durable.value));
  });
  CatalogFeed::Options feed_options;
  feed_options.leads = leads();
  feed_.emplace(feed_options, state_, parts_.output);
  replica_.emplace(state_, *file_, *feed_);
  SEGUE_RETURN_IF_ERROR(replay_catalog(
      state_, replayed, [this](const v1::CatalogEntry& entry) { return replica_->apply(entry); }));
  SEGUE_RETURN_IF_ERROR(
      check_catalog_matches(state_, options_.leader.cluster, options_.leader.shard_count));
  SEGUE_RETURN_IF_ERROR(
      check_same_history(state_, parts_.disk.catalog_history(), parts_.memory.highest_queue()));
  // Store the catalog's id in the data directory, so that a later startup can detect a different
  // catalog. On failure, schedule a rewrite of catalog.db, which tries to store the id again.
  if (!state_.position().is_empty() &&
      !parts_.disk.set_catalog_history(state_.position().history)) {
    file_->replace();
  }

  queues_.emplace(
      state_, options_.node_id,
      [this](const v1::QueueDefinition& queue) { parts_.memory.add_queue(queue); },
      [this](QueueId queue) { parts_.memory.remove_queue(queue); });
  queues_->on_reset();
  parts_.memory.follow_policies(*queues_);
  parts_.log.info(
      "catalog_loaded",
      {{"index", state_.index()}, {"queues", state_.queue_count()}, {"leads", leads()}});
  for (const Policies::Unusable& unusable : state_.policies().unusable()) {
    parts_.log.warn("policy_without_effect", {{"vhost", unusable.policy->vhost()},
                                              {"policy", unusable.policy->name()},
                                              {"reason", unusable.why}});
  }
  // Let the WAL delete the catalog records that are no longer needed. The leader still needs those
  // that are not in catalog.db yet. A follower needs none.
  const LogIndex stored_to(stored->index());
  parts_.disk.release_log(kCatalogShard, leads() ? std::min(stored_to, log_end) : log_end);
  if (options_.recovered) {
    parts_.memory.end_of_catalog_load();
    return {};
  }
  if (leads()) return start_leader(log_end);
  start_follower();
  return {};
}

Status NodeCatalog::start_leader(LogIndex log_end) {
  SEGUE_RETURN_IF_ERROR(check_reaches_durable_end(state_, options_.durable_end));
  // The write-ahead log may no longer contain any catalog record. In that case, continue numbering
  // from the index in catalog.db.
  const LogIndex end(std::max(log_end.value, state_.index().value));
  log_.emplace(parts_.disk, kCatalogShard, end);
  leader_.emplace(options_.leader, *log_, parts_.random, parts_.log,
                  [this](const v1::CatalogEntry& entry) { SEGUE_CHECK(replica_->apply(entry)); });
  SEGUE_RETURN_IF_ERROR(leader_->start(state_, parts_.clock.now()));
  await_nodes();
  SEGUE_RETURN_IF_ERROR(check_knows_queues());
  if (!options_.definitions.empty()) {
    definitions_.emplace(std::exchange(options_.definitions, {}), *leader_, parts_.log);
  }
  parts_.memory.end_of_catalog_load();
  loaded_ = true;
  return {};
}

void NodeCatalog::await_nodes() {
  std::set<std::string> others(options_.leader.node_ids.begin(), options_.leader.node_ids.end());
  others.erase(options_.node_id);
  const bool new_catalog = std::all_of(others.begin(), others.end(), [this](const std::string& id) {
    return leader_->proposed_state().awaits(id);
  });
  if (new_catalog && !others.empty()) {
    parts_.log.info("waiting_for_second_node",
                    {{"reason", "another node must confirm that the cluster is new"}});
  }
  stale_detector_.emplace(options_.node_id, std::move(others),
                          parts_.clock.now() + options_.follower_timeout, new_catalog);
}

Status NodeCatalog::check_knows_queues() const {
  return node::check_knows_queues(state_, parts_.memory.highest_queue());
}

void NodeCatalog::start_follower() {
  // Catch up with the leader before deciding which queues were deleted. The local catalog.db may be
  // out of date, so a queue that is missing from it may still exist.
  const bool has_messages = parts_.memory.highest_queue().value > 0;
  const std::uint64_t history = has_messages ? parts_.disk.catalog_history() : 0;
  follower_.emplace(*replica_, history, parts_.memory.highest_queue(), parts_.clock, parts_.log,
                    [this] {
                      if (loaded_) return;
                      if (const Status status = check_knows_queues(); !status) {
                        // This node stores queues that the catalog never created. Keep their files,
                        // but do not serve them.
                        parts_.log.error("queues_missing_from_catalog", {{"reason", status}});
                        return;
                      }
                      loaded_ = true;
                      parts_.memory.end_of_catalog_load();
                    });
  link_.emplace(options_.link, parts_.leader_transport, *follower_, parts_.random, parts_.log);
  follower_->set_link(&*link_);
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
  if (leader_.has_value()) {
    (void)leader_->submit(operation, [](const v1::CatalogOutcome&) {});
  } else if (follower_.has_value()) {
    follower_->request(operation);
  }
}

void NodeCatalog::on_committed(LogIndex up_to) {
  if (leader_.has_value()) leader_->on_committed(up_to);
}

void NodeCatalog::on_tick(TimePoint now) {
  if (!leader_.has_value()) return;
  if (parts_.memory.awaits_routers()) leader_->keep_waiting_for_routers(now);
  leader_->on_tick(now);
}

void NodeCatalog::propose(TimePoint now) {
  if (leader_.has_value()) {
    leader_->step();
    if (definitions_.has_value()) definitions_->step(now);
    leader_->end_iteration();
  }
  if (queues_.has_value()) queues_->step();
}

void NodeCatalog::publish(TimePoint now) {
  const bool held = (definitions_.has_value() && definitions_->holds_catalog_back()) ||
                    (stale_detector_.has_value() && stale_detector_->holds_back(now));
  if (stale_detector_.has_value()) feed_->set_standing(stale_detector_->at(now));
  if (!held) feed_->end_iteration();
  file_->on_iteration(now, stopping_);
}

void NodeCatalog::begin_shutdown(TimePoint now) {
  stopping_ = true;
  if (link_.has_value()) link_->close(now);
}

}  // namespace segue::node
