#pragma once

#include <algorithm>
#include <string>
#include <unordered_map>
#include <vector>

#include "common/names/mqtt_names.h"
#include "common/routing/exchange_router.h"
#include "common/routing/topic_trie.h"

namespace segue {

/// The "topic" exchange: matches routing keys against wildcard patterns (see TopicTrie). One step
/// matches one key against one trie. A very large exchange has several tries, to keep steps short.
///
/// A level of an MQTT topic may contain dots, and is then several words of the routing key. So that
/// `+` matches such a level, the topic is also matched level by level against the filters of MQTT
/// subscriptions. Any client can set a topic or a filter, but permissions cover only the keys. Each
/// therefore counts only if it translates to its key.
class TopicExchange final : public ExchangeRouter {
 public:
  Status bind(const ExchangeBinding& binding) override {
    const auto argument = binding.arguments.find(kMqttFilterArgument);
    const std::string filter =
        argument == binding.arguments.end() ? "" : argument->second.string_value();
    const bool is_membership = !filter.empty() && binding.routing_key == kMqttMembershipKey;
    if (is_membership || bindings_.contains(binding.number)) return {};
    auto part = std::ranges::find_if(parts_, [](const Part& one) { return one.words < kMaxWords; });
    if (part == parts_.end()) part = parts_.emplace(part);
    Binding added{binding.target, std::string(binding.routing_key), "",
                  static_cast<std::size_t>(part - parts_.begin())};
    part->trie.add(added.pattern, added.target);
    if (filter.find('+') != std::string::npos && routing_key_of_topic(filter) == added.pattern) {
      added.levels = level_key_of_topic(filter);
      part->levels.add(added.levels, added.target);
    }
    part->words += added.words();
    bindings_.emplace(binding.number, std::move(added));
    return {};
  }

  void unbind(BindingNumber number) override {
    const auto removed = bindings_.extract(number);
    if (!removed) return;
    const Binding& binding = removed.mapped();
    Part& part = parts_[binding.part];
    part.trie.remove(binding.pattern, binding.target);
    if (!binding.levels.empty()) part.levels.remove(binding.levels, binding.target);
    part.words -= binding.words();
  }

  std::size_t step_count(const RoutedMessage& message) const override {
    return parts_.size() * message.key_count();
  }
  std::uint64_t match_step(const RoutedMessage& message, std::size_t step,
                           std::vector<RouteTarget>& targets) override {
    const std::size_t keys = message.key_count();
    const Part& part = parts_[step / keys];
    const std::uint64_t work = part.trie.match(message.key(step % keys), targets);
    if (!message.has_dotted_topic() || step % keys != 0) return work;
    const std::string& topic = message.properties.mqtt().topic();
    if (topic.size() != message.routing_key.size()) return work;
    const bool is_genuine = routing_key_of_topic(topic) == message.routing_key;
    return work + topic.size() +
           (is_genuine ? part.levels.match(level_key_of_topic(topic), targets) : 0);
  }

  std::size_t binding_count() const override { return bindings_.size(); }

 private:
  /// A trie takes no more patterns once they have this many words in total.
  static constexpr std::size_t kMaxWords = 256 << 10;

  struct Part {
    TopicTrie trie;
    TopicTrie levels;  // the level keys of the MQTT filters that contain `+`
    std::size_t words = 0;
  };
  struct Binding {
    RouteTarget target;
    std::string pattern;
    std::string levels;  // the pattern in Part::levels, or empty
    std::size_t part;

    std::size_t words() const {
      return TopicTrie::word_count(pattern) + TopicTrie::word_count(levels);
    }
  };

  std::vector<Part> parts_;
  std::unordered_map<BindingNumber, Binding> bindings_;
};

}  // namespace segue
