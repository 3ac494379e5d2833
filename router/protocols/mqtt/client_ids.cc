#include "router/protocols/mqtt/client_ids.h"

#include <algorithm>
#include <set>

#include "router/catalog/connection_fences.h"

namespace segue::router::mqtt {

namespace {

constexpr int kClaimsPerAnnouncement = 2000;
// Claims accumulate while another router does not answer. Beyond this number, the oldest are
// dropped.
constexpr std::size_t kMaxUnannouncedClaims = 20'000;

v1::ClientIdClaim claim_of(const Client& client) {
  v1::ClientIdClaim claim;
  claim.set_vhost(client.vhost);
  claim.set_client_id(client.id);
  claim.set_epoch(client.fence->epoch());
  claim.set_clean_start(client.clean_start);
  if (client.scope == FenceScope::kOwnUser) claim.set_principal(client.principal.key());
  return claim;
}

}  // namespace

void ClientIds::claim(Claimant& claimant) {
  v1::ClientIdClaim made = claim_of(claimant.client());
  displace(made);
  claimants_.emplace(key_of(claimant), &claimant);
  if (claimant.awaits_routers()) announce(std::move(made));
}

void ClientIds::announce(v1::ClientIdClaim claim) {
  unannounced_.push_back(std::move(claim));
  if (unannounced_.size() > kMaxUnannouncedClaims) unannounced_.pop_front();
}

void ClientIds::release(Claimant& claimant) {
  const auto [first, end] = claimants_.equal_range(key_of(claimant));
  claimants_.erase(
      std::find_if(first, end, [&](const auto& one) { return one.second == &claimant; }));
  wake(key_of(claimant));
}

void ClientIds::on_will_finished(const Client& client) {
  const Key key(client.vhost, client.id);
  // A successor cancels the retries of the will. One at another router repeats its claim.
  for (auto [entry, end] = claimants_.equal_range(key); entry != end; ++entry)
    wills_.on_claim(claim_of(entry->second->client()));
  wake(key);
}

void ClientIds::wake(const Key& key) {
  for (auto [entry, end] = claimants_.equal_range(key); entry != end; ++entry)
    entry->second->on_id_released();
  if (awaited_.empty()) return;
  auto awaited = awaited_.extract({std::string(key.first), std::string(key.second)});
  if (awaited && std::ssize(released_) < kClaimsPerAnnouncement)
    released_.insert(std::move(awaited));
}

bool ClientIds::has_predecessor(const Claimant& claimant) const {
  return must_wait(claim_of(claimant.client()));
}

bool ClientIds::must_wait(const v1::ClientIdClaim& claim) const {
  const auto [first, end] = claimants_.equal_range({claim.vhost(), claim.client_id()});
  const auto is_displaced = [&](const auto& one) { return displaces(claim, one.second->client()); };
  return std::any_of(first, end, is_displaced) || wills_.is_publishing(claim);
}

void ClientIds::displace(const v1::ClientIdClaim& claim) {
  for (auto [entry, end] = claimants_.equal_range({claim.vhost(), claim.client_id()}); entry != end;
       ++entry) {
    if (displaces(claim, entry->second->client())) entry->second->displace(&claim);
  }
  wills_.on_claim(claim);
}

void ClientIds::on_claims(const v1::RouterQuery& query, v1::Reply& reply) {
  std::uint32_t index = 0;
  for (const v1::ClientIdClaim& claim : query.claims()) {
    services_.fences.clock().observe(claim.epoch());
    displace(claim);
    if (must_wait(claim)) {
      reply.add_waiting_claims(index);
      awaited_.emplace(claim.vhost(), claim.client_id());
    }
    ++index;
  }
  for (const v1::ClientIdClaim& id : query.released()) {
    for (auto [entry, end] = claimants_.equal_range({id.vhost(), id.client_id()}); entry != end;
         ++entry) {
      if (entry->second->awaits_routers()) announce(claim_of(entry->second->client()));
    }
  }
}

void ClientIds::displace_all() {
  for (const auto& [key, claimant] : claimants_) claimant->displace(nullptr);
}

// ---- announcements

ClientIds::Claimant* ClientIds::find_waiting(const v1::ClientIdClaim& claim) const {
  for (auto [entry, end] = claimants_.equal_range({claim.vhost(), claim.client_id()}); entry != end;
       ++entry) {
    Claimant& claimant = *entry->second;
    if (claimant.client().fence->epoch() == claim.epoch() && claimant.awaits_routers())
      return &claimant;
  }
  return nullptr;
}

void ClientIds::on_tick() {
  std::set<Claimant*> repeated;  // a claim can be listed several times
  for (v1::ClientIdClaim& claim : std::exchange(to_repeat_, {})) {
    Claimant* const claimant = find_waiting(claim);
    if (claimant != nullptr && repeated.insert(claimant).second) announce(std::move(claim));
  }
}

bool ClientIds::end_iteration() {
  if (announcing_ || (unannounced_.empty() && released_.empty())) return false;
  v1::RouterQuery query;
  for (const auto& [vhost, client_id] : std::exchange(released_, {})) {
    v1::ClientIdClaim& id = *query.add_released();
    id.set_vhost(vhost);
    id.set_client_id(client_id);
  }
  for (; !unannounced_.empty() && query.claims_size() < kClaimsPerAnnouncement;
       unannounced_.pop_front()) {
    *query.add_claims() = std::move(unannounced_.front());
  }
  announcing_ = true;
  services_.peers.announce(query,
                           [this, query](RouterPeers::Replies& replies, const v1::Reply& all) {
                             announcing_ = false;
                             on_replies(query, replies, !all.missing_routers().empty());
                           });
  return true;
}

void ClientIds::on_replies(const v1::RouterQuery& query, const RouterPeers::Replies& replies,
                           bool is_missing_replies) {
  std::set<std::uint32_t> waiting;
  for (const auto& [router, reply] : replies)
    waiting.insert(reply.waiting_claims().begin(), reply.waiting_claims().end());
  const bool has_asked_all =
      std::ranges::all_of(services_.catalog.state().routers().endpoints(), [&](const auto& router) {
        return replies.contains(router.first) || router.first == services_.peers.router_id();
      });
  std::uint32_t index = 0;
  for (const v1::ClientIdClaim& claim : query.claims()) {
    if (waiting.contains(index++) || is_missing_replies) {
      to_repeat_.push_back(claim);
    } else if (Claimant* const claimant = find_waiting(claim)) {
      claimant->on_announced(has_asked_all ? Takeover::kComplete : Takeover::kRouterUnreachable);
    }
  }
}

}  // namespace segue::router::mqtt
