#include "node/catalog/standalone_role.h"

#include <algorithm>
#include <set>
#include <utility>

#include "node/catalog/catalog_start.h"
#include "node/shards/log/local_log.h"

namespace segue::node {

std::string StandaloneRole::leader_id() const {
  return catalog_leader_id(copy_.state(), options_.members.catalog_leader);
}

CatalogRole::Decision::Action StandaloneRole::on_loaded(TimePoint /*now*/) {
  return leader_id() == options_.leader.node_id ? Decision::Action::kLead
                                                : Decision::Action::kFollow;
}

CatalogRole::Decision StandaloneRole::next_step(const CatalogFollower* follower,
                                                const std::string& newer_node, TimePoint /*now*/) {
  // Half a feed may name a leader of the past, so decide only when the rest has arrived.
  if (follower != nullptr && follower->is_catching_up()) return {};
  const std::string source = newer_node.empty() ? leader_id() : newer_node;
  if (source != options_.leader.node_id) return {Decision::Action::kFollow, source};
  if (follower != nullptr && follower->lags()) return {};
  // This node's WAL lacks the entries of earlier leaders. Unless catalog.db has them all before the
  // first new entry is logged, a crash would leave a gap.
  if (copy_.is_saved()) return {Decision::Action::kLead};
  copy_.file().skip_batch_delay();
  return {};
}

Status StandaloneRole::check_stored_queues() const {
  return check_knows_queues(copy_.state(), memory_.highest_queue());
}

Result<std::unique_ptr<CommandLog>> StandaloneRole::open_log() {
  const CatalogState& state = copy_.state();
  SEGUE_RETURN_IF_ERROR(check_reaches_durable_end(state, std::max(durable_end_, copy_.log_end())));
  SEGUE_RETURN_IF_ERROR(check_stored_queues());
  return std::unique_ptr<CommandLog>(
      std::make_unique<LocalLog>(disk_, kCatalogLogId, LogIndex(state.index().value)));
}

StaleLeaderDetector StandaloneRole::on_leading(CatalogLeader& leader, TimePoint now) {
  leads_ = true;
  const CatalogState& state = leader.proposed_state();
  std::set<std::string> others;
  bool new_catalog = state.leader().catalog_term() <= 1;
  for (const auto& [id, endpoint] : member_nodes(state, options_.members.nodes)) {
    if (id == options_.leader.node_id) continue;
    others.insert(id);
    new_catalog &= state.awaits(id);
  }
  if (new_catalog && !others.empty()) {
    log_.info("waiting_for_second_node",
              {{"reason", "another node must confirm that the cluster is new"}});
  }
  return {options_.leader.node_id, std::move(others), now + options_.follower_timeout, new_catalog};
}

Step StandaloneRole::step_down(CatalogLeader& leader, bool missed_handover) {
  // Either means that this node was restored from before its own handover. Its next entry would
  // fork the catalog.
  if (missed_handover || superseded_) leader.resign();
  leads_ = !leader.is_finished();
  return leads_ ? Step::kRetryLater : Step::kDone;
}

}  // namespace segue::node
