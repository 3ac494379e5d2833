#include "node/catalog/catalog_feed.h"

#include <algorithm>
#include <iterator>
#include <limits>
#include <utility>

#include "common/base/check.h"

namespace segue::node {

namespace {
constexpr CatalogIndex kDiverged{std::numeric_limits<std::uint64_t>::max()};
}  // namespace

void CatalogFeed::follow(PeerId peer, const CatalogPosition& after) {
  Follower follower;
  follower.sent = after.index;
  follower.subscribed_at = after;
  const bool is_ahead = options_.leads && after.index > state_.index();
  follower.applied = state_.contains(after) ? after.index : kDiverged;
  follower.snapshot_due = is_ahead;
  followers_[peer] = follower;
  changed_ = true;
}

std::optional<CatalogIndex> CatalogFeed::applied_by(PeerId peer) const {
  const auto follower = followers_.find(peer);
  return follower == followers_.end() ? std::nullopt : std::optional(follower->second.applied);
}

bool CatalogFeed::has_diverged(PeerId peer) const {
  return applied_by(peer) == kDiverged;
}

bool CatalogFeed::has_applied(PeerId peer, CatalogIndex index) const {
  return !has_diverged(peer) && applied_by(peer) >= index;
}

void CatalogFeed::set_completion_limit(CatalogIndex limit) {
  if (std::exchange(completion_limit_, limit) < limit) release_replies();
}

void CatalogFeed::on_peer_lost(PeerId peer) {
  if (followers_.erase(peer) > 0) release_replies();
}

void CatalogFeed::on_applied(PeerId peer, CatalogIndex index) {
  const auto follower = followers_.find(peer);
  if (follower == followers_.end() || follower->second.applied == kDiverged) return;
  follower->second.applied = index;
  release_replies();
}

void CatalogFeed::set_standing(v1::CatalogStanding standing) {
  if (standing == standing_) return;
  standing_ = standing;
  changed_ = true;
  for (auto& [peer, follower] : followers_) follower.reply_due = true;
}

void CatalogFeed::reply_when_applied(PeerId peer, v1::CatalogReply reply) {
  pending_replies_.push_back({peer, std::move(reply)});
  release_replies();
}

void CatalogFeed::release_replies() {
  if (pending_replies_.empty()) return;
  std::uint64_t min_applied = completion_limit_.value;
  for (const auto& [peer, follower] : followers_) {
    min_applied = std::min(min_applied, follower.applied.value);
  }
  while (!pending_replies_.empty() &&
         pending_replies_.front().reply.outcome().index() <= min_applied) {
    output_.catalog_reply(pending_replies_.front().peer, std::move(pending_replies_.front().reply));
    pending_replies_.pop_front();
  }
}

void CatalogFeed::on_entry(const v1::CatalogEntry& entry) {
  changed_ = true;
  tail_.push_back(entry.SerializeAsString());
  tail_bytes_ += sizeof(std::string) + tail_.back().size();
  // Keep the entries that are about to be sent. Otherwise a burst of changes would make every
  // follower load a snapshot.
  const auto needs_oldest = [this](const auto& follower) {
    return follower.second.sent == tail_begin_;
  };
  while (tail_bytes_ > options_.tail_bytes && std::ranges::none_of(followers_, needs_oldest)) {
    tail_bytes_ -= sizeof(std::string) + tail_.front().size();
    tail_begin_ = CatalogIndex(entry.index() + 1 - tail_.size());
    tail_.pop_front();
  }
}

void CatalogFeed::on_reset() {
  changed_ = true;
  tail_.clear();
  tail_bytes_ = 0;
  tail_begin_ = state_.index();
  for (auto& [peer, follower] : followers_) follower.snapshot_due = true;
}

void CatalogFeed::end_iteration() {
  if (!changed_) return;
  changed_ = false;
  PackedEntries snapshot;  // built at most once and shared by all followers
  for (auto& [peer, follower] : followers_) update(peer, follower, snapshot);
}

void CatalogFeed::update(PeerId peer, Follower& follower, PackedEntries& snapshot) {
  // A follower that subscribed while it was ahead of this node has not diverged if this node has
  // since caught up with it. Replies must wait for it again.
  if (follower.applied == kDiverged && !options_.leads && state_.contains(follower.subscribed_at)) {
    follower.applied = follower.subscribed_at.index;
  }
  if (follower.snapshot_due || follower.sent < tail_begin_) {
    if (snapshot.empty()) snapshot = state_.snapshot(options_.snapshot_changes);
    send_snapshot(peer, snapshot);
  } else if (follower.sent < state_.index()) {
    send_tail(peer, follower.sent);
  } else if (follower.reply_due && follower.sent == state_.index()) {
    send(peer, {}, standing_);
  } else {
    return;
  }
  follower.sent = state_.index();
  follower.reply_due = false;
  follower.snapshot_due = false;
}

void CatalogFeed::send_tail(PeerId peer, CatalogIndex after) {
  v1::CatalogFeed feed;
  std::size_t bytes = 0;
  // The follower lacks the newest `missing` entries, which are at the end of the cache `tail_`.
  const std::size_t missing = state_.index().value - after.value;
  for (auto entry = tail_.end() - static_cast<std::ptrdiff_t>(missing); entry != tail_.end();
       ++entry) {
    SEGUE_CHECK(feed.add_entries()->ParseFromString(*entry));
    bytes += entry->size();
    if (bytes < options_.feed_bytes || std::next(entry) == tail_.end()) continue;
    // Send a partial batch. Mark it UNSURE, so that the follower does not consider its catalog up
    // to date before the last batch arrives.
    send(peer, std::exchange(feed, {}), v1::CATALOG_STANDING_UNSURE);
    bytes = 0;
  }
  send(peer, std::move(feed), standing_);
}

void CatalogFeed::send_snapshot(PeerId peer, const PackedEntries& snapshot) {
  std::size_t remaining = snapshot.size();
  for (v1::CatalogEntry entry : snapshot) {
    v1::CatalogFeed feed;
    *feed.add_entries() = std::move(entry);
    feed.set_snapshot(true);
    feed.set_snapshot_end(--remaining == 0);
    send(peer, std::move(feed), standing_);
  }
}

void CatalogFeed::send(PeerId peer, v1::CatalogFeed feed, v1::CatalogStanding standing) {
  feed.set_standing(standing);
  feed.set_index(state_.index().value);
  state_.epochs().describe(followers_.at(peer).sent, feed);
  feed.set_history(state_.position().history);
  output_.catalog_feed(peer, std::move(feed));
}

}  // namespace segue::node
