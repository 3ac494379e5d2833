#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <unordered_map>

#include "common/base/bytes.h"

namespace segue {

/// Counts memory for as long as anything refers to it. A buffer counts in full and once, however
/// many of its slices exist.
///
/// One thread uses the account. What it has charged may be released on any thread, and may outlive
/// the account.
class MemoryAccount {
 public:
  /// Counts a number of bytes until it is destroyed.
  class Charge {
   public:
    Charge(const MemoryAccount& account, std::uint64_t bytes)
        : used_(account.used_), bytes_(bytes) {
      used_->fetch_add(bytes, std::memory_order_relaxed);
    }
    Charge(Charge&&) = default;
    Charge& operator=(Charge&&) = delete;
    ~Charge() {
      if (used_ != nullptr) used_->fetch_sub(bytes_, std::memory_order_relaxed);
    }

   private:
    std::shared_ptr<std::atomic<std::uint64_t>> used_;  // null after a move
    std::uint64_t bytes_;
  };

  /// Returns the same slice, and counts its buffer plus `extra` bytes until the result and all its
  /// slices are destroyed. The result also keeps the charges that `bytes` has in other accounts,
  /// unless this account already counts the buffer. Requires a non-empty slice.
  SharedBytes charge(const SharedBytes& bytes, std::size_t extra = 0);

  /// add() and remove() count other memory. The caller must remove every byte that it adds.
  void add(std::uint64_t bytes) { used_->fetch_add(bytes, std::memory_order_relaxed); }
  void remove(std::uint64_t bytes) { used_->fetch_sub(bytes, std::memory_order_relaxed); }
  std::uint64_t used() const { return used_->load(std::memory_order_relaxed); }

 private:
  using Buffer = SharedBytes::Buffer;
  struct ChargedBuffer;

  const std::shared_ptr<std::atomic<std::uint64_t>> used_ =
      std::make_shared<std::atomic<std::uint64_t>>(0);
  /// By the original buffer. Expired entries are removed when the size reaches `prune_at_`, because
  /// a buffer may be released on another thread.
  std::unordered_map<const Buffer*, std::weak_ptr<const Buffer>> charged_;
  std::size_t prune_at_ = 0;
};

}  // namespace segue
