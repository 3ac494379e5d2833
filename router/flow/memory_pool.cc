#include "router/flow/memory_pool.h"

#include <utility>

#include "common/base/check.h"

namespace segue::router {

void MemoryPool::set_capacity(std::uint64_t bytes) {
  has_released_ |= bytes > capacity_;
  capacity_ = bytes;
}

std::uint64_t MemoryPool::reserved_by(std::string_view vhost) const {
  const auto found = accounts_.find(vhost);
  return found == accounts_.end() ? 0 : found->second->bytes;
}

std::uint64_t MemoryPool::room_for(std::string_view vhost) const {
  // Taking memory also shrinks what is free, so only half of the difference is available.
  return (free() - std::min(free(), reserved_by(vhost))) / 2;
}

Reservation MemoryPool::reserve(std::string_view vhost, std::uint64_t bytes) {
  auto found = accounts_.find(vhost);
  if (found == accounts_.end())
    found = accounts_.emplace(vhost, std::make_shared<Account>(Account{*this})).first;
  Reservation reservation;
  reservation.account_ = found->second;
  reservation.grow(bytes);
  return reservation;
}

bool MemoryPool::take_released() {
  return std::exchange(has_released_, false);
}

void MemoryPool::prune() {
  std::erase_if(accounts_, [](const auto& entry) { return entry.second.use_count() == 1; });
  std::uint64_t reserved = 0;
  for (const auto& [vhost, account] : accounts_) reserved += account->bytes;
  SEGUE_CHECK(reserved == used_);
}

Reservation::Reservation(Reservation&& other) noexcept
    : account_(std::move(other.account_)), bytes_(std::exchange(other.bytes_, 0)) {}

Reservation& Reservation::operator=(Reservation&& other) noexcept {
  release();
  account_ = std::move(other.account_);
  bytes_ = std::exchange(other.bytes_, 0);
  return *this;
}

void Reservation::grow(std::uint64_t bytes) {
  bytes_ += bytes;
  account_->bytes += bytes;
  account_->pool.used_ += bytes;
}

Reservation Reservation::split(std::uint64_t bytes) {
  SEGUE_CHECK(bytes <= bytes_);
  bytes_ -= bytes;
  Reservation part;
  part.account_ = account_;
  part.bytes_ = bytes;
  return part;
}

void Reservation::release() {
  if (bytes_ == 0) return;
  SEGUE_CHECK(bytes_ <= account_->bytes && account_->bytes <= account_->pool.used_);
  account_->bytes -= bytes_;
  account_->pool.used_ -= std::exchange(bytes_, 0);
  account_->pool.has_released_ = true;
}

}  // namespace segue::router
