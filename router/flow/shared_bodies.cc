#include "router/flow/shared_bodies.h"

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

SharedBytes SharedBodies::add(const SharedBytes& bodies, std::uint64_t consumer,
                              Reservation memory) {
  if (bodies.empty()) return bodies;
  const std::uint64_t fingerprint = fingerprint_of(bodies.view());
  const Entry*& similar = by_fingerprint_[fingerprint];
  // The cap of its session bounds one consumer's messages, so comparing them would only cost time.
  if (similar != nullptr && (consumer == 0 || consumer != similar->consumer) &&
      are_equal(similar->bodies, bodies))
    return similar->bodies;
  // A new owner counts only the router's references. The node may be in the same process.
  similar = &entries_.emplace_back(
      Entry{consumer, fingerprint, SharedBytes::adopt(bodies, bodies.owner()->allocated_bytes),
            std::move(memory)});
  return similar->bodies;
}

void SharedBodies::release_unused(TimePoint now) {
  std::size_t checks = std::min(entries_.size(), kChecksPerCall);
  if (now >= next_full_check_) {
    next_full_check_ = now + kFullCheckInterval;
    checks = entries_.size();
  }
  for (; checks > 0; --checks) {
    const Entry& entry = entries_.front();
    if (entry.bodies.owner().use_count() > 1) {
      entries_.splice(entries_.end(), entries_, entries_.begin());
      continue;
    }
    const auto listed = by_fingerprint_.find(entry.fingerprint);
    if (listed != by_fingerprint_.end() && listed->second == &entry) by_fingerprint_.erase(listed);
    entries_.pop_front();
  }
}

}  // namespace segue::router
