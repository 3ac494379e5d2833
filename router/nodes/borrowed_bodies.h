#pragma once

#include <cstdint>
#include <list>
#include <unordered_map>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "segue/v1/peer.pb.h"

namespace segue::router {

/// Tracks the bodies that one node has sent with a v1::NodeDelivery.loan, until the router no
/// longer needs their memory. Keeps only one copy of equal bodies, so that a message for many
/// receivers takes the memory of one. Not thread-safe.
class BorrowedBodies {
 public:
  /// Returns the bytes to use in the place of `bodies`, which are those of `delivery`.
  SharedBytes receive(const v1::NodeDelivery& delivery, const SharedBytes& bodies) {
    return delivery.loan() == 0 ? bodies : borrow(delivery, bodies);
  }
  bool empty() const { return loans_.empty() && returned_.empty(); }
  /// Frees the bodies to which nothing else refers. Returns the loans that have ended since the
  /// previous call. Call in each loop iteration, because most calls check only some of the bodies.
  std::vector<std::uint64_t> take_returned(TimePoint now);

 private:
  struct Loan {
    std::uint64_t number;
    std::uint64_t consumer;
    std::uint64_t fingerprint;
    SharedBytes bodies;
  };

  SharedBytes borrow(const v1::NodeDelivery& delivery, const SharedBytes& bodies);

  std::list<Loan> loans_;  // in the order of their next check
  std::unordered_map<std::uint64_t, const Loan*> by_fingerprint_;
  std::vector<std::uint64_t> returned_;
  TimePoint next_full_check_{};
};

}  // namespace segue::router
