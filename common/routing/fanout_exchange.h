#pragma once

#include <vector>

#include "common/routing/binding_list.h"
#include "common/routing/exchange_router.h"
#include "common/routing/target_set.h"

namespace segue {

/// The "fanout" exchange: routes to every target and ignores the routing key.
class FanoutExchange final : public ExchangeRouter {
 public:
  Status bind(const ExchangeBinding& binding) override {
    if (bindings_.add(binding)) {
      targets_.add(binding.target);
      stale_ = true;
    }
    return Status::ok();
  }

  void unbind(BindingNumber number) override {
    if (const auto binding = bindings_.take(number)) {
      targets_.remove(binding->target);
      stale_ = true;
    }
  }

  std::uint64_t match_step(const RoutedMessage& /*message*/, std::size_t /*step*/,
                           std::vector<RouteTarget>& targets) override {
    if (stale_) {
      compiled_.clear();
      targets_.append_to(compiled_);
      stale_ = false;
    }
    targets.insert(targets.end(), compiled_.begin(), compiled_.end());
    return 0;
  }

  std::size_t binding_count() const override { return bindings_.size(); }

 private:
  BindingList bindings_;
  TargetSet targets_;
  // The contents of targets_ as a vector, which is faster to copy. A match rebuilds it after the
  // bindings change.
  std::vector<RouteTarget> compiled_;
  bool stale_ = false;
};

}  // namespace segue
