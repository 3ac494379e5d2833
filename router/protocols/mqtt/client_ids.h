#pragma once

#include <deque>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "router/monitoring/router_peers.h"
#include "router/protocols/mqtt/publish/wills.h"

namespace segue::router::mqtt {

/// Knows the client id of each connection of this router, and ends a connection when a newer one
/// claims its id. Announces the claims to the other routers in batches, and repeats each until its
/// predecessors and their wills have finished there. Not thread-safe.
///
/// This only lets the predecessors finish first. The nodes' fences stop those that do not. See
/// docs/design/mqtt.md.
class ClientIds {
 public:
  class Claimant {
   public:
    virtual ~Claimant() = default;
    /// The id, the virtual host and the fence must not change until release().
    virtual const Client& client() const = 0;
    /// Starts to close the connection. `claim` is null if the router is stopping. May be repeated.
    virtual void displace(const v1::ClientIdClaim* claim) = 0;
    /// Returns true while the connection waits for on_announced().
    virtual bool awaits_routers() const = 0;
    /// Reports that no router which could be asked has a predecessor left.
    virtual void on_announced(Takeover result) = 0;
    /// Reports that has_predecessor() may have become false.
    virtual void on_id_released() = 0;
  };

  explicit ClientIds(Services& services) : services_(services) {}

  Wills& wills() { return wills_; }

  /// Adds a connection whose login has ended, and displaces the earlier ones.
  void claim(Claimant& claimant);
  void release(Claimant& claimant);
  /// Returns true while this router has a connection that the claimant displaces, or its will.
  bool has_predecessor(const Claimant& claimant) const;
  /// Displaces the connections that another router's claims replace, and adds the claims that must
  /// wait to `reply`.
  void on_claims(const v1::RouterQuery& query, v1::Reply& reply);
  void displace_all();
  void on_tick();
  /// Announces the new claims and releases. Returns true if it did.
  bool end_iteration();
  bool empty() const { return claimants_.empty(); }
  std::size_t size() const { return claimants_.size(); }

 private:
  using Key = std::pair<std::string_view, std::string_view>;  // the virtual host and the client id

  static Key key_of(const Claimant& claimant) {
    return {claimant.client().vhost, claimant.client().id};
  }
  void displace(const v1::ClientIdClaim& claim);
  bool must_wait(const v1::ClientIdClaim& claim) const;
  void on_will_finished(const Client& client);
  /// Tells the claims that may wait for it that a connection or a will with this id has finished.
  void wake(const Key& key);
  void announce(v1::ClientIdClaim claim);
  /// Returns the connection that has made the claim, if it still waits for the other routers.
  Claimant* find_waiting(const v1::ClientIdClaim& claim) const;
  void on_replies(const v1::RouterQuery& query, const RouterPeers::Replies& replies,
                  bool is_missing_replies);

  Services& services_;
  Wills wills_{services_, [this](const Client& client) { on_will_finished(client); }};
  std::multimap<Key, Claimant*> claimants_;
  std::deque<v1::ClientIdClaim> unannounced_;
  /// The claims that are repeated on the next tick, in case no release is announced for them.
  std::deque<v1::ClientIdClaim> to_repeat_;
  /// The ids for which this router has made a claim wait, and those of them that it has released
  /// since its last announcement.
  std::set<std::pair<std::string, std::string>> awaited_;
  std::set<std::pair<std::string, std::string>> released_;
  bool announcing_ = false;
};

}  // namespace segue::router::mqtt
