#include "common/routing/topic_trie.h"

#include <algorithm>
#include <bitset>
#include <utility>

namespace segue {
namespace {

constexpr std::uint64_t kTopicWordWork = 10;
constexpr std::uint64_t kTopicNodeWork = 10;

std::string_view first_word(std::string_view text) {
  return text.substr(0, text.find('.'));
}

/// Removes the first word of `text` and its dot, and returns the word.
std::string_view take_word(std::string_view& text) {
  const std::string_view word = first_word(text);
  text.remove_prefix(std::min(word.size() + 1, text.size()));
  return word;
}

/// Returns the pattern's words, each followed by a dot. A run of `#` is equivalent to one `#`.
std::string label_of(std::string_view pattern) {
  std::string label;
  std::string_view previous;
  for (std::size_t left = TopicTrie::word_count(pattern); left > 0; --left) {
    const std::string_view word = take_word(pattern);
    if (word != "#" || previous != "#") label.append(word).push_back('.');
    previous = word;
  }
  return label;
}

}  // namespace

/// Matches one key against the trie, exactly if the key has at most `kWords` words.
template <std::size_t kWords>
class TopicTrie::Search {
 public:
  /// Bit i is set if a pattern can have consumed exactly i words of the key.
  using Positions = std::bitset<kWords + 1>;

  Search(std::string_view key, std::vector<RouteTarget>& targets) : targets_(targets) {
    const std::size_t count = word_count(key);
    end_ = std::min(count, kWords);
    work_ = kTopicWordWork * count;
    words_.reserve(end_);
    for (std::size_t position = 0; position < end_; ++position) {
      if (count > end_ && position == end_ / 2) {
        for (std::size_t skipped = 0; skipped <= count - end_; ++skipped) take_word(key);
        continue;
      }
      const std::string_view text = take_word(key);
      auto word = lower_bound(text);
      if (word == words_.end() || word->text != text) word = words_.insert(word, {text, {}});
      word->positions[position] = true;
      any_word_[position] = true;
    }
  }

  /// Returns the work done.
  std::uint64_t run(const Node& root) {
    visit(root, Positions(1));
    return work_;
  }

 private:
  /// Visits `node`, whose parent matches up to `positions`, and its descendants.
  void visit(const Node& node, Positions positions) {
    work_ += kTopicNodeWork;
    for (std::string_view rest = node.label; !rest.empty();) {
      advance(take_word(rest), positions);
      if (positions.none()) return;
    }
    if (positions[end_]) node.targets.append_to(targets_);
    if (node.star != nullptr) visit(*node.star, positions);
    if (node.hash != nullptr) visit(*node.hash, positions);
    if (node.words.size() <= words_.size()) {
      for (const auto& [text, child] : node.words) visit(*child, positions);
      return;
    }
    for (const Word& word : words_) {
      work_ += kTopicWordWork;
      if ((word.positions & positions).none()) continue;
      const auto child = node.words.find(word.text);
      if (child != node.words.end()) visit(*child->second, positions);
    }
  }

  struct Word {
    std::string_view text;
    Positions positions;  // where the key has this word
  };

  typename std::vector<Word>::iterator lower_bound(std::string_view text) {
    return std::partition_point(words_.begin(), words_.end(), [text](const Word& word) {
      return word.text.size() != text.size() ? word.text.size() < text.size() : word.text < text;
    });
  }

  /// Moves `positions` past one word of a pattern.
  void advance(std::string_view text, Positions& positions) {
    work_ += kTopicWordWork;
    if (text == "#") {
      for (std::size_t skip = 1; skip <= end_; skip *= 2) positions |= positions << skip;
      return;
    }
    if (text == "*") {
      positions &= any_word_;
    } else if (const auto word = lower_bound(text); word != words_.end() && word->text == text) {
      positions &= word->positions;
    } else {
      positions.reset();
    }
    positions <<= 1;
  }

  std::vector<RouteTarget>& targets_;
  std::vector<Word> words_;  // the key's distinct words, sorted by length and then by text
  Positions any_word_;
  std::size_t end_ = 0;
  std::uint64_t work_ = 0;
};

std::size_t TopicTrie::word_count(std::string_view text) {
  return text.empty() ? 0 : 1 + static_cast<std::size_t>(std::ranges::count(text, '.'));
}

TopicTrie::Child& TopicTrie::Node::slot(std::string_view word) {
  return word == "*" ? star : word == "#" ? hash : words[std::string(word)];
}

void TopicTrie::add(std::string_view pattern, RouteTarget target) {
  const std::string label = label_of(pattern);
  Node* node = &root_;
  for (std::string_view rest = label; !rest.empty(); rest.remove_prefix(node->label.size())) {
    Child& child = node->slot(first_word(rest));
    if (child == nullptr || !rest.starts_with(child->label)) {
      Child lower = std::exchange(child, std::make_unique<Node>());
      ++node_count_;
      std::size_t shared = rest.size();
      if (lower != nullptr) {
        // The new node takes the words that the pattern shares with the previous child.
        const auto differs = std::ranges::mismatch(rest, lower->label).in1;
        shared = std::string_view(rest.begin(), differs).rfind('.') + 1;
        lower->label.erase(0, shared);
        Child& below = child->slot(first_word(lower->label));
        below = std::move(lower);
      }
      child->label = rest.substr(0, shared);
    }
    node = child.get();
  }
  node->targets.add(target);
}

void TopicTrie::remove(std::string_view pattern, RouteTarget target) {
  remove_below(root_, label_of(pattern), target);
}

void TopicTrie::remove_below(Node& parent, std::string_view words, RouteTarget target) {
  if (words.empty()) return parent.targets.remove(target);
  Child& child = parent.slot(first_word(words));
  if (child != nullptr && words.starts_with(child->label)) {
    Node& node = *child;
    remove_below(node, words.substr(node.label.size()), target);
    const std::size_t branches =
        node.words.size() + (node.star != nullptr) + (node.hash != nullptr);
    if (!node.targets.empty() || branches > 1) return;
    // The node is no longer needed. Its only child, if it has one, takes its position.
    Child only = std::move(!node.words.empty()    ? node.words.begin()->second
                           : node.star != nullptr ? node.star
                                                  : node.hash);
    if (only != nullptr) only->label.insert(0, node.label);
    child = std::move(only);
    --node_count_;
  }
  if (child == nullptr) parent.words.erase(std::string(first_word(words)));
}

std::uint64_t TopicTrie::match(std::string_view key, std::vector<RouteTarget>& targets) const {
  // The positions in a short key fit in one machine word, which is much faster.
  constexpr std::size_t kFewWords = 63;
  if (key.size() < kFewWords || word_count(key) <= kFewWords) {
    return Search<kFewWords>(key, targets).run(root_);
  }
  return Search<kMaxKeyWords>(key, targets).run(root_);
}

}  // namespace segue
