#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/routing/string_map.h"
#include "common/routing/target_set.h"

namespace segue {

/// Maps topic patterns to targets. Patterns and keys are dot-separated words; "" has no words and
/// "a..b" has three. The pattern word `*` matches exactly one word and `#` matches zero or more.
/// Both are literal inside a longer word.
///
/// The trie has nodes only where patterns end or diverge. Matching visits each node at most once,
/// with a bit set of the positions in the key at which the pattern so far can end. Memory and time
/// are therefore at most linear in the size of the patterns. Not thread-safe.
class TopicTrie {
 public:
  /// The most words in a key of 255 bytes. Only `#` matches the middle of a longer key.
  static constexpr std::size_t kMaxKeyWords = 256;

  /// Returns the number of words in a key or pattern.
  static std::size_t word_count(std::string_view text);

  void add(std::string_view pattern, RouteTarget target);
  /// Removes one binding from `pattern` to `target`.
  void remove(std::string_view pattern, RouteTarget target);
  /// Appends the targets of each matching pattern. Returns the work done (see RoutingBudget).
  std::uint64_t match(std::string_view key, std::vector<RouteTarget>& targets) const;
  /// Returns the number of trie nodes, including the root.
  std::size_t node_count() const { return node_count_; }

 private:
  struct Node;
  using Child = std::unique_ptr<Node>;
  struct Node {
    /// The words that lead here from the parent, each followed by a dot.
    std::string label;
    // The children, by the first word of their label.
    StringMap<Child> words;
    Child star;
    Child hash;
    TargetSet targets;

    /// Returns the child's slot, which is created empty if it is missing.
    Child& slot(std::string_view word);
  };
  template <std::size_t kWords>
  class Search;

  void remove_below(Node& parent, std::string_view words, RouteTarget target);

  Node root_;
  std::size_t node_count_ = 1;
};

}  // namespace segue
