#include "common/selection/message_filter.h"

#include <gtest/gtest.h>

#include <nlohmann/json.hpp>
#include <string>

#include "common/json/reader/field_json.h"

namespace segue {
namespace {

bool matches_order(const MessageFilter& filter) {
  v1::MessageHeader header;
  header.set_exchange("shop");
  header.set_routing_key("order.eu");
  header.mutable_properties()->set_content_type("text/plain");
  header.mutable_properties()->set_priority(4);
  *header.mutable_properties()->mutable_headers() = *fields_of(*parse_json(R"({
    "n": 3, "s": "3", "yes": true, "a=b": "q\"t", "a.b": "x", "x-first-death-reason": "expired",
    "x-death": [{"reason": "rejected", "error": "a Timeout", "time": {"$timestamp_ms": 86400000}}]})"));
  return filter.matches(header, "the body", [](const auto&) { return "customer 7"; },
                        {.state = "backoff", .failure_reason = "disk full"});
}

MessageFilter filter_of(const std::vector<std::string>& expressions) {
  MessageFilter filter;
  const Status added = filter.add(expressions);
  EXPECT_TRUE(added.is_ok()) << added.message();
  return filter;
}

bool holds_for_order(const std::string& expression) {
  return matches_order(filter_of({expression}));
}

TEST(MessageFilter, ReadsComparisonsAsPeopleTypeThem) {
  for (const std::string space : {"", " ", "\t ", "\u00a0"}) {
    for (const std::string field : {"header.s", "header.'s'", "header.\"s\""}) {
      for (const std::string value : {"3", "'3'", "\"3\""}) {
        for (const std::string sign : {"=", "==", "!=", "!=="}) {
          const std::string typed = space + field + space + sign + space + value + space;
          EXPECT_EQ(holds_for_order(typed), sign[0] == '=') << typed;
        }
      }
    }
  }
  EXPECT_TRUE(holds_for_order("routing-key = order.eu"));
  EXPECT_TRUE(holds_for_order("key = customer 7"));
  EXPECT_TRUE(holds_for_order("! header.missing"));
  EXPECT_TRUE(holds_for_order("message-id!=<id@host>"));
}

TEST(MessageFilter, RefusesWhatItWouldMisread) {
  for (const char* const typed :
       {"header.n>2", "header.n <= 3", "header.n<>3", "header.n=>2", "priority>3", "header.n===3",
        "header.n=~3", "header.n!~3", "header.n ! = 3", "header.n is 3", "header.s='3",
        "header.s=\u201c3\u201d", "header.n=3 and type=a", "header.n!=3 || header.n != 4"})
    EXPECT_FALSE(MessageFilter().add({typed})) << typed;
  EXPECT_TRUE(MessageFilter().add(std::vector<std::string>(100, "text=a")));
  EXPECT_FALSE(MessageFilter().add(std::vector<std::string>(101, "text=a")));
  EXPECT_FALSE(MessageFilter().add({"text=" + std::string(MessageFilter::kMaxBytes, 'a')}));
}

TEST(MessageFilter, SelectsByKeyTextAndDeath) {
  for (const char* const holds :
       {"key=customer 7", "text=e bo", "text=a.b=x", "text=n=3", "last-reason=rejected",
        "error=Timeout", "dead-since=1970-01-02T00:00:00Z", "dead-before=1970-01-02T01:00:01+01:00",
        "dead-before=2h"}) {
    EXPECT_TRUE(holds_for_order(holds)) << holds;
  }
  for (const char* const fails :
       {"key=customer", "text=bodies", "last-reason=expired", "error=timeout", "dead-since=2h",
        "dead-before=1970-01-02T00:00:00Z"}) {
    EXPECT_FALSE(holds_for_order(fails)) << fails;
  }
  for (const char* const ambiguous :
       {"dead-since=2030-01-31 08:00:00", "dead-since=14:00", "dead-before=7", "dead-before="})
    EXPECT_FALSE(MessageFilter().add({ambiguous})) << ambiguous;
}

TEST(MessageFilter, SelectsByStateAndFailureReason) {
  for (const char* const holds : {"state=backoff", "state != 'ready'", "error=k fu", "error!=\"\""})
    EXPECT_TRUE(holds_for_order(holds)) << holds;
  for (const char* const fails : {"state=delayed", "state!=backoff", "error!=full", "error=empty"})
    EXPECT_FALSE(holds_for_order(fails)) << fails;
  for (const char* const unknown : {"state=running", "state!=Ready", "state="}) {
    EXPECT_TRUE(MessageFilter().add({unknown}).message().ends_with(
        "one of ready, unsettled, backoff, delayed"))
        << unknown;
  }
}

TEST(MessageFilter, KnowsWhichStatesCanMatch) {
  EXPECT_TRUE(filter_of({"key=a", "state!=ready"}).admits_state("unsettled"));
  EXPECT_FALSE(filter_of({"key=a", "state=ready"}).admits_state("unsettled"));
  EXPECT_FALSE(filter_of({"key=a"}).only_in_backoff().admits_state("ready"));
  EXPECT_TRUE(filter_of({"state=delayed"}).admits_only_delayed());
  EXPECT_FALSE(filter_of({"state!=ready"}).admits_only_delayed());
  EXPECT_FALSE(filter_of({"state!=ready"}).has_negation()) << "a state cannot be misspelled";
}

TEST(MessageFilter, NeedsBodiesOnlyForText) {
  EXPECT_TRUE(filter_of({"header.text=a", "key=a", "error=a", "state=ready"}).ignores_bodies());
  EXPECT_FALSE(filter_of({"key=a", "text!=a"}).ignores_bodies());
}

TEST(MessageFilter, RefusesToRemoveByAnEmptyValue) {
  const auto may_remove = [](const std::string& expression) {
    MessageFilter filter;
    return filter.add({expression}) && filter.check_values();
  };
  for (const char* const empty :
       {"", "reason!=expird", "key=", "key!=", "header.a=", "text=", "text=\"\""})
    EXPECT_FALSE(may_remove(empty)) << empty;
  for (const char* const meant : {"key=\"\"", "key=a", "header.a"})
    EXPECT_TRUE(may_remove(meant)) << meant;
}

TEST(MessageFilter, ComparesHeadersFieldsAndProperties) {
  for (const char* const holds :
       {"header.n", "header.n=3", "header.s=3", "header.yes=true", "header.a.b=x", "!header.none",
        "header.none!=1", "header.n!=4", "exchange=shop", "routing-key=order.eu",
        "exchange!=", "reason=expired", "reason!=rejected", "content-type=text/plain", "priority=4",
        "app-id=", "header.s=\"3\"", "header.\"a=b\"=\"q\\\"t\"", "header.\"a=b\""}) {
    EXPECT_TRUE(holds_for_order(holds)) << holds;
  }
  for (const char* const fails :
       {"header.none", "!header.n", "header.n=4", "header.n!=3", "header.n=\"3\"", "header.none=",
        "exchange=", "routing-key!=order.eu", "reason=rejected", "priority=3", "header.yes=yes"}) {
    EXPECT_FALSE(holds_for_order(fails)) << fails;
  }
}

TEST(MessageFilter, NeedsAllConditions) {
  MessageFilter filter;
  EXPECT_TRUE(matches_order(filter));
  ASSERT_TRUE(filter.add({"header.n=3"}).is_ok());
  ASSERT_TRUE(filter.add({"exchange=shop"}).is_ok());
  EXPECT_TRUE(matches_order(filter));
  ASSERT_TRUE(filter.add({"header.n=4"}).is_ok());
  EXPECT_FALSE(matches_order(filter));
}

TEST(MessageFilter, ReportsPositionOfSyntaxError) {
  const auto error_of = [](const std::string& expression) {
    MessageFilter filter;
    return filter.add({expression}).message();
  };
  EXPECT_EQ(error_of("routing-key"),
            "filter 'routing-key', position 12: expected =VALUE or !=VALUE");
  EXPECT_EQ(error_of("header.=1"), "filter 'header.=1', position 8: expected a header's name");
  EXPECT_EQ(
      error_of("header.\"a"),
      "filter 'header.\"a', position 10: expected a closing quote for the quote at position 8");
  EXPECT_EQ(error_of("header.a=\"b\"c"),
            "filter 'header.a=\"b\"c', position 13: expected nothing after the closing quote");
  EXPECT_NE(error_of("size=3").find("position 1: expected one of header.NAME, exchange"),
            std::string::npos);
  EXPECT_NE(error_of("!exchange=a").find("!= instead of a leading '!'"), std::string::npos);
  EXPECT_NE(error_of("").find("position 1"), std::string::npos);
  EXPECT_NE(error_of("exchanges=1").find("position 1"), std::string::npos);
}

}  // namespace
}  // namespace segue
