#pragma once

#include <compare>
#include <cstdint>

#include "common/base/ids.h"

namespace segue {

/// A process-local id that CompiledExchanges gives to an exchange. Never reused.
using ExchangeNumber = StrongId<struct ExchangeNumberTag, std::uint64_t>;

/// A binding's destination: a queue or an exchange. Queues sort before exchanges.
class RouteTarget {
 public:
  // NOLINTNEXTLINE(google-explicit-constructor)
  constexpr RouteTarget(QueueId queue) : value_(queue.value) {}
  // NOLINTNEXTLINE(google-explicit-constructor)
  constexpr RouteTarget(ExchangeNumber exchange) : value_(kExchange | exchange.value) {}

  constexpr bool is_queue() const { return (value_ & kExchange) == 0; }
  constexpr QueueId queue() const { return QueueId(value_ & ~kBestEffort); }
  /// Marks the target of a best-effort binding (see Destination). Requires a queue.
  constexpr void set_best_effort() { value_ |= kBestEffort; }
  constexpr bool is_best_effort() const { return (value_ & kBestEffort) != 0; }
  constexpr ExchangeNumber exchange() const { return ExchangeNumber(value_ & ~kExchange); }
  // NOLINTNEXTLINE(modernize-use-nullptr): false positive on a defaulted comparison
  constexpr auto operator<=>(const RouteTarget&) const = default;

 private:
  static constexpr std::uint64_t kExchange = std::uint64_t{1} << 63;
  static constexpr std::uint64_t kBestEffort = std::uint64_t{1} << 62;

  std::uint64_t value_;
};

}  // namespace segue
