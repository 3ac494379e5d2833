#include "node/catalog/catalog_copy.h"

#include <algorithm>
#include <utility>

#include "node/catalog/catalog_start.h"

namespace segue::node {

Status CatalogCopy::load(std::unique_ptr<storage::CatalogDb> db, const PackedEntries& replayed,
                         LogIndex log_end) {
  SEGUE_ASSIGN_OR_RETURN(stored, db->load());
  log_end_ = log_end;
  saved_index_ = stored.last_index();
  state_.reset(std::move(stored), saved_index_);
  feed_.on_reset();
  file_.emplace(std::move(db), state_, disk_, log_, [this](CatalogIndex saved) {
    saved_index_ = saved;
    release_log();
    on_saved_();
  });
  return replay_catalog(state_, replayed,
                        [this](const v1::CatalogEntry& entry) { return apply(entry); });
}

bool CatalogCopy::apply(const v1::CatalogEntry& entry) {
  if (entry.index() != state_.index().value + 1) return false;
  state_.apply(entry);
  file_->add(entry);
  feed_.on_entry(entry);
  return true;
}

void CatalogCopy::reset(CatalogState snapshot) {
  state_.replace(std::move(snapshot));
  file_->replace();
  feed_.on_reset();
}

void CatalogCopy::replace_endpoints(EndpointMap configured) {
  own_endpoints_ = std::move(configured);
  if (state_.members().empty()) return;
  v1::CatalogEntry members;
  members.set_index(state_.index().value);
  for (const auto& [id, member] : state_.members())
    *members.add_changes()->mutable_node_set() = member;
  replace_endpoints_in(members);
  CatalogState changed = state_;
  changed.load(members, state_);
  // Followers now get a snapshot, instead of replayed entries that have the old endpoints.
  reset(std::move(changed));
}

void CatalogCopy::replace_endpoints_in(v1::CatalogEntry& entry) const {
  if (!own_endpoints_) return;
  for (v1::CatalogChange& change : *entry.mutable_changes()) {
    if (!change.has_node_set() || change.node_set().state() == v1::NodeMember::STATE_REMOVED)
      continue;
    v1::NodeMember& member = *change.mutable_node_set();
    const auto listed = own_endpoints_->find(member.id());
    member.set_endpoint(listed != own_endpoints_->end() ? listed->second : std::string());
    member.clear_former_endpoints();
  }
}

void CatalogCopy::release_log() {
  // A release counts as part of this node's log, so release only entries that it has logged itself.
  // Check and repair would otherwise mistake a follower for the leader.
  disk_.release_log(kCatalogLogId, std::min(LogIndex(saved_index_.value), log_end_));
}

}  // namespace segue::node
