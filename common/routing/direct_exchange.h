#pragma once

#include "common/routing/binding_list.h"
#include "common/routing/direct_table.h"
#include "common/routing/exchange_router.h"

namespace segue {

/// The "direct" exchange: matches bindings whose key equals one of the routing keys.
class DirectExchange final : public ExchangeRouter {
 public:
  Status bind(const ExchangeBinding& binding) override {
    if (bindings_.add(binding)) table_.add(binding.routing_key, binding.target);
    return Status::ok();
  }

  void unbind(BindingNumber number) override {
    if (const auto binding = bindings_.take(number)) {
      table_.remove(binding->routing_key, binding->target);
    }
  }

  std::size_t step_count(const RoutedMessage& message) const override {
    return message.key_count();
  }
  std::uint64_t match_step(const RoutedMessage& message, std::size_t step,
                           std::vector<RouteTarget>& targets) override {
    table_.match(message.key(step), targets);
    return message.key(step).size() / 16;
  }

  std::size_t binding_count() const override { return bindings_.size(); }

 private:
  BindingList bindings_;
  DirectTable table_;
};

}  // namespace segue
