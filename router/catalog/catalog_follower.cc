#include "router/catalog/catalog_follower.h"

#include <algorithm>

namespace segue::router {

void CatalogFollower::follow(Node& node) {
  followed_[node.id].clear();
  node.outbox.catalog_follow(view_.state().position());
  log_.info("catalog_followed", {{"node", node.id}, {"after_index", view_.index()}});
}

void CatalogFollower::follow_all() {
  for (const auto& [id, node] : nodes_.all()) {
    if (node->up && !followed_.contains(id)) follow(*node);
  }
}

bool CatalogFollower::follows_leader() const {
  return std::any_of(followed_.begin(), followed_.end(), [&](const auto& followed) {
    const Node* node = nodes_.find(followed.first);
    return node != nullptr && node->leads_catalog();
  });
}

void CatalogFollower::on_node_up(Node& node) {
  node.catalog_behind = false;
  if (node.hello.catalog_leader() || !follows_leader()) follow(node);
}

void CatalogFollower::on_node_down(Node& node) {
  if (followed_.erase(node.id) > 0 && !follows_leader()) follow_all();
}

void CatalogFollower::on_feed(Node& node, const v1::CatalogFeed& feed) {
  const auto followed = followed_.find(node.id);
  if (followed == followed_.end()) return;
  if (!node.catalog_behind) take(node, feed, followed->second);
  if (node.hello.catalog_leader()) node.outbox.catalog_applied(view_.index());
}

void CatalogFollower::take(Node& node, const v1::CatalogFeed& feed,
                           std::vector<v1::CatalogEntry>& parts) {
  // Histories are never mixed: numbers of queues mean others there.
  const bool other_history =
      view_.index().value > 0 && feed.history() != view_.state().position().history;
  if (node.leads_catalog() && (other_history || feed.standing() == v1::CATALOG_STANDING_BEHIND)) {
    return refuse(node, feed);
  }
  if (other_history) return;
  if (feed.snapshot()) {
    take_snapshot(node, feed, parts);
    if (!feed.snapshot_end()) return;
  } else {
    view_.apply(feed.entries());
  }
  if (node.leads_catalog() && feed.standing() == v1::CATALOG_STANDING_WHOLE) view_.set_complete();
}

void CatalogFollower::take_snapshot(Node& node, const v1::CatalogFeed& feed,
                                    std::vector<v1::CatalogEntry>& parts) {
  parts.insert(parts.end(), feed.entries().begin(), feed.entries().end());
  if (!feed.snapshot_end()) return;
  // A node sends one only to a view that does not fit its history.
  if (!parts.empty()) {
    const CatalogIndex index(parts.back().index());
    if (index > view_.index() || (index == view_.index() && node.hello.catalog_leader())) {
      view_.replace(parts, index);
    } else if (node.hello.catalog_leader() && index < view_.index()) {
      refuse(node, feed);
    }
  }
  parts.clear();
}

/// Nothing comes here that the leader did not have on its disk: it lost its data. To follow it
/// would be to forget queues that are there, and to confirm messages to them as unroutable. A view
/// that is complete stays so, unless another node has more than the leader ever told.
void CatalogFollower::refuse(Node& leader, const v1::CatalogFeed& feed) {
  leader.catalog_behind = true;
  if (!view_.complete() || feed.standing() == v1::CATALOG_STANDING_BEHIND) view_.set_incomplete();
  log_.error(
      "catalog_leader_is_behind",
      {{"node", leader.id},
       {"index_here", view_.index()},
       {"advice",
        "its data directory was lost or is an old copy: give it the catalog.db of the node "
        "that has most (docs/operations.md); if the whole cluster was begun anew, or brought "
        "back from an older backup, restart the routers"}});
  follow_all();
}

}  // namespace segue::router
