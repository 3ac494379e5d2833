#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/catalog/catalog_state.h"
#include "node/base/peer/peer_output.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Sends catalog changes to followers (routers and other nodes). A follower gets the entries it
/// lacks from a cache of recent entries, or a snapshot if it lags too far. Also delays the reply to
/// each operation until all followers have applied it. Does no I/O. Reactor thread only.
class CatalogFeed {
 public:
  struct Options {
    std::size_t tail_bytes = 4 << 20;  // max size of the cache of recent entries
    /// Entries are sent to a follower in batches of up to about this many bytes.
    std::size_t feed_bytes = 64 << 10;
    int snapshot_changes = 5'000;
    /// True if this node is the catalog leader. If a follower has a newer catalog, the leader still
    /// sends it a snapshot. Other nodes send it nothing until their own catalog catches up.
    bool leads = false;
  };

  /// The references must outlive this object.
  CatalogFeed(const Options& options, const CatalogState& state, PeerOutput& output)
      : options_(options), state_(state), output_(output), tail_begin_(state.index()) {}

  const CatalogState& state() const { return state_; }
  /// Subscribes `peer` to catalog changes. `after` is the catalog version that the peer already
  /// has. A peer that is up to date gets an empty update as confirmation. A peer that lags gets one
  /// message for each call of on_applied().
  void follow(PeerId peer, const CatalogPosition& after);
  /// Returns true if `peer` subscribed with a catalog version that this node did not have.
  bool has_diverged(PeerId peer) const;
  /// Returns true if `peer` follows this catalog and has applied it through `index`.
  bool has_applied(PeerId peer, CatalogIndex index) const;
  /// Returns the last index that `peer` has applied, or nullopt if it is not a follower. The index
  /// is UINT64_MAX if the follower has diverged.
  std::optional<CatalogIndex> applied_by(PeerId peer) const;
  /// Defers the replies to changes after `limit`, until the limit is raised.
  void set_completion_limit(CatalogIndex limit);
  /// Changes Options::leads.
  void set_leads(bool leads) { options_.leads = leads; }
  void on_peer_lost(PeerId peer);
  /// Records that the follower has applied the catalog through `index`.
  void on_applied(PeerId peer, CatalogIndex index);
  /// Sets whether the leader's catalog is known to be up to date. If the value changes, the next
  /// end_iteration() sends it to all followers.
  void set_freshness(v1::CatalogFreshness freshness);
  /// Sends the reply to a catalog change once every follower has applied that change. The client
  /// then sees the change through any router. A stalled follower delays the reply until its link
  /// closes. Does not wait for followers that are ahead of the leader or hold an unrelated catalog.
  void reply_when_applied(PeerId peer, v1::CatalogReply reply);
  /// Returns the index that the oldest delayed reply waits for, or nullopt if there is none.
  std::optional<CatalogIndex> awaited_index() const;
  /// Queues `entry` for the followers. Requires that this node's catalog already includes it.
  void on_entry(const v1::CatalogEntry& entry);
  /// Schedules sending the entire catalog to every follower. Call after this node's catalog has
  /// been replaced.
  void on_reset();
  /// Sends each follower one batch of the entries that it lacks, or one part of a snapshot. Call
  /// once per loop iteration.
  void end_iteration();

 private:
  struct Follower {
    /// The last catalog index sent to the follower.
    CatalogIndex sent;
    /// The last catalog index that the follower has applied. UINT64_MAX means that the follower's
    /// catalog conflicts with this node's. Replies never wait for such a follower.
    CatalogIndex applied;
    CatalogPosition subscribed_at;
    bool reply_due = true;
    bool snapshot_due = false;
    bool answer_due = false;                        // the next message waits for on_applied()
    std::shared_ptr<const PackedEntries> snapshot;  // null unless one is being sent
    PackedEntries::Iterator next_part{};
  };

  struct PendingReply {
    PeerId peer;
    v1::CatalogReply reply;
  };

  void release_replies();
  void update(PeerId peer, Follower& follower);
  /// These functions add the next entries to `feed`, and advance the follower's position.
  void add_tail(Follower& follower, v1::CatalogFeed& feed) const;
  void add_snapshot_part(Follower& follower, v1::CatalogFeed& feed);

  Options options_;
  const CatalogState& state_;
  PeerOutput& output_;
  std::map<PeerId, Follower> followers_;
  std::deque<PendingReply> pending_replies_;  // in catalog index order
  CatalogIndex completion_limit_{UINT64_MAX};
  std::deque<std::string> tail_;  // serialized, because a parsed entry is ten times as large
  std::size_t tail_bytes_ = 0;
  CatalogIndex tail_begin_;  // tail_ holds every entry after this index
  v1::CatalogFreshness freshness_ = v1::CATALOG_FRESHNESS_CURRENT;
  std::weak_ptr<const PackedEntries> snapshot_;  // of the current state, while a follower uses it
  bool changed_ = false;
};

}  // namespace segue::node
