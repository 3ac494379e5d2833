#pragma once

#include "common/routing/binding_list.h"
#include "common/routing/exchange_router.h"
#include "common/routing/topic_trie.h"

namespace segue {

/// The "topic" exchange: matches routing keys against wildcard patterns (see TopicTrie).
class TopicExchange final : public ExchangeRouter {
 public:
  Status bind(const ExchangeBinding& binding) override {
    if (bindings_.add(binding)) {
      trie_.add(binding.routing_key, binding.target);
    }
    return Status::ok();
  }

  void unbind(BindingNumber number) override {
    if (const auto binding = bindings_.take(number)) {
      trie_.remove(binding->routing_key, binding->target);
    }
  }

  void match(const RoutedMessage& message, std::vector<RouteTarget>& targets) override {
    trie_.match(message.routing_key, targets);
  }

  std::size_t binding_count() const override { return bindings_.size(); }

 private:
  BindingList bindings_;
  TopicTrie trie_;
};

}  // namespace segue
