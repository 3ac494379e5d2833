#include "common/messages/message_keys.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "segue/v1/types.pb.h"

namespace segue {
namespace {

/// Returns a header with every kind of key, in which the name "twice" occurs twice.
std::string header_with_all_keys() {
  v1::MessageHeader first;
  first.set_routing_key("route");
  first.mutable_properties()->set_group_id("group");
  first.mutable_properties()->set_correlation_id("correlation");
  auto& headers = *first.mutable_properties()->mutable_headers();
  headers["text"].set_string_value("a");
  headers["number"].set_int_value(7);
  headers["flag"].set_bool_value(true);
  headers["twice"].set_string_value("old");
  headers["x-deduplication-id"].set_string_value("id");
  headers[""].set_string_value("unnamed");
  v1::MessageHeader second;
  (*second.mutable_properties()->mutable_headers())["twice"].set_string_value("new");
  return first.SerializeAsString() + second.SerializeAsString();
}

std::vector<KeySource> all_key_sources() {
  std::vector<KeySource> sources{KeySource(), KeySource(KeySource::Kind::kDeduplicationId)};
  for (const char* text : {"routing-key", "correlation-id", "header:text", "header:number",
                           "header:flag", "header:twice", "header:absent"})
    sources.push_back(*KeySource::parse(text));
  return sources;
}

TEST(MessageKeys, IndexAgreesWithAScan) {
  const std::string header = header_with_all_keys();
  MessageKeys keys(header);
  for (int round = 0; round < 2; ++round) {
    for (const KeySource& source : all_key_sources()) {
      const MessageKeys::Key key = keys.find(source);
      EXPECT_EQ(key.text, source.find(header));
      EXPECT_EQ(key.hash, source.hash(header));
    }
  }
}

TEST(MessageKeys, LaterLookupsDoNotReadTheHeader) {
  std::string header = header_with_all_keys();
  MessageKeys keys(header);
  for (int i = 0; i < 10; ++i) keys.find(KeySource());
  std::ranges::fill(header, '\xff');
  for (const KeySource& source : all_key_sources()) {
    if (source.kind() == KeySource::Kind::kRoutingKey) continue;  // it needs no scan
    EXPECT_EQ(keys.find(source).hash, source.hash(header_with_all_keys()));
  }
}

}  // namespace
}  // namespace segue
