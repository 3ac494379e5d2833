#pragma once

#include <cstddef>
#include <cstdint>
#include <limits>
#include <string_view>
#include <vector>

#include "common/routing/string_map.h"
#include "common/routing/target_set.h"

namespace segue {

/// Maps topic patterns to targets. Patterns and keys are dot-separated words; "" has no words and
/// "a..b" has three. The pattern word `*` matches exactly one word and `#` matches zero or more.
/// Both are literal inside a longer word.
///
/// Matching simulates an NFA over the trie, so it costs O(words * nodes) for any patterns. Not
/// thread-safe.
class TopicTrie {
 public:
  TopicTrie() { nodes_.emplace_back(); }

  void add(std::string_view pattern, RouteTarget target);
  /// Removes one binding from `pattern` to `target`.
  void remove(std::string_view pattern, RouteTarget target);
  /// Sets `targets` to the targets of all matching patterns, sorted and without duplicates.
  void match(std::string_view key, std::vector<RouteTarget>& targets);
  /// Returns the number of trie nodes in use, including the root.
  std::size_t node_count() const { return nodes_.size() - free_.size(); }

 private:
  using NodeIndex = std::uint32_t;
  static constexpr NodeIndex kRoot = 0;
  static constexpr NodeIndex kNoNode = std::numeric_limits<NodeIndex>::max();

  struct Node {
    StringMap<NodeIndex> words;
    NodeIndex star = kNoNode;  // child for `*`
    NodeIndex hash = kNoNode;  // child for `#`
    bool after_hash = false;   // true for a `#` node, which can consume any number of words
    // Prevents match() from visiting this node twice for one word of the routing key. Holds the
    // value of the word counter `step_` at the last visit.
    std::uint64_t reached_at = 0;
    TargetSet targets;
  };

  NodeIndex child(NodeIndex parent, std::string_view word) const;
  NodeIndex make_child(NodeIndex parent, std::string_view word);
  void remove_child(NodeIndex parent, std::string_view word);
  bool is_needed(const Node& node) const;
  void reach(NodeIndex node);
  void advance(std::string_view word);

  std::vector<Node> nodes_;
  std::vector<NodeIndex> free_;
  // Scratch space reused by match() to avoid allocations.
  std::vector<NodeIndex> active_;
  std::vector<NodeIndex> previous_;
  std::uint64_t step_ = 0;
};

}  // namespace segue
