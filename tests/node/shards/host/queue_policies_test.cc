#include "common/rules/queue_policies.h"

#include <gtest/gtest.h>
#include <rapidcheck/gtest.h>

#include <algorithm>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "node/queues/queue_settings.h"

namespace segue::node {
namespace {

v1::PolicyDefinition policy(const std::string& name, const std::string& pattern) {
  v1::PolicyDefinition result;
  result.set_vhost("/");
  result.set_name(name);
  result.set_pattern(pattern);
  result.set_apply_to("all");
  return result;
}

v1::PolicyDefinition with(v1::PolicyDefinition policy, const std::string& key, std::int64_t value) {
  (*policy.mutable_definition())[key].set_int_value(value);
  return policy;
}

v1::PolicyDefinition with(v1::PolicyDefinition policy, const std::string& key,
                          const std::string& value) {
  (*policy.mutable_definition())[key].set_string_value(value);
  return policy;
}

v1::QueueDefinition queue(const std::string& name) {
  v1::QueueDefinition result;
  result.set_id(1);
  result.set_vhost("/");
  result.set_name(name);
  return result;
}

std::string message(const v1::PolicyDefinition& policy) {
  const Status status = check_policy(policy);
  EXPECT_EQ(status.code(), Code::kPreconditionFailed) << status.to_string();
  return status.message();
}

bool has(const std::string& text, const std::string& part) {
  return text.find(part) != std::string::npos;
}

struct EffectiveQueue {
  v1::QueueDefinition definition;
  std::vector<v1::EffectiveSetting> settings;
};

EffectiveQueue effective_of(const v1::QueueDefinition& own, const Policies& policies) {
  Policies::Matches matches;
  policies.match(policy_target(own), own.vhost(), own.name(), matches);
  v1::QueueDescription description;
  describe_policies(own, matches, description);
  return {with_policies(own, matches),
          {description.effective().begin(), description.effective().end()}};
}

TEST(QueuePolicies, OmitsInapplicableSettings) {
  Policies policies;
  policies.set(with(with(with(policy("p", "^a"), "retry-delay", 3000), "retry-factor", 2),
                    "dead-letter-routing-key", "dead"));
  const v1::QueueDefinition plain = effective_of(queue("a"), policies).definition;
  EXPECT_TRUE(plain.arguments().contains("x-retry-delay"));
  EXPECT_TRUE(plain.arguments().contains("x-retry-factor"));
  EXPECT_FALSE(plain.arguments().contains("x-dead-letter-routing-key")) << "there is no exchange";

  v1::QueueDefinition groups = queue("a");
  (*groups.mutable_arguments())["x-message-groups"].set_bool_value(true);
  (*groups.mutable_arguments())["x-dead-letter-exchange"].set_string_value("");
  const EffectiveQueue effective = effective_of(groups, policies);
  EXPECT_TRUE(effective.definition.arguments().contains("x-retry-delay"));
  EXPECT_TRUE(effective.definition.arguments().contains("x-dead-letter-routing-key"));
  EXPECT_FALSE(decide_kind(effective.definition).kind.is_strict) << "the backoff is a policy's";
}

TEST(QueuePolicies, DoNotSwitchOffTheStrictOrderOfAQueueWithItsOwnBackoff) {
  v1::PolicyDefinition groups = policy("p", "^a");
  (*groups.mutable_definition())["message-groups"].set_bool_value(true);
  (*groups.mutable_definition())["strict-order"].set_bool_value(false);
  Policies policies;
  policies.set(groups);
  v1::QueueDefinition own = queue("a");
  (*own.mutable_arguments())["x-delayed-retry-type"].set_string_value("all");
  (*own.mutable_arguments())["x-delayed-retry-min"].set_int_value(1000);
  EXPECT_TRUE(decide_kind(effective_of(own, policies).definition).kind.is_strict);
}

TEST(QueuePolicies, DoNotReorderTheQueueOfAnMqttSession) {
  v1::PolicyDefinition all = with(policy("p", ""), "delayed-retry-type", "all");
  for (const char* key : {"partitions", "retry-delay", "consumer-timeout", "max-length"})
    all = with(all, key, 4);
  for (const char* key : {"fair", "message-groups", "strict-order"})
    (*all.mutable_definition())[key].set_bool_value(true);
  Policies policies;
  policies.set(all);
  const auto session = effective_of(queue("mqtt-subscription-aqos1"), policies).definition;
  EXPECT_EQ(session.arguments().size(), 1u);
  EXPECT_TRUE(session.arguments().contains("x-max-length"));
  EXPECT_TRUE(
      effective_of(queue("mqtt-share-g/a"), policies).definition.arguments().contains("x-fair"));
}

TEST(QueuePolicies, AcceptsEveryMutableArgument) {
  v1::PolicyDefinition all = policy("p", "^a");
  for (const char* key : {"message-ttl", "expires", "max-length", "max-length-bytes",
                          "delivery-limit", "consumer-timeout"}) {
    all = with(all, key, 5);
  }
  all = with(with(all, "overflow", "reject-publish"), "dead-letter-exchange", "");
  all = with(with(all, "dead-letter-routing-key", "k"), "alternate-exchange", "e");
  EXPECT_TRUE(check_policy(all).is_ok()) << check_policy(all).message();
}

TEST(QueuePolicies, ErrorNamesInvalidSetting) {
  EXPECT_TRUE(has(message(with(policy("p", "."), "max-lenght", 5)), "'max-lenght'"));
  EXPECT_TRUE(has(message(with(policy("p", "."), "x-max-length", 5)), "have no 'x-'"));
  EXPECT_TRUE(
      has(message(with(policy("p", "."), "max-priority", 5)), "when the queue is declared"));
  EXPECT_TRUE(has(message(with(policy("p", "."), "max-length", -1)), "'max-length'"));
  EXPECT_TRUE(has(message(with(policy("p", "."), "max-length", "many")), "an integer"));
  EXPECT_TRUE(has(message(with(policy("p", "."), "overflow", "burst")), "drop-head"));
  EXPECT_TRUE(has(message(with(policy("p", "."), "alternate-exchange", 5)), "alternate-exchange"));
  EXPECT_TRUE(has(message(with(policy("p", "("), "max-length", 5)), "pattern '('"));
  EXPECT_TRUE(has(message(with(policy("", "."), "max-length", 5)), "policy name"));
  v1::PolicyDefinition odd = with(policy("p", "."), "max-length", 5);
  odd.set_apply_to("topics");
  EXPECT_TRUE(has(message(odd), "'topics'"));
  odd = with(policy("p", "."), "dead-letter-exchange", "e");
  odd.set_is_operator(true);
  EXPECT_TRUE(has(message(odd), "only for ordinary policies"));
}

TEST(QueuePolicies, LowerLimitWinsOtherwiseArgumentWins) {
  v1::QueueDefinition own = queue("q");
  (*own.mutable_arguments())["x-max-length"].set_int_value(10);
  (*own.mutable_arguments())["x-message-ttl"].set_int_value(10);
  (*own.mutable_arguments())["x-dead-letter-exchange"].set_string_value("mine");
  Policies policies;
  v1::PolicyDefinition rule = with(with(policy("p", "q"), "max-length", 5), "message-ttl", 20);
  rule = with(with(rule, "dead-letter-exchange", "theirs"), "dead-letter-routing-key", "k");
  policies.set(with(rule, "alternate-exchange", "e"));
  const EffectiveQueue effective = effective_of(own, policies);
  const QueueSettings settings = settings_of(effective.definition);
  EXPECT_EQ(settings.limits.messages, 5u);
  EXPECT_EQ(settings.ttl_ms, 10);
  EXPECT_EQ(settings.dead_letters->exchange, "mine");
  EXPECT_EQ(settings.dead_letters->routing_key, "k");
  std::map<std::string, std::string> origins;
  for (const v1::EffectiveSetting& setting : effective.settings) {
    origins[setting.name()] = setting.origin();
  }
  EXPECT_EQ(origins, (std::map<std::string, std::string>{{"x-dead-letter-exchange", "argument"},
                                                         {"x-dead-letter-routing-key", "policy p"},
                                                         {"x-max-length", "policy p"},
                                                         {"x-message-ttl", "argument"}}));
}

TEST(QueuePolicies, IgnoresSettingsFromNewerVersions) {
  Policies policies;
  policies.set(with(with(policy("p", "."), "new-thing", 5), "max-length", "odd"));
  EXPECT_EQ(effective_of(queue("q"), policies).definition.arguments_size(), 0);
}

/// A policy in the reference model, which matches queue names by prefix.
struct ModelPolicy {
  std::string name;
  std::string prefix;
  int priority = 0;
  bool inherits = false;
  std::map<std::string, std::int64_t> values;
};

// The model resolves each key by scanning all policies.
RC_GTEST_PROP(QueuePolicies, MergeMatchesReferenceModel, ()) {
  const std::vector<std::string> keys = {"max-length", "message-ttl", "expires", "gc-min-messages"};
  const std::vector<std::string> names = {"a", "ab", "abc", "b", ""};
  Policies policies;
  std::map<std::string, ModelPolicy> model;
  for (int change = *rc::gen::inRange(0, 12); change > 0; --change) {
    ModelPolicy rule;
    rule.name = std::string(1, static_cast<char>('p' + *rc::gen::inRange(0, 5)));
    if (*rc::gen::inRange(0, 4) == 0) {
      model.erase(rule.name);
      policies.erase("/", rule.name);
      continue;
    }
    rule.prefix = *rc::gen::elementOf(names);
    rule.priority = *rc::gen::inRange(-2, 3);
    v1::PolicyDefinition definition = policy(rule.name, "^" + rule.prefix);
    definition.set_priority(rule.priority);
    rule.inherits = *rc::gen::arbitrary<bool>();
    definition.set_no_inherit(!rule.inherits);
    for (const std::string& key : keys) {
      if (!*rc::gen::arbitrary<bool>()) continue;
      rule.values[key] = *rc::gen::inRange(1, 9);
      definition = with(definition, key, rule.values[key]);
    }
    model[rule.name] = rule;
    policies.set(definition);
  }
  v1::QueueDefinition own = queue(*rc::gen::elementOf(names) + "x");
  std::map<std::string, std::int64_t> wanted;
  for (const std::string& key : keys) {
    const ModelPolicy* winner = nullptr;
    for (const auto& [name, rule] : model) {
      if (!own.name().starts_with(rule.prefix) || (rule.inherits && !rule.values.contains(key)))
        continue;
      if (winner == nullptr || rule.priority > winner->priority) winner = &rule;
    }
    std::optional<std::int64_t> value;
    if (winner != nullptr && winner->values.contains(key)) value = winner->values.at(key);
    if (*rc::gen::arbitrary<bool>()) {
      const std::int64_t argument = *rc::gen::inRange(1, 9);
      (*own.mutable_arguments())["x-" + key].set_int_value(argument);
      const bool lower = key != "gc-min-messages" && value && *value < argument;
      if (!lower) value = argument;
    }
    if (value) wanted["x-" + key] = *value;
  }
  const EffectiveQueue effective = effective_of(own, policies);
  std::map<std::string, std::int64_t> merged;
  for (const auto& [name, value] : effective.definition.arguments()) {
    merged[name] = value.int_value();
  }
  RC_ASSERT(merged == wanted);
}

}  // namespace
}  // namespace segue::node
