#include "router/flow/standing_credit.h"

#include <algorithm>
#include <bit>

#include "common/base/check.h"

namespace segue::router {

namespace {

/// Limits both an account's credit and the cap of a session. Grants and receipts travel behind the
/// publishes on their link. With half of this, a consumer of 1 MiB messages falls behind.
constexpr std::uint64_t kMaxStandingBytes = 8 << 20;
/// An account ends after this time without a delivery. The next one then needs a round trip.
constexpr Duration kMaxUnusedTime = std::chrono::minutes(10);

}  // namespace

void StandingCredit::provide(Node& node, const std::string& vhost, std::uint64_t missed_bytes) {
  std::uint64_t& grant = grants_[{node.id, vhost}];
  if (grant == 0) {
    grant = ++last_grant_;
    accounts_.emplace(grant, Account{&node, vhost, pool_.reserve(vhost, 0), time_.now});
  }
  Account& account = accounts_.at(grant);
  account.used_at = time_.now;
  account.recent_bytes += std::min(missed_bytes, kMaxStandingBytes);
  top_up(grant, account);
}

StandingCredit::Account* StandingCredit::find(const Node& node, std::uint64_t grant,
                                              std::uint64_t bytes) {
  const auto found = accounts_.find(grant);
  if (found == accounts_.end()) return nullptr;
  Account& account = found->second;
  return account.node == &node && bytes <= account.credit.bytes() ? &account : nullptr;
}

Reservation StandingCredit::take_spent(const Node& node, std::uint64_t grant, std::uint64_t bytes) {
  Account* const account = find(node, grant, bytes);
  if (account == nullptr) return {};
  bytes_ -= bytes;
  Reservation spent = account->credit.split(bytes);
  account->used_at = time_.now;
  account->recent_bytes += bytes;
  if (account->credit.bytes() <= account->refill_below) top_up(grant, *account);
  return spent;
}

Reservation StandingCredit::take_returned(const Node& node, std::uint64_t grant,
                                          std::uint64_t bytes) {
  Account* const account = find(node, grant, bytes);
  if (account == nullptr) return {};
  bytes_ -= bytes;
  return account->credit.split(bytes);
}

std::uint64_t StandingCredit::available_to(const Account& account) const {
  return pool_.room_for(account.vhost) + account.credit.bytes();
}

std::uint64_t StandingCredit::target_of(const Account& account) const {
  if (time_.now > account.used_at + kMaxUnusedTime) return 0;
  // All accounts together get a third of the pool. Idle ones share half of that equally.
  const std::uint64_t total = pool_.capacity() / 3;
  const std::uint64_t needed =
      std::max(total / 2 / accounts_.size(), account.recent_bytes + account.earlier_bytes);
  const std::uint64_t left_by_others = total - std::min(total, bytes_ - account.credit.bytes());
  // Taking only half of what is left keeps some credit for the next account and the next session.
  return std::min({kMaxStandingBytes, needed, left_by_others / 2, available_to(account) / 2});
}

void StandingCredit::top_up(std::uint64_t grant, Account& account) {
  const std::uint64_t target = target_of(account);
  account.refill_below = target - target / 4;
  // Each session that stops reading lowers the cap, so that many of them still leave some room.
  const std::uint64_t session_cap = std::min(kMaxStandingBytes, available_to(account) / 4);
  const std::uint64_t missing = target - std::min(target, account.credit.bytes());
  const bool is_low = missing > 0 && account.credit.bytes() <= account.refill_below;
  // Once sessions hold a sixth of the pool, only those that have shown that they read get more.
  const std::uint64_t spare = pool_.capacity() / 6;
  const std::uint64_t unearned_cap =
      std::min(session_cap, spare - std::min(spare, pool_.used() - bytes_));
  if (!is_low && std::bit_width(session_cap) == std::bit_width(account.session_cap) &&
      std::bit_width(unearned_cap) == std::bit_width(account.unearned_cap))
    return;
  account.session_cap = session_cap;
  account.unearned_cap = unearned_cap;
  account.credit.grow(missing);
  bytes_ += missing;
  v1::CreditGrant message;
  message.set_id(grant);
  message.set_vhost(account.vhost);
  message.set_bytes(missing);
  message.set_session_bytes(session_cap);
  message.set_unearned_bytes(unearned_cap);
  account.node->outbox.grant(std::move(message));
}

void StandingCredit::review() {
  std::uint64_t unspent = 0;
  for (const auto& [grant, account] : accounts_) unspent += account.credit.bytes();
  SEGUE_CHECK(unspent == bytes_ && bytes_ <= pool_.used());
  for (auto next = accounts_.begin(); next != accounts_.end();) {
    Account& account = next->second;
    const std::uint64_t target = target_of(account);
    const std::uint64_t credit = account.credit.bytes();
    if (credit == 0 && time_.now > account.used_at + kMaxUnusedTime) {
      grants_.erase({account.node->id, account.vhost});
      next = accounts_.erase(next);
      continue;
    }
    if (credit > target + target / 4) account.node->outbox.recall(account.vhost, credit - target);
    // The pool may have room again, which an idle node would not notice.
    if (target > 0) top_up(next->first, account);
    account.earlier_bytes = std::exchange(account.recent_bytes, 0);
    ++next;
  }
}

void StandingCredit::on_node_down(const Node& node) {
  std::erase_if(accounts_, [&](const auto& entry) {
    const Account& account = entry.second;
    if (account.node != &node) return false;
    bytes_ -= account.credit.bytes();
    grants_.erase({node.id, account.vhost});
    return true;
  });
}

}  // namespace segue::router
