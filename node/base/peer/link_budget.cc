#include "node/base/peer/link_budget.h"

#include <utility>

namespace segue::node {

void LinkBudget::resize(std::uint64_t limit, std::uint64_t sessions) {
  common_ = limit / 2;
  share_ = std::max<std::uint64_t>(1, limit / 2 / std::max<std::uint64_t>(1, sessions));
  to_visit_ = waiting_.size();
}

const std::shared_ptr<LinkBudget::Tenant>& LinkBudget::tenant_of(std::string_view vhost) {
  if (const auto found = tenants_.find(vhost); found != tenants_.end()) return found->second;
  std::erase_if(tenants_, [](const auto& entry) { return entry.second.use_count() == 1; });
  return tenants_.emplace(vhost, std::make_shared<Tenant>()).first->second;
}

LinkBudget::Session& LinkBudget::join(std::uint64_t session, std::string_view vhost) {
  Session& joined = sessions_[session];
  if (joined.consumers++ == 0) joined.tenant = tenant_of(vhost);
  return joined;
}

void LinkBudget::leave(std::uint64_t session) {
  const auto found = sessions_.find(session);
  if (--found->second.consumers == 0) sessions_.erase(found);
}

bool LinkBudget::has_headroom(Tenant& tenant, std::uint64_t bytes) {
  // A virtual host may hold as much as it leaves free below the ceiling. One that is alone thus
  // gets a quarter more than the pool. A large message stops earlier, and leaves room for smaller
  // ones.
  const std::uint64_t ceiling = 2 * (common_ + common_ / 4);
  const std::uint64_t reserve = std::min(4 * bytes, ceiling / 2);
  if (tenant.bytes == 0 || tenant.bytes + bytes_ + reserve < ceiling) return true;
  tenant.waits = true;
  return false;
}

bool LinkBudget::has_headroom(std::string_view vhost, std::uint64_t bytes) {
  return has_headroom(*tenant_of(vhost), bytes);
}

std::set<std::string> LinkBudget::take_congested_vhosts() {
  const auto waiting = std::ranges::max_element(tenants_, {}, [](const auto& entry) {
    return std::pair(entry.second->waits, entry.second->bytes);
  });
  if (waiting == tenants_.end() || !waiting->second->waits) return {};
  for (auto& [name, tenant] : tenants_) tenant->waits = false;
  to_visit_ = waiting_.size();
  const auto bytes_of = [](const auto& entry) { return entry.second->bytes; };
  return {waiting->first, std::ranges::max_element(tenants_, {}, bytes_of)->first};
}

std::uint64_t LinkBudget::lend(std::string_view vhost, std::uint64_t bytes) {
  if (!lends_) return 0;
  const Loan& loan = loans_[++last_loan_] = {tenant_of(vhost), bytes};
  loan.tenant->bytes += bytes;
  bytes_ += bytes;
  return last_loan_;
}

void LinkBudget::end_loan(std::uint64_t number) {
  const auto loan = loans_.extract(number);
  if (!loan) return;
  loan.mapped().tenant->bytes -= loan.mapped().bytes;
  bytes_ -= loan.mapped().bytes;
  to_visit_ = waiting_.size();
}

}  // namespace segue::node
