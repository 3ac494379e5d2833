#include "router/login/login_queue.h"

#include <algorithm>
#include <chrono>

#include "common/text/ip_address.h"

namespace segue::router {

namespace {

constexpr Duration kFailedLoginRetention = std::chrono::seconds(30);
// A new address goes before those that were served in this many turns. The head start is finite,
// so that a stream of new addresses cannot starve the others.
constexpr std::int64_t kHeadStartTurns = 256;

}  // namespace

void LoginQueue::add(SessionId id, const Credentials& credentials) {
  auto& [network, address] = *addresses_.try_emplace(host_network(credentials.address)).first;
  if (address.waiting.empty()) {
    address.position =
        order_.emplace(address.last_turn.value_or(turns_ - kHeadStartTurns), network);
  }
  address.waiting.emplace(id, credentials.user);
}

void LoginQueue::remove(SessionId id, const Credentials& credentials) {
  const auto entry = addresses_.find(host_network(credentials.address));
  if (entry != addresses_.end()) erase(entry, id);
}

void LoginQueue::erase(Addresses::iterator entry, SessionId id) {
  Address& address = entry->second;
  if (address.waiting.erase(id) == 0 || !address.waiting.empty()) return;
  order_.erase(address.position);
  if (address.failed_user.empty()) addresses_.erase(entry);
}

std::optional<LoginQueue::Turn> LoginQueue::take(TimePoint now) {
  const auto next = std::ranges::find_if(order_, [&](const auto& candidate) {
    return addresses_.at(candidate.second).paused_until <= now;
  });
  if (next == order_.end()) return std::nullopt;
  const auto entry = addresses_.find(next->second);
  Address& address = entry->second;
  Turn turn{address.waiting.begin()->first};
  if (turn.id > address.in_order_through) {
    const auto other = std::ranges::find_if(
        address.waiting, [&](const auto& login) { return login.second != address.failed_user; });
    if (other != address.waiting.end()) turn = {other->first, other->first != turn.id};
  }
  order_.erase(next);
  address.last_turn = ++turns_;
  address.position = order_.emplace(turns_, entry->first);
  erase(entry, turn.id);
  return turn;
}

void LoginQueue::on_failure(Turn turn, const Credentials& credentials, Duration cost,
                            TimePoint now) {
  Address& address = addresses_[host_network(credentials.address)];
  address.paused_until = std::max(address.paused_until + cost, now) + kPauseAfterFailure;
  address.last_turn = turns_;
  address.failed_user = credentials.user;
  if (turn.overtook && !address.waiting.empty())
    address.in_order_through = address.waiting.rbegin()->first;
}

void LoginQueue::on_tick(TimePoint now) {
  if (now < next_sweep_) return;
  next_sweep_ = now + kFailedLoginRetention;
  std::erase_if(addresses_, [&](const auto& entry) {
    return entry.second.waiting.empty() && entry.second.paused_until + kFailedLoginRetention < now;
  });
}

}  // namespace segue::router
