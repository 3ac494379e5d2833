#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <vector>

#include "common/catalog/catalog_state.h"
#include "node/peer/peer_output.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Tells followers (routers, other nodes) what changes in the catalog: entries from where they are,
/// or the whole as a snapshot when they are too far back. Keeps the latest entries for that. Holds
/// the answers to operations until all followers act by what they tell. No I/O; reactor's thread.
class CatalogFeed {
 public:
  struct Options {
    std::size_t tail_bytes = 4 << 20;  // of the entries kept
    std::size_t feed_bytes = 1 << 20;  // of one message of the feed, about
    std::size_t snapshot_changes = 5'000;
    /// The state is the leader's: a follower that is ahead of it has another history, and gets a
    /// snapshot. Otherwise it just waits.
    bool leads = false;
  };

  /// The references outlive the feed.
  CatalogFeed(const Options& options, const CatalogState& state, PeerOutput& output)
      : options_(options), state_(state), output_(output), tail_begin_(state.index()) {}

  /// Of the state.
  CatalogPosition position() const { return state_.position(); }
  /// Answered in the next end_turn(), if with nothing new.
  void follow(PeerId peer, const CatalogPosition& after);
  void on_peer_lost(PeerId peer);
  /// The follower acts by the catalog up to there.
  void on_applied(PeerId peer, CatalogIndex index);
  /// What is to be said of the leader's catalog; all followers hear of a change, in the next
  /// end_turn().
  void set_standing(v1::CatalogStanding standing);
  /// Sends the leader's answer to an operation when every follower has applied the catalog up to
  /// the index that it names: whoever hears of it finds the same everywhere. A follower that hangs
  /// is waited for until its link ends; one that does not follow this catalog is not.
  void answer(PeerId peer, v1::CatalogReply reply);
  /// The entry was applied to the state.
  void on_entry(const v1::CatalogEntry& entry);
  /// The state was replaced by a snapshot.
  void on_reset();
  /// Sends what followers do not have; once in every turn of the loop.
  void end_turn();

 private:
  struct Follower {
    CatalogIndex sent;
    /// The highest there is: it has another history, will not act by this one, and is not waited
    /// for.
    CatalogIndex applied;
    bool answer_due = true;
    bool snapshot_due = false;
  };

  struct Held {
    PeerId peer;
    v1::CatalogReply reply;
  };

  void release_answers();
  void update(PeerId peer, Follower& follower, std::vector<v1::CatalogEntry>& snapshot);
  void send_tail(PeerId peer, CatalogIndex after);
  void send_snapshot(PeerId peer, const std::vector<v1::CatalogEntry>& snapshot);
  void send(PeerId peer, v1::CatalogFeed feed);

  Options options_;
  const CatalogState& state_;
  PeerOutput& output_;
  std::map<PeerId, Follower> followers_;
  std::deque<Held> answers_;  // in the order of their indexes
  std::deque<v1::CatalogEntry> tail_;
  std::size_t tail_bytes_ = 0;
  CatalogIndex tail_begin_;  // the tail has everything after it
  v1::CatalogStanding standing_ = v1::CATALOG_STANDING_WHOLE;
  bool changed_ = false;
};

}  // namespace segue::node
