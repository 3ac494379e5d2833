#pragma once

#include <fmt/core.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <utility>

#include "common/base/status.h"

namespace segue::router::api {

/// The memory that one request has taken from the budget of all requests. The destructor returns
/// it. Different charges may be used on different threads.
class MemoryCharge {
 public:
  /// The bytes that are still free.
  using Budget = std::shared_ptr<std::atomic<std::int64_t>>;

  explicit MemoryCharge(Budget budget) : budget_(std::move(budget)) {}
  ~MemoryCharge() { set(0); }
  MemoryCharge(const MemoryCharge&) = delete;
  MemoryCharge& operator=(const MemoryCharge&) = delete;

  /// Adds `bytes` to the charge. Returns RESOURCE_ERROR with `advice` if the budget is exhausted.
  Status add(std::size_t bytes, const char* advice = "use page and page_size") {
    const auto amount = static_cast<std::int64_t>(bytes);
    bytes_ += amount;
    if ((*budget_ -= amount) >= 0) return {};
    return Status(Code::kResourceError,
                  fmt::format("the router has too little memory for this request; {}, retry later, "
                              "or raise the router's memory_limit",
                              advice));
  }
  /// Replaces the charge, even if that overdraws the budget.
  void set(std::size_t bytes) {
    const auto amount = static_cast<std::int64_t>(bytes);
    *budget_ += std::exchange(bytes_, amount) - amount;
  }

 private:
  const Budget budget_;
  std::int64_t bytes_ = 0;
};

}  // namespace segue::router::api
