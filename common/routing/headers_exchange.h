#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "common/routing/exchange_router.h"
#include "common/routing/string_map.h"
#include "common/routing/target_set.h"

namespace segue {

/// The "headers" exchange. Each binding argument is a condition: the message must have a header
/// with the same name, type and value. A void argument matches any value. As in RabbitMQ, a byte
/// array can equal a string, and a timestamp can equal an integer.
///
/// `x-match` selects whether "all" or "any" of the conditions must hold. With no conditions, "all"
/// always matches and "any" never does. Arguments starting with "x-" are ignored unless `x-match`
/// is "all-with-x" or "any-with-x".
///
/// To keep lookups fast, an "all" binding is indexed under just one of its conditions: the one with
/// the fewest bindings so far. Each header is looked up once per match, however many bindings
/// test it.
class HeadersExchange final : public ExchangeRouter {
 public:
  Status bind(const ExchangeBinding& binding) override;
  void unbind(BindingNumber number) override;
  std::uint64_t match_step(const RoutedMessage& message, std::size_t step,
                           std::vector<RouteTarget>& targets) override;
  bool uses_properties() const override { return true; }
  std::size_t binding_count() const override { return bindings_.size(); }

  static Status check(const FieldValues& arguments);

 private:
  struct Binding;
  /// A header name and a required value, shared by the bindings that test it.
  struct Condition {
    std::size_t uses = 0;
    std::uint64_t met_at = 0;  // the last match in which the condition was met
    std::set<const Binding*> indexed;
  };
  using Conditions = StringMap<Condition>;
  struct Binding {
    RouteTarget target;
    bool all = true;
    std::vector<Conditions::value_type*> conditions;
    mutable std::uint64_t tried_at = 0;  // the last match that examined the binding
  };

  std::unordered_map<BindingNumber, Binding> bindings_;
  Conditions conditions_;
  TargetSet unconditional_;
  std::uint64_t matches_ = 0;
};

}  // namespace segue
