#include "router/protocols/mqtt/client_ids.h"

#include <algorithm>

#include "router/monitoring/router_peers.h"

namespace segue::router::mqtt {

namespace {

constexpr int kClaimsPerAnnouncement = 2000;
// Claims accumulate while another router does not answer. Beyond this number, the oldest are
// dropped.
constexpr std::size_t kMaxUnannouncedClaims = 20'000;

}  // namespace

bool displaces(const v1::ClientIdClaim& claim, const Client& client) {
  return client.connected_us < claim.connected_us() &&
         (claim.principal().empty() || claim.principal() == client.principal.key());
}

v1::ClientIdClaim ClientIds::claim(Holder& holder, const Session& session) {
  const Client& client = holder.client();
  v1::ClientIdClaim made;
  made.set_vhost(client.vhost);
  made.set_client_id(client.id);
  made.set_connected_us(client.connected_us);
  made.set_clean_start(client.clean_start);
  const Rights rights = services_.core.rights_of(session);
  const std::string queue = session_queue_name(client.id);
  if (!rights.is_anonymous() && !(rights.may(client.vhost, Rights::Right::kRead, queue) &&
                                  rights.may(client.vhost, Rights::Right::kConfigure, queue))) {
    made.set_principal(client.principal.key());
  }
  // A provisional login may rest on a catalog that lacks the users that other routers know.
  if (!session.provisional_login()) unannounced_.push_back(made);
  if (unannounced_.size() > kMaxUnannouncedClaims) unannounced_.pop_front();
  // At this router, the claim is the newest whatever the clock says.
  made.set_connected_us(INT64_MAX);
  on_claim(made);
  holders_.emplace(key_of(holder), &holder);
  return made;
}

void ClientIds::release(Holder& holder) {
  for (auto [entry, end] = holders_.equal_range(key_of(holder)); entry != end;) {
    if (entry->second != &holder) entry->second->on_id_released();
    entry = entry->second == &holder ? holders_.erase(entry) : std::next(entry);
  }
}

bool ClientIds::has_predecessor(const Holder& holder) const {
  const auto [first, end] = holders_.equal_range(key_of(holder));
  return std::any_of(first, end, [](const auto& entry) { return entry.second->is_displaced(); });
}

void ClientIds::on_claim(const v1::ClientIdClaim& claim) {
  for (auto [entry, end] = holders_.equal_range({claim.vhost(), claim.client_id()}); entry != end;
       ++entry) {
    if (displaces(claim, entry->second->client())) entry->second->displace(&claim);
  }
}

void ClientIds::displace_all() {
  for (const auto& [key, holder] : holders_) holder->displace(nullptr);
}

void ClientIds::on_tick() {
  if (announcing_ || unannounced_.empty()) return;
  v1::RouterQuery query;
  for (; !unannounced_.empty() && query.claims_size() < kClaimsPerAnnouncement;
       unannounced_.pop_front()) {
    *query.add_claims() = std::move(unannounced_.front());
  }
  announcing_ = true;
  services_.peers.gather(std::move(query),
                         [this](RouterPeers::Replies&, const v1::Reply&) { announcing_ = false; });
}

}  // namespace segue::router::mqtt
