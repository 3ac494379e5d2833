#include "node/queues/prefix_counter.h"

#include <gtest/gtest.h>

#include <set>
#include <string>

namespace segue::node {
namespace {

/// Returns each qualifying prefix with its number of keys.
std::string prefixes_of(const std::set<std::string>& keys, std::uint64_t min_keys) {
  PrefixCounter counter(min_keys);
  for (const std::string& key : keys) counter.add(key);
  std::string text;
  for (const PrefixCounter::Prefix& prefix : counter.finish())
    text += prefix.text + "=" + std::to_string(prefix.keys) + " ";
  return text;
}

TEST(PrefixCounter, NamesTheLongestPrefixesThatHaveManyKeys) {
  std::set<std::string> keys{"alone", "devices", "devices-old.1", "devices.7"};
  for (int i = 0; i < 100; ++i) keys.insert("devices.7." + std::to_string(i) + ".value");
  EXPECT_EQ(prefixes_of(keys, 10), "devices.7.=100 ");
  for (int i = 10; i < 30; ++i) keys.insert("devices." + std::to_string(i) + ".status");
  EXPECT_EQ(prefixes_of(keys, 10), "devices.7.=100 devices.=121 ");
  EXPECT_EQ(prefixes_of({"a", "b", "c"}, 1), "");
}

}  // namespace
}  // namespace segue::node
