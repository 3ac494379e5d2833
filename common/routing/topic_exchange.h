#pragma once

#include <algorithm>
#include <string>
#include <unordered_map>
#include <vector>

#include "common/routing/exchange_router.h"
#include "common/routing/topic_trie.h"

namespace segue {

/// The "topic" exchange: matches routing keys against wildcard patterns (see TopicTrie). One step
/// matches one key against one trie. A very large exchange has several tries, to keep steps short.
class TopicExchange final : public ExchangeRouter {
 public:
  Status bind(const ExchangeBinding& binding) override {
    if (bindings_.contains(binding.number)) return {};
    auto part = std::ranges::find_if(parts_, [](const Part& one) { return one.words < kMaxWords; });
    if (part == parts_.end()) part = parts_.emplace(part);
    part->trie.add(binding.routing_key, binding.target);
    part->words += TopicTrie::word_count(binding.routing_key);
    bindings_.emplace(binding.number, Binding{binding.target, std::string(binding.routing_key),
                                              static_cast<std::size_t>(part - parts_.begin())});
    return {};
  }

  void unbind(BindingNumber number) override {
    const auto removed = bindings_.extract(number);
    if (!removed) return;
    const Binding& binding = removed.mapped();
    parts_[binding.part].trie.remove(binding.pattern, binding.target);
    parts_[binding.part].words -= TopicTrie::word_count(binding.pattern);
  }

  std::size_t step_count(const RoutedMessage& message) const override {
    return parts_.size() * message.key_count();
  }
  std::uint64_t match_step(const RoutedMessage& message, std::size_t step,
                           std::vector<RouteTarget>& targets) override {
    const std::size_t keys = message.key_count();
    return parts_[step / keys].trie.match(message.key(step % keys), targets);
  }

  std::size_t binding_count() const override { return bindings_.size(); }

 private:
  /// A trie takes no more patterns once they have this many words in total.
  static constexpr std::size_t kMaxWords = 256 << 10;

  struct Part {
    TopicTrie trie;
    std::size_t words = 0;
  };
  struct Binding {
    RouteTarget target;
    std::string pattern;
    std::size_t part;
  };

  std::vector<Part> parts_;
  std::unordered_map<BindingNumber, Binding> bindings_;
};

}  // namespace segue
