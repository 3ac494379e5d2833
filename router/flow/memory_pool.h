#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>

namespace segue::router {

class Reservation;

/// An amount of memory that virtual hosts share. Each may hold as much as remains free, so one
/// alone gets half, and a newcomer always finds room. This is the dynamic threshold of Choudhury
/// and Hahne (1998). Not thread-safe.
class MemoryPool {
 public:
  MemoryPool() = default;
  MemoryPool(const MemoryPool&) = delete;
  MemoryPool& operator=(const MemoryPool&) = delete;

  /// Changes the size. Existing reservations may exceed the new one.
  void set_capacity(std::uint64_t bytes);
  std::uint64_t capacity() const { return capacity_; }
  std::uint64_t used() const { return used_; }
  std::uint64_t reserved_by(std::string_view vhost) const;

  /// Returns how much more the virtual host may take before it holds as much as is free.
  std::uint64_t room_for(std::string_view vhost) const;
  /// Returns true if the virtual host holds no more than is free.
  bool is_within_share(std::string_view vhost) const { return reserved_by(vhost) <= free(); }
  /// Returns true if the virtual host may take `bytes` for one message.
  bool fits(std::string_view vhost, std::uint64_t bytes) const {
    return bytes <= free() && is_within_share(vhost);
  }
  /// Takes the memory whether or not it fits(). The result must not outlive the pool.
  Reservation reserve(std::string_view vhost, std::uint64_t bytes);

  /// Returns true if memory has become free since the previous call.
  bool take_released();
  /// Forgets the virtual hosts without a reservation.
  void prune();

 private:
  friend class Reservation;
  struct Account {
    MemoryPool& pool;
    std::uint64_t bytes = 0;
  };

  std::uint64_t free() const { return capacity_ - std::min(capacity_, used_); }

  std::map<std::string, std::shared_ptr<Account>, std::less<>> accounts_;
  std::uint64_t capacity_ = 0;
  std::uint64_t used_ = 0;
  bool has_released_ = false;
};

/// Holds memory of one virtual host in a MemoryPool, until it is destroyed. Not thread-safe.
class Reservation {
 public:
  /// Holds nothing, and belongs to no pool.
  Reservation() = default;
  Reservation(Reservation&& other) noexcept;
  Reservation& operator=(Reservation&& other) noexcept;
  ~Reservation() { release(); }

  std::uint64_t bytes() const { return bytes_; }
  /// Returns null for a default or moved-from object.
  const MemoryPool* pool() const { return account_ == nullptr ? nullptr : &account_->pool; }
  /// Takes more memory from the same pool. Requires a pool().
  void grow(std::uint64_t bytes);
  /// Moves `bytes`, which must not exceed bytes(), into the result.
  Reservation split(std::uint64_t bytes);

 private:
  friend class MemoryPool;

  void release();

  std::shared_ptr<MemoryPool::Account> account_;
  std::uint64_t bytes_ = 0;
};

}  // namespace segue::router
