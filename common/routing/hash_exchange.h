#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "common/routing/exchange_router.h"

namespace segue {

/// The "x-consistent-hash" exchange: routes each message to one target. Binding keys are weights
/// from 1 to 1,000. Adding or removing a binding moves only that binding's keys. Hashes the routing
/// key, unless the argument `hash-header` or `hash-property` selects another value. A missing value
/// hashes as empty.
///
/// Each binding has 8 points on a hash ring per unit of weight. A key is hashed to 21 ring
/// positions, and the point that most closely follows any of them wins. The busiest destination
/// then gets about 1.05 times the average load. See Appleton and O'Reilly, "Multi-Probe Consistent
/// Hashing", 2015.
class HashExchange final : public ExchangeRouter {
 public:
  static constexpr int kMaxWeight = 1000;

  explicit HashExchange(const FieldValues& arguments);

  Status bind(const ExchangeBinding& binding) override;
  void unbind(BindingNumber number) override;
  void match(const RoutedMessage& message, std::vector<RouteTarget>& targets) override;
  bool uses_properties() const override { return source_ != Source::kRoutingKey; }
  std::size_t binding_count() const override { return bindings_.size(); }

  static Status check_arguments(const FieldValues& arguments);
  static Status check_binding(std::string_view routing_key);

 private:
  enum class Source { kRoutingKey, kHeader, kMessageId, kCorrelationId, kTimestamp };
  struct Binding {
    RouteTarget target;
    std::string target_name;
    std::uint32_t weight = 0;
  };
  struct Point {
    std::uint64_t position = 0;
    RouteTarget target;
    // NOLINTNEXTLINE(modernize-use-nullptr): false positive on a defaulted comparison
    auto operator<=>(const Point&) const = default;
  };

  std::string_view text_of(const RoutedMessage& message);
  void compile();
  RouteTarget target_of(std::string_view text) const;

  Source source_ = Source::kRoutingKey;
  std::string header_;
  std::unordered_map<BindingNumber, Binding> bindings_;
  std::vector<Point> ring_;  // the consistent-hash ring, sorted by position
  bool stale_ = false;
  std::string scratch_;
};

}  // namespace segue
