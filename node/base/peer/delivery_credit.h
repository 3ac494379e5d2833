#pragma once

#include <algorithm>
#include <map>
#include <memory>
#include <utility>

#include "node/base/peer/credit_claim.h"
#include "node/base/peer/peer_output.h"

namespace segue::node {

/// Owns the LinkCredit of each router, and sends its events. Reactor thread only.
class DeliveryCredit {
 public:
  /// `output` must outlive this object.
  explicit DeliveryCredit(PeerOutput& output) : output_(output) {}

  /// Returns the peer's credit, which is empty at first.
  const std::shared_ptr<LinkCredit>& of(PeerId peer) {
    std::shared_ptr<LinkCredit>& link = links_[peer];
    if (link == nullptr) link = std::make_shared<LinkCredit>();
    return link;
  }
  /// Returns false for a peer that is unknown or lost.
  bool has(PeerId peer) const { return links_.contains(peer); }
  /// Forgets the peer's credit. Its remaining claims are never woken.
  void on_peer_lost(PeerId peer) { links_.erase(peer); }

  /// These four apply to every link. See LinkCredit.
  void begin_deliveries() {
    for (const auto& [peer, link] : links_) link->begin_deliveries();
  }
  void end_deliveries() {
    for (const auto& [peer, link] : links_) {
      if (!link->has_events()) continue;
      for (v1::ConsumerEvent& event : link->take_events())
        output_.consumer_event(peer, std::move(event));
    }
  }
  bool has_pending_work() const {
    return std::ranges::any_of(links_,
                               [](const auto& link) { return link.second->has_pending_work(); });
  }
  void on_tick() {
    for (const auto& [peer, link] : links_) link->on_tick();
  }

 private:
  PeerOutput& output_;
  std::map<PeerId, std::shared_ptr<LinkCredit>> links_;
};

}  // namespace segue::node
