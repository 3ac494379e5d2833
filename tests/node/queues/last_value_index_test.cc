#include "node/queues/last_value_index.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <random>
#include <set>
#include <string>
#include <vector>

#include "common/routing/topic_trie.h"

namespace segue::node {
namespace {

class KeyMatching : public testing::Test {
 protected:
  void put(const std::string& key) { index_.put(key, {Sequence{++sequence_}, 1, 0}); }
  std::vector<std::string> match_in_pages(const std::string& pattern) const {
    std::vector<std::string> keys;
    for (LastValueIndex::Matches page{{}, "", true}; page.more;) {
      page = index_.match(pattern, page.through, /*max_bytes=*/3);
      keys.insert(keys.end(), page.keys.begin(), page.keys.end());
    }
    return keys;
  }

  QueueTotals totals_;
  std::uint64_t node_bytes_ = 0;
  const MemoryShares shares_{1 << 30};
  LastValueIndex index_{totals_, node_bytes_, shares_};
  std::uint64_t sequence_ = 0;
};

TEST_F(KeyMatching, FindsTheKeysThatATopicExchangeWouldRoute) {
  std::mt19937 random(1);
  const auto words_from = [&](const std::vector<std::string>& words) {
    std::string text = words[random() % words.size()];
    for (auto more = random() % 4; more > 0; --more) text += "." + words[random() % words.size()];
    return text;
  };
  // `-` sorts before the dot, and `/` directly after it.
  const std::vector<std::string> words{"", "a", "a-", "a/", "ab", "b", "\xc3\xa9"};
  std::set<std::string> keys;
  while (keys.size() < 600) keys.insert(words_from(words));
  keys.erase("");
  for (const std::string& key : keys) put(key);

  std::vector<std::string> pattern_words = words;
  pattern_words.insert(pattern_words.end(), {"*", "*", "*", "#", "#"});
  for (int i = 0; i < 1000; ++i) {
    const std::string pattern = words_from(pattern_words);
    TopicTrie trie;
    trie.add(pattern, QueueId{1});
    std::vector<std::string> expected;
    for (const std::string& key : keys) {
      std::vector<RouteTarget> targets;
      trie.match(key, targets);
      if (!targets.empty()) expected.push_back(key);
    }
    ASSERT_EQ(match_in_pages(pattern), expected) << pattern;
  }
}

TEST_F(KeyMatching, SkipsTheKeysWithAnotherWordAfterAWildcard) {
  for (int device = 0; device < 10'000; ++device) put(fmt::format("fleet.{}.state", device));
  put("site.77.cmd");
  const LastValueIndex::Matches found = index_.match("*.77.cmd", "", 1 << 20);
  EXPECT_EQ(found.keys, std::vector<std::string>{"site.77.cmd"});
  EXPECT_FALSE(found.more);
  EXPECT_LT(found.work, index_.match("#.cmd", "", 1 << 20).work / 100);
}

}  // namespace
}  // namespace segue::node
