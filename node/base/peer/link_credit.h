#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <unordered_map>
#include <vector>

#include "common/base/size_class.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

class CreditClaim;

/// The delivery credit that one router has granted to this node, and the claims that wait for it.
/// See docs/design/flow-control.md.
///
/// Each virtual host has *standing credit*, which its sessions may spend up to a cap. A message
/// that does not fit waits in one of two wait queues. If its session holds no message of the same
/// size class, it waits in the virtual host's queue, for which this object sends a demand to the
/// router. Otherwise it waits in its session's queue until the client has read more.
///
/// Reactor thread only.
class LinkCredit {
 public:
  LinkCredit() = default;
  LinkCredit(const LinkCredit&) = delete;
  LinkCredit& operator=(const LinkCredit&) = delete;

  /// Gives the credit to waiting claims, and wakes them.
  void on_grant(const v1::CreditGrant& grant);
  void on_recall(const v1::CreditRecall& recall);
  /// Wakes the claims whose sessions have room again. Call once per loop iteration, before the
  /// deliveries.
  void begin_deliveries();
  bool has_pending_work() const { return !changed_sessions_.empty() || has_events(); }
  /// Ends the waits for messages that are gone, and returns unused grants. Call every 100 ms.
  void on_tick();

  bool has_events() const { return !events_.empty() || !changed_hosts_.empty(); }
  /// Returns the demands and returns for the router. Call after the deliveries.
  std::vector<v1::ConsumerEvent> take_events();

 private:
  friend class CreditClaim;

  /// Claims by their tickets, and therefore in the order in which they began to wait.
  using WaitQueue = std::map<std::uint64_t, CreditClaim*>;
  struct Credit {
    std::uint64_t grant = 0;  // see v1::CreditGrant.id
    std::uint64_t bytes = 0;
  };
  struct HostQueue {
    WaitQueue claims;
    std::uint64_t bytes = 0;           // that all of the claims want
    std::uint64_t demand = 0;          // the number of the unanswered demand, or 0
    std::uint64_t demanded_bytes = 0;  // see v1::CreditDemand.bytes
    int ticks = 0;                     // since the queue was last empty

    /// Returns true if the router needs more than a round trip to serve the queue.
    bool is_slow() const { return ticks >= 2; }
  };
  /// A virtual host.
  struct Host {
    std::string name;
    Credit standing;
    std::uint64_t session_cap = 0;   // see v1::CreditGrant.session_bytes
    std::uint64_t unearned_cap = 0;  // see v1::CreditGrant.unearned_bytes
    BySizeClass<HostQueue> wait_queues;
    std::size_t claims = 0;
    bool is_changed = false;  // listed in `changed_hosts_`
  };
  /// A client's session at the router.
  struct Session {
    std::uint64_t id = 0;
    /// The bytes that have recently left the router, as of `read_at_tick`. They earn a higher cap.
    std::uint64_t read_bytes = 0;
    std::uint64_t read_at_tick = 0;
    std::uint64_t sent_bytes = 0;  // that have not left the router yet
    /// The same by size class, plus the bytes that claims await from the router or have been given.
    BySizeClass<std::uint64_t> claimed_bytes{};
    BySizeClass<WaitQueue> wait_queues;
    WaitQueue woken;  // the claims from `wait_queues` that may try again in this loop iteration
    std::size_t claims = 0;
    bool is_changed = false;  // listed in `changed_sessions_`
  };

  Host& host_of(std::string_view name);
  /// Returns how many bytes the session's client has read recently. The count decays with a
  /// half-life of half a second, so a client that stops reading loses its higher cap.
  std::uint64_t recently_read(const Session& session) const;
  /// Serves the claims of `queue` in order from `credit`, and wakes them. Stops at the first claim
  /// that needs more than remains.
  static void distribute(HostQueue& queue, Credit& credit);
  void wake_claims(Session& session);
  void update_demand(Host& host, SizeClass size_class);
  /// Sends v1::CreditWaits.
  void report_waits();
  void give_back(const Credit& credit);
  void note_change(Host& host);
  void note_change(Session& session);

  std::map<std::string, Host, std::less<>> hosts_;
  std::unordered_map<std::uint64_t, Session> sessions_;
  WaitQueue allowed_;  // the claims that have been given credit, and have not spent it
  std::vector<Host*> changed_hosts_;
  std::vector<std::uint64_t> changed_sessions_;
  std::vector<v1::ConsumerEvent> events_;
  std::uint64_t last_ticket_ = 0;
  std::uint64_t last_reported_ticket_ = 0;  // `last_ticket_` at the previous report_waits()
  std::uint64_t last_demand_ = 0;
  std::uint64_t ticks_ = 0;
};

}  // namespace segue::node
