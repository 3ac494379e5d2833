#include "node/queues/last_value_index.h"

#include <algorithm>
#include <utility>

#include "common/routing/topic_trie.h"

namespace segue::node {

namespace {

constexpr std::size_t kMaxMatchesPerPage = 256;  // each may need a disk read
// The work of a scan is counted in roughly nanoseconds.
constexpr std::uint64_t kKeyScanWork = 2'000'000;
constexpr std::uint64_t kWorkPerKey = 30;

/// Returns the memory of a key: a node in each map, and the allocator's overhead.
std::uint64_t memory_of_key(std::string_view key) {
  return 176 + key.size();
}

/// Matches keys against one binding key.
class KeyPattern {
 public:
  /// `pattern` must outlive this object.
  explicit KeyPattern(std::string_view pattern) {
    trie_.add(pattern, QueueId{1});
    for (std::size_t at = 0; at <= pattern.size();) {
      const std::string_view word = pattern.substr(at, pattern.find('.', at) - at);
      at += word.size() + 1;
      if (word == "*" || word == "#") {
        has_wildcard = true;
      } else if (has_wildcard) {
        later_words_.push_back(word);
      } else {
        prefix.append(word).push_back('.');
      }
    }
  }

  bool matches(std::string_view key) {
    work += kWorkPerKey;
    // Most keys lack one of the words, which is ten times cheaper to find out than a full match.
    for (const std::string_view word : later_words_) {
      work += key.size();
      if (key.find(word) == std::string_view::npos) return false;
    }
    targets_.clear();
    work += 4 * trie_.match(key, targets_);
    return !targets_.empty();
  }

  std::string prefix;  // the words before the first wildcard, each followed by a dot
  bool has_wildcard = false;
  std::uint64_t work = 0;

 private:
  TopicTrie trie_;
  std::vector<std::string_view> later_words_;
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
  std::uint64_t page_bytes = 0;
  const auto visit = [&](const Values::value_type& entry) {
    const auto& [key, value] = entry;
    through = key;
    if (!matcher.matches(key) || is_erased(value.sequence)) return;
    found.keys.push_back(key);
    page_bytes += std::uint64_t{value.body_bytes} + value.header_bytes;
  };
  // `a.#` also matches `a`, which sorts before keys such as `a-1` that need no scan.
  const std::string_view prefix = matcher.prefix;
  const auto stem = values_.find(prefix.substr(0, prefix.size() - 1));
  if (stem != values_.end() && stem->first > after) visit(*stem);
  auto next = after < prefix ? values_.lower_bound(prefix) : values_.upper_bound(after);
  for (; matcher.has_wildcard && next != values_.end() && next->first.starts_with(prefix); ++next) {
    found.more = matcher.work >= kKeyScanWork || page_bytes >= max_bytes ||
                 found.keys.size() == kMaxMatchesPerPage;
    if (found.more) break;
    visit(*next);
  }
  found.through = through;
  return found;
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
