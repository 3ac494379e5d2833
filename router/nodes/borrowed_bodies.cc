#include "router/nodes/borrowed_bodies.h"

#include <algorithm>
#include <string_view>
#include <utility>

#include "common/base/checksum.h"

namespace segue::router {

namespace {

constexpr std::size_t kChecksPerCall = 32;
constexpr Duration kFullCheckInterval = std::chrono::milliseconds(10);

/// Returns a hash of the size and of a few samples. A hash of everything would slow down the many
/// bodies that have only one receiver.
std::uint64_t fingerprint_of(std::string_view bytes) {
  constexpr std::size_t kSamples = 8;
  constexpr std::size_t kSampleBytes = 128;
  std::uint64_t hash = bytes.size();
  for (std::size_t i = 0; i < kSamples; ++i)
    hash = xxh3_64(bytes.substr(bytes.size() / kSamples * i, kSampleBytes), hash);
  return xxh3_64(bytes.substr(bytes.size() - std::min(bytes.size(), kSampleBytes)), hash);
}

bool are_equal(const SharedBytes& one, const SharedBytes& other) {
  return one.size() == other.size() && (one.data() == other.data() || one.view() == other.view());
}

}  // namespace

SharedBytes BorrowedBodies::borrow(const v1::NodeDelivery& delivery, const SharedBytes& bodies) {
  if (bodies.empty()) {
    returned_.push_back(delivery.loan());
    return bodies;
  }
  const std::uint64_t fingerprint = fingerprint_of(bodies.view());
  const Loan*& similar = by_fingerprint_[fingerprint];
  // The window of one consumer bounds its messages, so comparing them would only cost time.
  if (similar != nullptr &&
      (delivery.consumer() == 0 || delivery.consumer() != similar->consumer) &&
      are_equal(similar->bodies, bodies)) {
    returned_.push_back(delivery.loan());
    return similar->bodies;
  }
  // A new owner counts only the router's references. The node may be in the same process.
  similar = &loans_.emplace_back(Loan{delivery.loan(), delivery.consumer(), fingerprint,
                                      SharedBytes::adopt(bodies, bodies.owner()->allocated_bytes)});
  return similar->bodies;
}

std::vector<std::uint64_t> BorrowedBodies::take_returned(TimePoint now) {
  std::size_t checks = std::min(loans_.size(), kChecksPerCall);
  if (now >= next_full_check_) {
    next_full_check_ = now + kFullCheckInterval;
    checks = loans_.size();
  }
  for (; checks > 0; --checks) {
    const Loan& loan = loans_.front();
    if (loan.bodies.owner().use_count() > 1) {
      loans_.splice(loans_.end(), loans_, loans_.begin());
      continue;
    }
    const auto listed = by_fingerprint_.find(loan.fingerprint);
    if (listed != by_fingerprint_.end() && listed->second == &loan) by_fingerprint_.erase(listed);
    returned_.push_back(loan.number);
    loans_.pop_front();
  }
  return std::exchange(returned_, {});
}

}  // namespace segue::router
