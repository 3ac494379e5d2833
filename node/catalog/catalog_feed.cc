#include "node/catalog/catalog_feed.h"

#include <algorithm>
#include <limits>
#include <utility>

#include "common/base/check.h"

namespace segue::node {

namespace {
constexpr CatalogIndex kDiverged{std::numeric_limits<std::uint64_t>::max()};
}  // namespace

void CatalogFeed::follow(PeerId peer, const CatalogPosition& after) {
  // A snapshot in progress continues, because the follower could not tell where a new one begins.
  Follower& follower = followers_[peer];
  follower.sent = after.index;
  follower.subscribed_at = after;
  const bool is_ahead = options_.leads && after.index > state_.index();
  follower.applied = state_.contains(after) ? after.index : kDiverged;
  follower.snapshot_due = is_ahead;
  follower.reply_due = true;
  follower.answer_due = false;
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
  if (follower == followers_.end()) return;
  changed_ |= std::exchange(follower->second.answer_due, false);
  if (follower->second.applied == kDiverged) return;
  follower->second.applied = index;
  release_replies();
}

void CatalogFeed::set_freshness(v1::CatalogFreshness freshness) {
  if (freshness == freshness_) return;
  freshness_ = freshness;
  changed_ = true;
  for (auto& [peer, follower] : followers_) follower.reply_due = true;
}

void CatalogFeed::reply_when_applied(PeerId peer, v1::CatalogReply reply) {
  pending_replies_.push_back({peer, std::move(reply)});
  release_replies();
}

std::optional<CatalogIndex> CatalogFeed::awaited_index() const {
  if (pending_replies_.empty()) return std::nullopt;
  return CatalogIndex(pending_replies_.front().reply.outcome().index());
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
  snapshot_.reset();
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
  snapshot_.reset();
  tail_.clear();
  tail_bytes_ = 0;
  tail_begin_ = state_.index();
  for (auto& [peer, follower] : followers_) follower.snapshot_due = true;
}

void CatalogFeed::end_iteration() {
  if (!std::exchange(changed_, false)) return;
  for (auto& [peer, follower] : followers_) update(peer, follower);
}

void CatalogFeed::update(PeerId peer, Follower& follower) {
  // A follower that subscribed while it was ahead of this node has not diverged if this node has
  // since caught up with it. Replies must wait for it again.
  if (follower.applied == kDiverged && !options_.leads && state_.contains(follower.subscribed_at)) {
    follower.applied = follower.subscribed_at.index;
  }
  if (follower.answer_due) return;
  const CatalogIndex sent_before = follower.sent;
  v1::CatalogFeed feed;
  if (follower.snapshot || follower.snapshot_due || follower.sent < tail_begin_) {
    add_snapshot_part(follower, feed);
  } else if (follower.sent < state_.index()) {
    add_tail(follower, feed);
  } else if (!follower.reply_due || follower.sent > state_.index()) {
    return;
  }
  const bool lags = follower.snapshot || follower.snapshot_due || follower.sent < state_.index();
  follower.reply_due = false;
  follower.answer_due = lags;
  // The follower must not consider its catalog up to date before the last message arrives.
  const bool is_partial = lags && freshness_ == v1::CATALOG_FRESHNESS_CURRENT;
  feed.set_freshness(is_partial ? v1::CATALOG_FRESHNESS_UNKNOWN : freshness_);
  feed.set_index(state_.index().value);
  state_.epochs().describe(sent_before, feed);
  feed.set_catalog_id(state_.position().catalog_id);
  output_.catalog_feed(peer, std::move(feed));
}

void CatalogFeed::add_tail(Follower& follower, v1::CatalogFeed& feed) const {
  for (std::size_t bytes = 0; bytes < options_.feed_bytes && follower.sent < state_.index();) {
    // The follower lacks the newest entries, which are at the end of the cache.
    const std::string& entry = tail_[tail_.size() - (state_.index().value - follower.sent.value)];
    SEGUE_CHECK(feed.add_entries()->ParseFromString(entry));
    bytes += entry.size();
    ++follower.sent.value;
  }
}

void CatalogFeed::add_snapshot_part(Follower& follower, v1::CatalogFeed& feed) {
  if (!follower.snapshot) {
    follower.snapshot = snapshot_.lock();
    if (!follower.snapshot) {
      snapshot_ = follower.snapshot =
          std::make_shared<PackedEntries>(state_.snapshot(options_.snapshot_changes));
    }
    follower.next_part = follower.snapshot->begin();
    follower.snapshot_due = false;
  }
  *feed.add_entries() = *follower.next_part;
  ++follower.next_part;
  feed.set_snapshot(true);
  feed.set_snapshot_end(follower.next_part == follower.snapshot->end());
  if (feed.snapshot_end()) follower.sent = std::exchange(follower.snapshot, nullptr)->last_index();
}

}  // namespace segue::node
