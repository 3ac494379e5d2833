#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <unordered_set>
#include <vector>

#include "common/routing/exchange_router.h"
#include "common/routing/string_map.h"

namespace segue {

/// The "headers" exchange. Each binding argument is a condition: the message must have a header
/// with the same name, type and value. A void argument matches any value.
///
/// `x-match` selects whether "all" or "any" of the conditions must hold. With no conditions, "all"
/// always matches and "any" never does. Arguments starting with "x-" are ignored unless `x-match`
/// is "all-with-x" or "any-with-x".
///
/// To keep lookups fast, an "all" binding is indexed under just one of its conditions: the one with
/// the fewest bindings so far.
class HeadersExchange final : public ExchangeRouter {
 public:
  Status bind(const ExchangeBinding& binding) override;
  void unbind(BindingNumber number) override;
  void match(const RoutedMessage& message, std::vector<RouteTarget>& targets) override;
  bool uses_properties() const override { return true; }
  std::size_t binding_count() const override { return bindings_.size(); }

  static Status check(const FieldValues& arguments);

 private:
  struct Condition {
    std::string name;
    std::string value;  // the required header value, serialized; empty matches any value
  };
  struct Binding {
    RouteTarget target;
    bool all = true;
    std::vector<Condition> conditions;
    /// This binding's keys in the `by_condition_` index. Used to remove those entries on unbind.
    std::vector<std::string> found_by;
  };
  using Numbers = std::unordered_set<BindingNumber>;

  /// Checks the bindings whose ids are in `numbers` against a message's `headers`, and appends the
  /// destination of each match to `targets`.
  void take(const Numbers& numbers, const FieldValues& headers, std::vector<RouteTarget>& targets);
  static bool holds(const Condition& condition, const FieldValues& headers);

  std::unordered_map<BindingNumber, Binding> bindings_;
  StringMap<Numbers> by_condition_;
  Numbers unconditional_;
};

}  // namespace segue
