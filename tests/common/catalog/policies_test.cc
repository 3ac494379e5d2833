#include "common/catalog/policies.h"

#include <gtest/gtest.h>

#include <string>

namespace segue {
namespace {

using Target = Policies::Target;

v1::PolicyDefinition policy(const std::string& name, const std::string& pattern, int priority,
                            const std::string& key, int value,
                            std::string_view apply_to = kApplyToAll) {
  v1::PolicyDefinition created;
  created.set_vhost("/");
  created.set_name(name);
  created.set_pattern(pattern);
  created.set_priority(priority);
  created.set_apply_to(std::string(apply_to));
  (*created.mutable_definition())[key].set_int_value(value);
  return created;
}

v1::PolicyDefinition alone(v1::PolicyDefinition definition) {
  definition.set_no_inherit(true);
  return definition;
}

std::string names_in(const Policies::Matches& matches) {
  std::string names;
  for (const auto& match : matches.policies) names += (names.empty() ? "" : " ") + match->name();
  return matches.undecided == nullptr ? names : names + "?" + matches.undecided->name();
}

/// Returns the names of the queue's policies, followed by "?" and any undecided one.
std::string matching(const Policies& policies, const std::string& queue,
                     Target target = Target::kClassicQueue, const std::string& vhost = "/") {
  Policies::Matches matches;
  policies.match(target, vhost, queue, matches);
  return names_in(matches);
}

TEST(Policies, TheHighestAppliesWithThoseThatItInheritsFrom) {
  Policies policies;
  policies.set(policy("heir", "^qq", 3, "a", 1));
  policies.set(policy("overridden", "^qq", 2, "a", 1));
  policies.set(alone(policy("high", "^q", 1, "b", 1)));
  policies.set(alone(policy("low", ".", -5, "c", 1)));
  EXPECT_EQ(matching(policies, "x"), "low");
  EXPECT_EQ(matching(policies, "q"), "high");
  EXPECT_EQ(matching(policies, "qq"), "heir high");
}

TEST(Policies, NameBreaksPriorityTies) {
  for (const bool forwards : {true, false}) {
    Policies policies;
    policies.set(policy(forwards ? "a" : "b", ".", 0, "k", 1));
    policies.set(policy(forwards ? "b" : "a", ".", 0, "k", 2));
    EXPECT_EQ(matching(policies, "q"), "a");
  }
}

TEST(Policies, MatchOnlyTheirTargetTypeAndVirtualHost) {
  Policies policies;
  for (const std::string_view to : kApplyTo) {
    policies.set(policy(std::string(to), ".", 0, std::string(to), 1, to));
  }
  EXPECT_EQ(matching(policies, "q"), "all classic_queues queues");
  EXPECT_EQ(matching(policies, "q", Target::kQuorumQueue), "all queues quorum_queues");
  EXPECT_EQ(matching(policies, "q", Target::kClassicQueue, "other"), "");
  EXPECT_EQ(policies.size("/").policies, 6u);
  EXPECT_EQ(policies.size("other").policies, 0u);
}

TEST(Policies, AQueuePassesOverAPolicyWithAKeyForAnotherTypeUnlessItInherits) {
  Policies policies;
  policies.set(alone(policy("poison", ".", 1, "delivery-limit", 1)));
  policies.set(alone(policy("low", ".", 0, "k", 1)));
  EXPECT_EQ(matching(policies, "q"), "low");
  EXPECT_EQ(matching(policies, "q", Target::kQuorumQueue), "poison");
  policies.set(policy("poison", ".", 1, "delivery-limit", 1));
  EXPECT_EQ(matching(policies, "q"), "poison low");
}

TEST(Policies, AnUndecidedPolicyHidesOnlyLowerOnesOfItsKind) {
  Policies policies;
  v1::PolicyDefinition cap = alone(policy("cap", ".", -1, "k", 1));
  cap.set_is_operator(true);
  policies.set(cap);
  policies.set(alone(policy("slow", "^(?!x)(a+)+$", 1, "k", 1)));
  policies.set(alone(policy("low", ".", 0, "alternate-exchange", 1)));
  const std::string hard = std::string(60, 'a') + "!";
  EXPECT_EQ(matching(policies, "a!"), "cap low");
  EXPECT_EQ(matching(policies, hard), "cap?slow");
  EXPECT_EQ(policies.alternate_of("/", "a").policy, "");
  EXPECT_EQ(policies.alternate_of("/", hard).policy, "low");
}

TEST(Policies, APausedSearchContinuesUnlessThePoliciesChange) {
  Policies policies;
  for (int i = 0; i < 5; ++i) policies.set(policy(std::to_string(i), "(.?){200}x", 1, "k", 1));
  policies.set(policy("last", ".", 0, "k", 1));
  Policies::Matches matches;
  const auto search = [&] {
    return policies.match_some(Target::kClassicQueue, "/", std::string(255, 'a'), matches,
                               [] { return true; });
  };
  EXPECT_EQ(search(), Step::kRetryLater);
  policies.set(policy("first", ".", 2, "other", 1));
  int pauses = 0;
  while (search() == Step::kRetryLater) ++pauses;
  EXPECT_EQ(pauses, 5);
  EXPECT_EQ(names_in(matches), "first last");
}

TEST(Policies, ReplacesAndErasesByName) {
  Policies policies;
  policies.set(policy("p", "^a", 5, "k", 1));
  const std::uint64_t before = policies.generation();
  policies.set(policy("p", "^b", 1, "k", 2));
  EXPECT_GT(policies.generation("/"), before);
  EXPECT_EQ(policies.size().policies, 1u);
  EXPECT_EQ(matching(policies, "a"), "");
  EXPECT_EQ(matching(policies, "b"), "p");
  const Policies copy = policies;
  policies.erase("/", "p", true);
  EXPECT_NE(policies.find("/", "p"), nullptr);
  policies.erase("/", "p");
  EXPECT_EQ(policies.find("/", "p"), nullptr);
  EXPECT_EQ(policies.size().steps, 0u);
  EXPECT_EQ(matching(policies, "b"), "");
  EXPECT_EQ(matching(copy, "b"), "p");
}

TEST(Policies, APatternThatCannotBeCompiledMatchesNothing) {
  Policies policies;
  policies.set(policy("p", "(", 0, "k", 1));
  EXPECT_EQ(matching(policies, "("), "");
  EXPECT_NE(policies.find("/", "p"), nullptr);
  policies.set(policy("q", ".", 0, "k", 1));
  const auto unusable = policies.unusable();
  ASSERT_EQ(unusable.size(), 1u);
  EXPECT_EQ(unusable[0].policy->name(), "p");
  EXPECT_NE(unusable[0].why.message().find("missing closing"), std::string::npos);
}

TEST(Policies, ListsByName) {
  Policies policies;
  for (const char* name : {"c", "a", "b"}) policies.set(policy(name, ".", 0, "k", 1));
  v1::PolicyDefinition of_operator = policy("operator", ".", 0, "k", 1);
  of_operator.set_is_operator(true);
  policies.set(of_operator);
  v1::PolicyDefinition elsewhere = policy("elsewhere", ".", 0, "k", 1);
  elsewhere.set_vhost("other");
  policies.set(elsewhere);

  using Names = std::vector<std::string>;
  const auto list = [&](const char* vhost, const char* after, std::size_t limit, bool is_operator) {
    Names names;
    for (const auto* listed : policies.list(vhost, after, limit, is_operator))
      names.push_back(listed->name());
    return names;
  };
  EXPECT_EQ(list("/", "", 10, /*is_operator=*/false), (Names{"a", "b", "c"}));
  EXPECT_EQ(list("/", "", 2, /*is_operator=*/false), (Names{"a", "b"}));
  EXPECT_EQ(list("/", "a", 1, /*is_operator=*/false), Names{"b"});
  EXPECT_EQ(list("/", "c", 10, /*is_operator=*/false), Names{});
  EXPECT_EQ(list("/", "", 10, /*is_operator=*/true), Names{"operator"});
  EXPECT_EQ(list("other", "", 10, /*is_operator=*/false), Names{"elsewhere"});
  EXPECT_EQ(policies.all().size(), 5u);
}

}  // namespace
}  // namespace segue
