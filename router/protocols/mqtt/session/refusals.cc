#include "router/protocols/mqtt/session/refusals.h"

#include <chrono>
#include <iterator>

namespace segue::router::mqtt {

void Refusals::add(const Key& client, std::string address, std::string reason) {
  remove(client);
  if (entries_.size() == kMaxEntries) remove(entries_.front().client);
  entries_.push_back({client, std::move(address), std::move(reason), time_.now});
  by_client_.emplace(client, std::prev(entries_.end()));
}

void Refusals::remove(const Key& client) {
  if (const auto found = by_client_.extract(client)) entries_.erase(found.mapped());
}

void Refusals::describe(const Key& client, v1::ListSessionsOk& page) const {
  const auto found = by_client_.find(client);
  if (found == by_client_.end()) return;
  const Entry& entry = *found->second;
  v1::MqttRefusal& refusal = *page.mutable_refusal();
  refusal.set_address(entry.address);
  refusal.set_reason(entry.reason);
  refusal.set_age_ms(
      static_cast<std::uint64_t>((time_.now - entry.refused_at) / std::chrono::milliseconds(1)));
}

}  // namespace segue::router::mqtt
