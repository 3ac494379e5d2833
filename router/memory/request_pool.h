#pragma once

#include <cstdint>
#include <memory>
#include <unordered_map>

#include "router/base/ids.h"
#include "segue/v1/client.pb.h"

namespace segue::router {

/// Shares a fixed amount of memory among the pending requests of all sessions. A session may hold
/// only as much as remains free, but always one small request. Not thread-safe.
class RequestPool {
 public:
  /// Holds memory until its last copy is destroyed, even if the session has ended by then. Must
  /// not outlive the pool.
  using Reservation = std::shared_ptr<void>;

  explicit RequestPool(std::uint64_t bytes) : limit_(bytes) {}

  /// Reserves the memory for `request`. Returns null if the session has used up its share.
  Reservation reserve(SessionId session, const v1::Request& request);

 private:
  const std::uint64_t limit_;
  std::uint64_t total_ = 0;
  std::unordered_map<SessionId, std::uint64_t> reserved_;
};

}  // namespace segue::router
