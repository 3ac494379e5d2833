#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "common/routing/exchange_router.h"

namespace segue {

/// The "x-consistent-hash" exchange: routes each message to one target. Binding keys are weights,
/// and a target has the largest weight of its bindings. Hashes the first routing key, unless the
/// argument `hash-header` or `hash-property` selects another value. A missing value hashes as
/// empty.
///
/// Each target has 8 points on a hash ring per unit of weight. A key is hashed to 21 ring
/// positions, and the point that most closely follows any of them wins. The busiest destination
/// then gets about 1.05 times the average load. See Appleton and O'Reilly, "Multi-Probe Consistent
/// Hashing", 2015.
///
/// If the weights add up to more than kMaxExactWeight, the points per unit are halved until the
/// ring is small enough. Adding or removing a target moves only that target's keys, unless it
/// changes the number of halvings.
///
/// Also serves as the "x-modulus-hash" exchange, whose bindings all have the weight 1.
class HashExchange final : public ExchangeRouter {
 public:
  static constexpr std::uint64_t kMaxExactWeight = 50'000;

  /// Creates an "x-modulus-hash" exchange.
  HashExchange() : weighted_(false) {}
  explicit HashExchange(const FieldValues& arguments);

  Status bind(const ExchangeBinding& binding) override;
  void unbind(BindingNumber number) override;
  std::uint64_t match_step(const RoutedMessage& message, std::size_t step,
                           std::vector<RouteTarget>& targets) override;
  std::size_t cache_bytes() const override { return ring_.capacity() * sizeof(Point); }
  void drop_cache() override;
  bool uses_properties() const override { return source_ != Source::kRoutingKey; }
  std::size_t binding_count() const override { return bindings_.size(); }

  static Status check_arguments(const FieldValues& arguments);
  static Status check_binding(std::string_view routing_key);

 private:
  enum class Source { kRoutingKey, kHeader, kMessageId, kCorrelationId, kTimestamp };
  struct Binding {
    RouteTarget target;
    std::uint32_t weight = 0;
  };
  struct Member {
    std::string name;
    std::multiset<std::uint32_t> weights;  // one for each binding

    std::uint64_t weight() const { return weights.empty() ? 0 : *weights.rbegin(); }
  };
  struct Point {
    std::uint64_t position = 0;
    RouteTarget target;
    // NOLINTNEXTLINE(modernize-use-nullptr): false positive on a defaulted comparison
    auto operator<=>(const Point&) const = default;
  };

  std::string_view text_of(const RoutedMessage& message);
  void on_weight_changed(RouteTarget target, std::uint64_t before, std::uint64_t after);
  /// Brings the ring up to date. Returns the work done.
  std::uint64_t compile();
  void add_points(RouteTarget target, const Member& member);
  RouteTarget target_of(std::string_view text) const;

  bool weighted_ = true;
  Source source_ = Source::kRoutingKey;
  std::string header_;
  std::unordered_map<BindingNumber, Binding> bindings_;
  std::map<RouteTarget, Member> members_;
  std::uint64_t total_weight_ = 0;
  std::vector<Point> ring_;  // the consistent-hash ring, sorted by position; empty until it is used
  int halvings_ = 0;
  std::set<RouteTarget> changed_;  // the targets whose points in ring_ are outdated
  std::string scratch_;
};

}  // namespace segue
