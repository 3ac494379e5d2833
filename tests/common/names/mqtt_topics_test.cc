#include "common/names/mqtt_topics.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "common/names/mqtt_names.h"

namespace segue {
namespace {

/// Returns all keys of up to `length` of these words.
std::vector<std::string> keys_of_words(const std::vector<std::string>& words, int length) {
  std::vector<std::string> keys = words;
  if (length == 1) return keys;
  for (const std::string& rest : keys_of_words(words, length - 1)) {
    for (const std::string& word : words) keys.push_back(word + "." + rest);
  }
  return keys;
}

TEST(MqttTopics, TwoFiltersOverlapIfSomeKeyMatchesBoth) {
  std::vector<std::string> filters = keys_of_words({"a", "b", "*", "#"}, 3);
  std::erase_if(filters, [](const std::string& key) { return key.find("#.") != key.npos; });
  const std::vector<std::string> keys = keys_of_words({"a", "b"}, 3);
  for (const std::string& one : filters) {
    for (const std::string& other : filters) {
      const bool share_a_key = std::ranges::any_of(keys, [&](const std::string& key) {
        return key_matches(one, key) && key_matches(other, key);
      });
      EXPECT_EQ(keys_overlap(one, other), share_a_key) << one << " and " << other;
    }
  }
}

TEST(MqttTopics, ABindingKeyMayHaveAHashInTheMiddle) {
  EXPECT_TRUE(keys_overlap("a.#.z", "a.*"));
  EXPECT_TRUE(keys_overlap("#.z", "a.b.#"));
  EXPECT_FALSE(keys_overlap("a.#.z", "*.b"));
  EXPECT_FALSE(keys_overlap("#.y.z", "*"));
}

TEST(MqttTopics, OnlyASessionsQueueNamesAClient) {
  EXPECT_EQ(mqtt_client_of(session_queue_name("qos1")), "qos1");
  EXPECT_EQ(mqtt_client_of("mqtt-subscription-aqos0"), std::nullopt);
  EXPECT_EQ(mqtt_client_of("orders-qos1"), std::nullopt);
}

}  // namespace
}  // namespace segue
