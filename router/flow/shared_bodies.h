#pragma once

#include <cstdint>
#include <list>
#include <unordered_map>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "router/flow/memory_pool.h"

namespace segue::router {

/// Keeps the reservations of delivered bodies for as long as anything in the router refers to them.
/// Keeps only one copy of equal bodies, so that a message for many receivers takes the memory of
/// one. Not thread-safe.
class SharedBodies {
 public:
  /// Returns the bytes to use in the place of `bodies`. If the router has them already, `memory` is
  /// released at once. `consumer` is the subscription that receives them, or 0 for a reply.
  SharedBytes add(const SharedBytes& bodies, std::uint64_t consumer, Reservation memory);
  bool empty() const { return entries_.empty(); }
  /// Frees the bodies to which nothing else refers. Call in each loop iteration, because most calls
  /// check only some of the bodies.
  void release_unused(TimePoint now);

 private:
  struct Entry {
    std::uint64_t consumer;
    std::uint64_t fingerprint;
    SharedBytes bodies;
    Reservation memory;
  };

  std::list<Entry> entries_;  // in the order of their next check
  std::unordered_map<std::uint64_t, const Entry*> by_fingerprint_;
  TimePoint next_full_check_{};
};

}  // namespace segue::router
