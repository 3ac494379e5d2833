#include "node/catalog/catalog_leadership.h"

#include <set>
#include <string>
#include <utility>

#include "node/catalog/carried_log.h"

namespace segue::node {

CatalogLeadership::CatalogLeadership(const Options& options, Parts parts,
                                     std::unique_ptr<CommandLog> log)
    : options_(options),
      parts_(parts),
      log_(std::move(log)),
      leader_(options.leader, *log_, parts.random, parts.log,
              [this](const v1::CatalogEntry& entry) { SEGUE_CHECK(parts_.replica.apply(entry)); }),
      members_(options.members, leader_, parts.feed, parts.peers) {}

Status CatalogLeadership::start(std::vector<DefinitionsDocument> definitions, TimePoint now) {
  SEGUE_RETURN_IF_ERROR(leader_.start(parts_.replica.state(), now));
  await_nodes(now);
  // Other processes find the leader by its term.
  const CatalogState& state = leader_.proposed_state();
  const v1::NodeMember* self = state.find_member(options_.leader.node_id);
  if (is_catalog_replicated(state) && self != nullptr && state.leader().id() != self->id()) {
    v1::CatalogChange change;
    *change.mutable_node_set() = *self;
    change.mutable_node_set()->set_catalog_term(state.leader().catalog_term() + 1);
    leader_.record({change});
  }
  for (const auto& [id, peer] : parts_.peers) {
    if (peer.kind == v1::PEER_KIND_ROUTER) leader_.router_up(peer.id, peer.incarnation);
  }
  if (!definitions.empty()) definitions_.emplace(std::move(definitions), leader_, parts_.log);
  return {};
}

void CatalogLeadership::await_nodes(TimePoint now) {
  const CatalogState& state = leader_.proposed_state();
  std::set<std::string> others;
  bool new_catalog = state.leader().catalog_term() <= 1;
  for (const auto& [id, endpoint] : member_nodes(state, options_.members.nodes)) {
    // The leader of a replicated log has every committed entry.
    if (id == options_.leader.node_id || is_catalog_replicated(state)) continue;
    others.insert(id);
    new_catalog &= state.awaits(id);
  }
  if (new_catalog && !others.empty()) {
    parts_.log.info("waiting_for_second_node",
                    {{"reason", "another node must confirm that the cluster is new"}});
  }
  stale_detector_.emplace(options_.leader.node_id, std::move(others),
                          now + options_.follower_timeout, new_catalog);
}

bool CatalogLeadership::is_current(TimePoint now) const {
  return !leader_.has_resigned() && stale_detector_->at(now) == v1::CATALOG_STANDING_WHOLE;
}

bool CatalogLeadership::holds_back(TimePoint now) const {
  return (definitions_.has_value() && definitions_->holds_catalog_back()) ||
         stale_detector_->holds_back(now);
}

void CatalogLeadership::on_tick(TimePoint now) {
  if (leader_.has_resigned()) return;
  leader_.on_tick(now);
  if (is_current(now) && !holds_back(now)) members_.on_tick(now);
}

bool CatalogLeadership::has_pending_work() const {
  return !leader_.has_resigned() &&
         (leader_.has_pending_work() || leader_.has_queued_replies() ||
          (definitions_.has_value() && definitions_->has_pending_work()));
}

void CatalogLeadership::propose(TimePoint now) {
  if (leader_.has_resigned()) return;
  leader_.step();
  if (definitions_.has_value()) definitions_->step(now);
  leader_.end_iteration();
}

}  // namespace segue::node
