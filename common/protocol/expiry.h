#pragma once

#include <algorithm>
#include <cstdint>
#include <limits>
#include <optional>
#include <string_view>

namespace segue {

/// Means that no TTL is set. All times in this file are in milliseconds.
inline constexpr std::int64_t kNoExpiration = -1;
/// The maximum TTL: ten years.
inline constexpr std::int64_t kMaxExpirationMs = 3650ll * 24 * 60 * 60 * 1000;
inline constexpr std::int64_t kNever = std::numeric_limits<std::int64_t>::max();

/// Parses Properties.expiration. Returns nullopt unless it is a decimal from 0 to kMaxExpirationMs.
std::optional<std::int64_t> parse_expiration(std::string_view text);

/// Extracts the TTL from a serialized MessageHeader. Returns kNoExpiration if it is absent or
/// invalid.
std::int64_t find_expiration(std::string_view header);

/// The latest delivery time that a delayed message may request: the end of the year 9999.
inline constexpr std::int64_t kLatestDeliverAtMs = 253'402'300'799'999;

/// The properties that decide when a message is delivered. find_times() extracts them from a
/// serialized MessageHeader and treats invalid values as unset.
struct MessageTimes {
  std::int64_t expiration = kNoExpiration;
  std::int64_t delay_ms = 0;
  std::int64_t deliver_at_ms = 0;
  std::uint32_t priority = 0;
  /// True if the header has extra_routing_keys. Noting it here saves a second scan of each header.
  bool has_extra_keys = false;

  /// Returns the earliest delivery time for a message that arrived at `arrived_ms`.
  std::int64_t due(std::int64_t arrived_ms) const {
    return std::max(arrived_ms + delay_ms, deliver_at_ms);
  }
};
MessageTimes find_times(std::string_view header);

/// Computes message expiry times for one queue.
struct ExpiryRule {
  std::int64_t ttl_ms = kNoExpiration;  // the queue's x-message-ttl
  /// A message that was stored without an arrival time has its TTL counted from this time.
  std::int64_t unknown_arrival_ms = 0;

  /// Returns when a message expires, or kNever. The shorter of the message's TTL (`own`) and the
  /// queue's TTL applies. `arrived` is the enqueue time in Unix milliseconds, or 0 if unknown.
  std::int64_t due(std::int64_t arrived, std::int64_t own) const {
    std::int64_t left = own;
    if (left < 0 || (ttl_ms >= 0 && ttl_ms < left)) left = ttl_ms;
    if (left < 0) return kNever;
    const std::int64_t from = arrived == 0 ? unknown_arrival_ms : arrived;
    return from > kNever - left ? kNever : from + left;
  }
  bool operator==(const ExpiryRule&) const = default;
};

}  // namespace segue
