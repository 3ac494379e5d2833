#include "router/catalog/catalog_follower.h"

#include <algorithm>
#include <limits>

namespace segue::router {
namespace {

// The router reports itself as cut off once only the nodes have reached the catalog leader for this
// long. A shorter gap is normal after the leader restarts, and must not drive clients away.
constexpr Duration kCutOffAfter = std::chrono::seconds(3);
// A router that still reaches the leader withdraws a reported index as soon as it sees one. Without
// this delay, the two routers would flood each other and the nodes for as long as they disagree.
constexpr Duration kReportRepeatDelay = std::chrono::milliseconds(100);

/// Returns true if the lost `leader` may still serve a router that `witness` does not.
bool may_serve_other_router(const Node& leader, const Node& witness, const CatalogState& catalog,
                            TimePoint now) {
  const auto is_missing = [&known = witness.state.routers()](const std::string& router) {
    return std::ranges::find(known, router) == known.end();
  };
  // A router that has never reached the leader must assume that it serves every router.
  if (leader.hello.heartbeat_ms() == 0)
    return std::ranges::any_of(catalog.routers().endpoints(),
                               [&](const auto& router) { return is_missing(router.first); });
  if (leader.state.routers_size() <= 1) return false;
  // Assume the worst until the witness's links to the far side of a partition have timed out. Its
  // list of routers proves nothing before that.
  if (now < leader.last_frame_at + 3 * std::chrono::milliseconds(leader.hello.heartbeat_ms())) {
    return true;
  }
  return std::ranges::any_of(leader.state.routers(), is_missing);
}

}  // namespace

void CatalogFollower::follow(Node& node) {
  Subscription& subscription = followed_[node.id];  // a snapshot in progress continues
  subscription.after = view_.index();
  subscription.requested_at_ms = time_.wall_ms;
  subscription.node_index.reset();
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
    return node != nullptr && tracker_.leads(*node);
  });
}

bool CatalogFollower::is_loading() const {
  return std::ranges::any_of(followed_, [&](const auto& followed) {
    return followed.second.snapshot && followed.second.snapshot->index() > view_.index();
  });
}

void CatalogFollower::on_node_up(Node& node) {
  if (tracker_.leads(node) || !follows_leader()) follow(node);
}

void CatalogFollower::on_node_down(Node& node) {
  if (followed_.erase(node.id) > 0) follow_all_if_leaderless();
}

void CatalogFollower::follow_all_if_leaderless() {
  if (!follows_leader()) follow_all();
}

void CatalogFollower::on_feed(Node& node, const v1::CatalogFeed& feed) {
  const auto followed = followed_.find(node.id);
  if (followed == followed_.end()) return;
  Subscription& subscription = followed->second;
  subscription.node_index = CatalogIndex(feed.index());
  // Load only one node's snapshot at a time, because each takes as much memory as the catalog.
  if (feed.snapshot() && !subscription.in_snapshot && !is_loading())
    subscription.snapshot.emplace();
  subscription.in_snapshot = feed.snapshot() && !feed.snapshot_end();
  if (!tracker_.is_stale(node)) apply_feed(node, feed, subscription);
  if (!subscription.in_snapshot) subscription.snapshot.reset();
  // Acknowledge every node's feed, or a former leader would keep deferring its last replies.
  node.outbox.catalog_applied(view_.index());
}

std::int64_t CatalogFollower::lease_from(const Node& node) const {
  const auto followed = followed_.find(node.id);
  if (followed == followed_.end()) return 0;
  const Subscription& subscription = followed->second;
  const std::int64_t acknowledged_at = node.channel->acknowledged_at_ms();
  // A node that is behind this router sends no feed. Its acknowledgement of a later frame then
  // proves that it has seen the subscription, and has nothing that the router lacks.
  const bool caught_up = subscription.node_index ? view_.index() >= *subscription.node_index
                                                 : acknowledged_at > subscription.requested_at_ms;
  return caught_up ? acknowledged_at + 2 * std::int64_t{node.hello.heartbeat_ms()} : 0;
}

// If all other nodes have lost the leader too, it cannot complete changes. They then renew the
// lease in its place, so that publishes continue.
std::int64_t CatalogFollower::lease_without_leader() const {
  std::int64_t lease = std::numeric_limits<std::int64_t>::max();
  const Node* missing = nullptr;
  const Node* witness = nullptr;
  for (const auto& [id, node] : nodes_.all()) {
    if (!node->up || tracker_.is_stale(*node)) {
      if (std::exchange(missing, node.get()) != nullptr) return 0;
    } else {
      if (node->state.reaches_catalog_leader()) return 0;
      witness = node.get();
      lease = std::min(lease, lease_from(*node));
    }
  }
  if (witness == nullptr) return 0;
  // The leader of two nodes completes changes even when it is isolated. Take no lease if another
  // router may still send it some.
  const bool may_be_isolated = nodes_.all().size() == 2 && missing != nullptr &&
                               may_serve_other_router(*missing, *witness, view_.state(), time_.now);
  return may_be_isolated ? 0 : lease;
}

void CatalogFollower::renew_lease() {
  const Node* leader = tracker_.leader();
  view_.set_lease_end(leader != nullptr ? lease_from(*leader) : lease_without_leader());
  if (leader == nullptr && !tracker_.any_stale() && view_.was_current_at(time_.wall_ms)) {
    if (view_.complete()) {
      report_index();
    } else {
      complete_if_reported();
    }
  } else if (leader != nullptr) {
    withdraw_reports();
  }
  const auto reaches_leader = [](const auto& entry) {
    return entry.second->up && entry.second->state.reaches_catalog_leader();
  };
  if (leader != nullptr || tracker_.any_stale() ||
      std::ranges::none_of(nodes_.all(), reaches_leader)) {
    not_cut_off_at_ = time_.now;
  }
}

void CatalogFollower::report_index() {
  for (auto& [id, subscription] : followed_) {
    Node* const node = nodes_.find(id);
    if (node == nullptr || node->state.reported_catalog_index() >= view_.index().value) continue;
    if (subscription.reported == view_.index() && time_.now < subscription.report_again_at)
      continue;
    subscription.reported = view_.index();
    subscription.report_again_at = time_.now + kReportRepeatDelay;
    node->outbox.catalog_applied(view_.index(), view_.index());
  }
}

void CatalogFollower::withdraw_reports() {
  for (const auto& [id, node] : nodes_.all()) {
    if (node->up && node->state.reported_catalog_index() > 0)
      node->outbox.catalog_applied(view_.index(), CatalogIndex(0));
  }
}

// Every connected node must agree. One that has restarted, or has seen the leader again, may be the
// only sign that the others' index is outdated.
void CatalogFollower::complete_if_reported() {
  for (const auto& [id, node] : nodes_.all()) {
    const CatalogIndex reported(node->state.reported_catalog_index());
    if (node->up && (reported.value == 0 || reported > view_.index())) return;
  }
  log_.info("catalog_complete_without_leader", {{"index", view_.index()}});
  view_.set_complete();
}

std::string_view CatalogFollower::why_cut_off() const {
  if (std::ranges::none_of(nodes_.all(), [](const auto& entry) { return entry.second->up; })) {
    return "no node is reachable";
  }
  return time_.now - not_cut_off_at_ < kCutOffAfter ? "" : "cut off from the catalog leader";
}

void CatalogFollower::apply_feed(Node& node, const v1::CatalogFeed& feed,
                                 Subscription& subscription) {
  // A new leader is empty until its first entry commits. By the time its empty feed arrives,
  // another node may have passed that entry on. Ignore the feed, or the leader would seem stale.
  const bool overtaken = feed.index() == 0 && feed.catalog_id() == 0 &&
                         subscription.after.value == 0 && view_.state().position().catalog_id != 0;
  if (overtaken && feed.freshness() != v1::CATALOG_FRESHNESS_STALE) return;
  // Never mix entries of two catalogs. They conflict if the leader recreated the catalog, which
  // changes its id, or if it made changes after being restored from an old copy.
  const bool conflicts =
      (view_.index().value > 0 && feed.catalog_id() != view_.state().position().catalog_id) ||
      view_.state().epochs().diverge_from(feed, view_.index());
  if (tracker_.leads(node) && (conflicts || feed.freshness() == v1::CATALOG_FRESHNESS_STALE)) {
    return reject_stale_leader(node, feed);
  }
  if (conflicts) return subscription.snapshot.reset();
  if (feed.snapshot()) {
    apply_snapshot(node, feed, subscription);
    if (!feed.snapshot_end()) return;
  } else if (!subscription.has_skipped || feed.entries().empty() ||
             feed.entries(0).index() <= view_.index().value + 1) {
    view_.apply(feed.entries());
  }
  if (tracker_.leads(node) && feed.freshness() == v1::CATALOG_FRESHNESS_CURRENT &&
      view_.index().value >= feed.index())
    view_.set_complete();
}

void CatalogFollower::apply_snapshot(Node& node, const v1::CatalogFeed& feed,
                                     Subscription& subscription) {
  std::optional<CatalogState>& snapshot = subscription.snapshot;
  if (!snapshot) {
    // Ask again afterwards, in case the other node's snapshot is older or never ends.
    subscription.has_skipped = true;
    if (feed.snapshot_end()) follow(node);
    return;
  }
  for (const v1::CatalogEntry& entry : feed.entries()) snapshot->load(entry, view_.state());
  if (!feed.snapshot_end() || feed.entries().empty()) return;
  // Install the snapshot if it is newer than the router's copy of the catalog. If the versions are
  // equal, install it only if it comes from the catalog leader.
  const CatalogIndex index = snapshot->index();
  if (index > view_.index() || (index == view_.index() && tracker_.leads(node))) {
    view_.replace(*std::move(snapshot));
  } else if (tracker_.leads(node) &&
             std::max(index, CatalogIndex(feed.index())) < subscription.after) {
    reject_stale_leader(node, feed);
  }
}

/// Stops following a catalog leader that is behind this router. Such a leader has lost data,
/// because a leader persists each entry before sending it. Following it would make the router
/// forget existing queues and drop their messages as unroutable.
///
/// The router keeps its current catalog. It marks that catalog as incomplete if the leader reports
/// that another node has newer entries.
void CatalogFollower::reject_stale_leader(Node& leader, const v1::CatalogFeed& feed) {
  tracker_.mark_stale(leader);
  if (!view_.complete() || feed.freshness() == v1::CATALOG_FRESHNESS_STALE) view_.set_incomplete();
  log_.error("catalog_leader_is_behind",
             {{"node", leader.id},
              {"router_index", view_.index()},
              {"advice",
               "the leader's data directory was lost or is an old copy. Without replication, stop "
               "it and run it once with --recover-catalog (docs/how-to/recover-the-catalog.md). "
               "With replication, see \"A copy is set aside\" in "
               "docs/how-to/respond-to-failures.md. Then restart the routers. That alone is "
               "enough if the entire cluster was recreated or restored, or shard 0 was forced"}});
  follow_all();
}

}  // namespace segue::router
