#include "router/api/request_budget.h"

#include <fmt/format.h>

#include "router/base/errors.h"

namespace segue::router::api {

Result<std::shared_ptr<RequestBudget::Charge>> RequestBudget::admit(const std::string& user,
                                                                    bool is_administrator) {
  const std::lock_guard lock(mutex_);
  const auto account = accounts_.try_emplace(is_administrator ? "" : user).first;
  const std::size_t own = account->second.requests;
  // The last eighth of the connections remains for logins and administrators.
  if (!is_administrator && (total_.requests + own >= limit_.requests ||
                            total_.requests >= limit_.requests - limit_.requests / 8)) {
    if (own == 0) accounts_.erase(account);
    return Status(Code::kResourceError,
                  fmt::format("the API is handling {} requests, {} of them for this user; retry "
                              "later, or send fewer requests at once",
                              total_.requests, own));
  }
  ++account->second.requests;
  ++total_.requests;
  return std::make_shared<Charge>(shared_from_this(), account);
}

RequestBudget::Charge::~Charge() {
  const std::lock_guard lock(budget_->mutex_);
  record(0);
  --budget_->total_.requests;
  if (--account_->second.requests == 0) budget_->accounts_.erase(account_);
}

Status RequestBudget::Charge::add(std::size_t bytes, const char* advice) {
  const std::lock_guard lock(budget_->mutex_);
  const std::size_t limit = budget_->limit_.bytes;
  const std::size_t total = budget_->total_.bytes + bytes;
  const std::size_t own = account_->second.bytes + bytes;
  // One request may use all free memory, because it keeps only a fraction while it waits for its
  // client. Small responses of the user's other requests do not take that away.
  const bool is_alone = account_->second.bytes - bytes_ <= limit / 64;
  const bool fits = account_->first.empty() ? total <= limit || own <= limit / 2
                                            : total + (is_alone ? 0 : own) <= limit;
  if (!fits) {
    return Status(Code::kResourceError,
                  fmt::format("the router has too little memory for this request; {}, retry later, "
                              "or raise the router's memory_limit",
                              advice));
  }
  record(bytes_ + bytes);
  return {};
}

void RequestBudget::Charge::set(std::size_t bytes) {
  const std::lock_guard lock(budget_->mutex_);
  record(bytes);
}

void RequestBudget::Charge::record(std::size_t bytes) {
  budget_->total_.bytes = budget_->total_.bytes - bytes_ + bytes;
  account_->second.bytes = account_->second.bytes - bytes_ + bytes;
  bytes_ = bytes;
}

}  // namespace segue::router::api
