#include "node/queues/last_value_index.h"

#include <algorithm>
#include <utility>

#include "common/routing/topic_trie.h"

namespace segue::node {

namespace {

constexpr std::size_t kMaxMatchesPerPage = 256;  // each may need a disk read
// The work of a scan is counted in roughly nanoseconds.
constexpr std::uint64_t kKeyScanWork = 2'000'000;
constexpr std::uint64_t kWorkPerKey = 50;
constexpr std::uint64_t kWorkPerSeek = 500;

/// Returns the memory of a key: a node in each map, and the allocator's overhead.
std::uint64_t memory_of_key(std::string_view key) {
  return 176 + key.size();
}

/// Returns a string that sorts directly after all keys that start with `words`, which is empty or
/// ends in a dot.
std::string after_keys_below(std::string_view words) {
  if (words.empty()) return std::string(LastValueIndex::kMaxKeyBytes + 1, '\xff');
  std::string bound(words);
  ++bound.back();
  return bound;
}

/// Matches sorted keys against one binding key.
class KeyPattern {
 public:
  /// `pattern` must outlive this object.
  explicit KeyPattern(std::string_view pattern) {
    for (std::size_t at = 0; at <= pattern.size();) {
      const std::string_view word = word_at(pattern, at);
      at += word.size() + 1;
      if (word == "#") {
        has_hash_ = true;
      } else {
        (has_hash_ ? later_words_ : first_words_).push_back(word);
      }
    }
    if (!later_words_.empty()) trie_.add(pattern, QueueId{1});
  }

  /// Returns true if `key` matches. Otherwise it may set `skip_to`, below which no later key does.
  bool matches(std::string_view key, std::string& skip_to) {
    work += kWorkPerKey;
    std::size_t at = 0;
    for (const std::string_view wanted : first_words_) {
      if (at > key.size()) return false;
      const std::string_view word = word_at(key, at);
      if (wanted != "*" && word != wanted) {
        skip_to = next_with_word(key, at, wanted);
        return false;
      }
      at += word.size() + 1;
    }
    if (has_hash_) return later_words_.empty() || matches_later_words(key);
    if (at <= key.size()) skip_to = after_keys_below(key.substr(0, at));
    return at > key.size();
  }

  std::uint64_t work = 0;

 private:
  static std::string_view word_at(std::string_view text, std::size_t at) {
    return text.substr(at, text.find('.', at) - at);
  }

  /// Returns the lowest string after `key` that may have `word` at the offset `at`, or else has
  /// other words before that offset.
  static std::string next_with_word(std::string_view key, std::size_t at, std::string_view word) {
    std::string next = std::string(key.substr(0, at)).append(word);
    if (key < next) return next;
    // Keys such as `a-1` sort between `a` and `a.b`.
    next += '.';
    return key < next ? next : after_keys_below(key.substr(0, at));
  }

  bool matches_later_words(std::string_view key) {
    // Most keys lack one of the words, which is ten times cheaper to find out than a full match.
    for (const std::string_view word : later_words_) {
      work += key.size();
      if (word != "*" && key.find(word) == std::string_view::npos) return false;
    }
    targets_.clear();
    work += 4 * trie_.match(key, targets_);
    return !targets_.empty();
  }

  // The pattern's words before and after its first `#`, without any `#`.
  std::vector<std::string_view> first_words_;
  std::vector<std::string_view> later_words_;
  bool has_hash_ = false;
  TopicTrie trie_;
  std::vector<RouteTarget> targets_;
};

}  // namespace

std::string_view LastValueIndex::key_of(const KeySource& source, BatchKeys& keys,
                                        std::uint32_t position) {
  const std::string_view key = keys.of(position).find(source).text;
  return key.size() <= kMaxKeyBytes ? key : std::string_view();
}

void LastValueIndex::charge(std::uint64_t growth) {
  bytes_ += growth;
  tenant_.key_bytes += growth;
  node_bytes_ += growth;
}

const LastValueIndex::Value* LastValueIndex::find(std::string_view key) const {
  const auto found = values_.find(key);
  return found == values_.end() || is_erased(found->second.sequence) ? nullptr : &found->second;
}

void LastValueIndex::put(std::string_view key, const Value& value) {
  const auto [entry, is_new] = values_.try_emplace(std::string(key));
  if (is_new) charge(memory_of_key(key));
  if (reserved_.erase(entry->first) > 0) charge(-memory_of_key(key));
  by_sequence_.erase(std::exchange(entry->second, value).sequence.value);
  by_sequence_.emplace_hint(by_sequence_.end(), value.sequence.value, entry);
}

bool LastValueIndex::erase(NumberRange sequences) {
  const auto first = by_sequence_.lower_bound(sequences.first);
  if (is_built() && (first == by_sequence_.end() || first->first > sequences.last)) return false;
  erased_.add(sequences);
  return is_built();
}

Step LastValueIndex::prune(std::size_t& budget) {
  for (; !erased_.empty() && budget > 0; --budget) {
    const NumberRange range = erased_.front();
    const auto first = by_sequence_.lower_bound(range.first);
    if (first == by_sequence_.end() || first->first > range.last) {
      erased_.remove(range);
      continue;
    }
    charge(-memory_of_key(first->second->first));
    values_.erase(first->second);
    by_sequence_.erase(first);
  }
  return erased_.empty() ? Step::kDone : Step::kRetryLater;
}

LastValueIndex::Matches LastValueIndex::match(std::string_view pattern, std::string_view after,
                                              std::uint64_t max_bytes) const {
  KeyPattern matcher(pattern);
  Matches found;
  std::string_view through = after;
  std::string skip_to;
  for (auto next = values_.upper_bound(after); next != values_.end();) {
    const auto& [key, value] = *next++;
    skip_to.clear();
    const bool is_match = matcher.matches(key, skip_to) && !is_erased(value.sequence);
    const bool is_page_full = found.keys.size() == kMaxMatchesPerPage ||
                              (!found.keys.empty() && found.bytes + value.bytes() > max_bytes);
    found.more = matcher.work >= kKeyScanWork || (is_match && is_page_full);
    if (found.more) break;
    through = key;
    if (is_match) {
      found.keys.push_back(key);
      found.bytes += value.bytes();
    } else if (next != values_.end() && next->first < skip_to) {
      matcher.work += kWorkPerSeek;
      next = values_.lower_bound(skip_to);
    }
  }
  found.through = through;
  found.work = matcher.work;
  return found;
}

std::vector<std::string_view> LastValueIndex::keys_after(std::string_view after,
                                                         std::size_t limit) const {
  std::vector<std::string_view> keys;
  for (auto next = values_.upper_bound(after); next != values_.end() && keys.size() < limit; ++next)
    keys.push_back(next->first);
  return keys;
}

bool LastValueIndex::take_warning(TimePoint now) {
  if (!is_full() || now < next_warning_at_) return false;
  next_warning_at_ = now + std::chrono::minutes(1);
  return true;
}

bool LastValueIndex::reserve(std::string_view key) {
  if (key.empty() || find(key) != nullptr || reserved_.contains(key)) return true;
  if (is_full()) return false;
  reserved_.emplace(key);
  charge(memory_of_key(key));
  return true;
}

void LastValueIndex::cancel_reservations() {
  for (const std::string& key : std::exchange(reserved_, {})) charge(-memory_of_key(key));
}

}  // namespace segue::node
