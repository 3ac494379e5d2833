#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>

#include "common/routing/exchange_router.h"

namespace segue {

/// Maps each binding id of one exchange to its routing key and destination. An unbind carries only
/// the id, so the exchange looks up here which route to remove.
class BindingList {
 public:
  struct Binding {
    RouteTarget target;
    std::string routing_key;
  };

  /// Adds the binding. Returns false if a binding with the same id already exists.
  bool add(const ExchangeBinding& binding) {
    return bindings_
        .try_emplace(binding.number, Binding{binding.target, std::string(binding.routing_key)})
        .second;
  }

  /// Removes and returns the binding, or returns nullopt if it is unknown.
  std::optional<Binding> take(BindingNumber number) {
    const auto found = bindings_.find(number);
    if (found == bindings_.end()) return std::nullopt;
    Binding binding = std::move(found->second);
    bindings_.erase(found);
    return binding;
  }

  std::size_t size() const { return bindings_.size(); }

 private:
  std::unordered_map<BindingNumber, Binding> bindings_;
};

}  // namespace segue
