// Rule 34 of docs/reference/semantics/: policies.

#include "tests/semantics/semantics_fixture.h"

namespace segue::client {
namespace {

class QueuePolicies : public Semantics {
 protected:
  void policy(const std::string& name, const std::string& pattern, const Table& definition,
              int priority = 0, const std::string& apply_to = "all", bool inherit = false) {
    const auto set = set_policy(admin(), name, pattern, definition, priority, apply_to, inherit);
    ASSERT_TRUE(set) << set.error().to_string();
  }
  void delete_policy(const std::string& name) {
    const auto gone = delete_object(admin(), "policy", name);
    ASSERT_TRUE(gone) << gone.error().to_string();
  }
  /// Returns an effective argument as "value (origin)", or an empty string if it is unset.
  std::string effective(const std::string& queue, const std::string& argument) {
    const auto status = queue_details(admin(), queue);
    if (!status) return status.error().to_string();
    for (const v1::EffectiveSetting& setting : status->effective()) {
      if (setting.name() != argument) continue;
      const v1::FieldValue& value = setting.value();
      return (value.has_int_value() ? std::to_string(value.int_value()) : value.string_value()) +
             " (" + setting.origin() + ")";
    }
    return "";
  }
};

TEST_F(QueuePolicies, Line34ApplyImmediatelyToExistingAndNewQueues) {
  for (const bool durable : {true, false})
    queue(durable ? "q.durable" : "q.transient", {}, durable);
  queue("other");
  for (const char* name : {"q.durable", "q.transient", "other"}) {
    for (const char* body : {"1", "2", "3"}) publish_routed("", name, body);
  }
  policy("short", "^q\\.", {{"max-length", 2}});
  queue("q.later");
  for (const char* body : {"1", "2", "3"}) publish_routed("", "q.later", body);
  for (const char* name : {"q.durable", "q.transient", "q.later"}) {
    wait_for_ready(name, 2);
    EXPECT_EQ(effective(name, "x-max-length"), "2 (policy short)");
    EXPECT_EQ(take(name), (Bodies{"2", "3"})) << name;
  }
  EXPECT_EQ(take("other"), (Bodies{"1", "2", "3"}));
  delete_policy("short");
  EXPECT_EQ(effective("q.durable", "x-max-length"), "");
  for (const char* body : {"1", "2", "3"}) publish_routed("", "q.durable", body);
  EXPECT_EQ(take("q.durable"), (Bodies{"1", "2", "3"}));
}

TEST_F(QueuePolicies, Line34TheHighestPolicyAppliesAndMayInherit) {
  queue("q");
  policy("b", ".", {{"max-length", 10}, {"expires", 600000}}, 1);
  policy("a", "q", {{"max-length", 20}}, 1, "all", true);
  policy("low", "q", {{"max-length", 5}, {"message-ttl", 600000}}, -1);
  policy("elsewhere", "^x", {{"max-length", 1}}, 100);
  // Policies "a" and "b" have equal priority, so the alphabetically first one wins.
  EXPECT_EQ(effective("q", "x-max-length"), "20 (policy a)");
  EXPECT_EQ(effective("q", "x-expires"), "600000 (policy b)");
  EXPECT_EQ(effective("q", "x-message-ttl"), "");
  delete_policy("a");
  EXPECT_EQ(effective("q", "x-max-length"), "10 (policy b)");
}

TEST_F(QueuePolicies, Line34LowerLimitWinsAndOtherwiseTheArgumentWins) {
  queue("q", {{"x-max-length", 10}, {"x-message-ttl", 50}, {"x-dead-letter-exchange", "mine"}});
  policy("p", ".",
         {{"max-length", 3},
          {"message-ttl", 900000},
          {"dead-letter-exchange", "theirs"},
          {"dead-letter-routing-key", "k"}});
  EXPECT_EQ(effective("q", "x-max-length"), "3 (policy p)");
  EXPECT_EQ(effective("q", "x-message-ttl"), "50 (argument)");
  EXPECT_EQ(effective("q", "x-dead-letter-exchange"), "mine (argument)");
  EXPECT_EQ(effective("q", "x-dead-letter-routing-key"), "k (policy p)");
}

TEST_F(QueuePolicies, Line34RedeclareIgnoresPolicies) {
  policy("p", ".", {{"max-length", 3}});
  queue("q");
  queue("q");  // the redeclare succeeds although the policy added a length limit
  QueueOptions options;
  options.arguments = {{"x-max-length", 3}};
  const auto other = admin().declare_queue("q", options);
  ASSERT_FALSE(other);
  EXPECT_EQ(other.error().code, ErrorCode::kPreconditionFailed);
  EXPECT_TRUE(admin().queue_status("q")->arguments.empty());
}

TEST_F(QueuePolicies, Line34ApplyToExclusiveAndServerNamedQueues) {
  policy("p", "^amq\\.gen-", {{"max-length", 1}}, 0, "queues");
  QueueOptions options;
  options.exclusive = true;
  const auto declared = admin().declare_queue("", options);
  ASSERT_TRUE(declared);
  for (const char* body : {"1", "2"}) publish_routed("", declared->name, body);
  wait_for_ready(declared->name, 1);
  EXPECT_EQ(take(declared->name), (Bodies{"2"}));
}

TEST_F(QueuePolicies, Line34DeadLettersAndExpiryByPolicy) {
  queue("dead");
  queue("work");
  policy("p", "^work$",
         {{"message-ttl", 1}, {"dead-letter-exchange", ""}, {"dead-letter-routing-key", "dead"}});
  publish_routed("", "work", "m");
  wait_for_ready("dead", 1);
  EXPECT_EQ(take("dead"), (Bodies{"m"}));
}

TEST_F(QueuePolicies, Line34AnAlternateExchangeByPolicy) {
  exchange("events", "direct");
  exchange("lost", "fanout");
  exchange("own", "direct", {{"alternate-exchange", "amq.fanout"}});
  queue("caught");
  queue("dead", {{"x-dead-letter-exchange", "events"}, {"x-message-ttl", 1}});
  bind({"lost", "caught", ""});
  publish_unrouted("events", "k", "before");
  policy("p", "^(events|own)$", {{"alternate-exchange", "lost"}}, 0, "exchanges");
  publish_routed("events", "k", "1");
  publish_unrouted("own", "k", "its argument counts");
  publish_routed("", "dead", "2");  // dead letters also use the alternate exchange
  wait_for_ready("caught", 2);
  EXPECT_EQ(take("caught"), (Bodies{"1", "2"}));
  delete_policy("p");
  publish_unrouted("events", "k", "after");
}

TEST_F(QueuePolicies, Line34InvalidPoliciesAreRefused) {
  const auto refused = [&](const std::string& pattern, const Table& definition,
                           const std::string& word) {
    const auto status = set_policy(admin(), "p", pattern, definition);
    ASSERT_FALSE(status) << word;
    EXPECT_EQ(status.error().code, ErrorCode::kPreconditionFailed);
    EXPECT_NE(status.error().text.find(word), std::string::npos) << status.error().text;
  };
  refused("(", {{"max-length", 1}}, "'('");
  refused(".", {{"max-lenght", 1}}, "'max-lenght'");
  refused(".", {{"max-length", "a lot"}}, "'max-length'");
  refused(".", {{"durable", true}}, "'durable'");
  refused(std::string(2000, 'a'), {{"max-length", 1}}, "2000 bytes");
  EXPECT_TRUE(all_policies(admin())->empty());
}

TEST_F(QueuePolicies, Line34SurviveNodeRestarts) {
  queue("q");
  policy("p", "^q$", {{"max-length", 2}}, 7, "queues");
  policy("gone", ".", {{"max-length", 1}});
  delete_policy("gone");
  crash_nodes();
  const auto policies = all_policies(admin());
  ASSERT_TRUE(policies);
  ASSERT_EQ(policies->size(), 1u);
  EXPECT_EQ(policies->front().pattern(), "^q$");
  EXPECT_EQ(policies->front().apply_to(), "queues");
  EXPECT_EQ(policies->front().priority(), 7);
  EXPECT_EQ(effective("q", "x-max-length"), "2 (policy p)");
  for (const char* body : {"1", "2", "3"}) publish_routed("", "q", body);
  wait_for_ready("q", 2);
}

TEST_F(QueuePolicies, Line34ANodeThatWasDownCatchesUp) {
  std::map<std::string, std::string> on;  // node id -> a queue on that node
  for (int i = 0; on.size() < 2; ++i) {
    const std::string name = "q" + std::to_string(i);
    queue(name);
    on[admin().queue_status(name)->node] = name;
  }
  // Kill the second node, because setting a policy needs the first, which is the catalog leader.
  const std::string follower = cluster().node_ids()[1];
  cluster().kill(follower);
  policy("p", ".", {{"max-length", 2}});
  cluster().start(follower);
  for (const auto& [node, name] : on) {
    for (const char* body : {"1", "2", "3"}) publish_routed("", name, body);
    wait_for_ready(name, 2);
    EXPECT_EQ(effective(name, "x-max-length"), "2 (policy p)") << node;
  }
}

TEST_F(QueuePolicies, Line34ThousandsOfQueuesGetAPolicyWithoutAStall) {
  constexpr int kQueues = 2000;
  std::vector<std::future<Result<DeclaredQueue>>> declared;
  for (int i = 0; i < kQueues; ++i) {
    QueueOptions options;
    options.durable = false;
    declared.push_back(admin().declare_queue_async("many." + std::to_string(i), options));
    if (declared.size() == 500 || i + 1 == kQueues) {
      for (auto& one : declared) ASSERT_TRUE(one.get());
      declared.clear();
    }
  }
  policy("p", "^many\\.", {{"max-length", 1}});
  // Nodes apply a new policy to their queues gradually, but a queue that receives a publish must
  // get the policy at once.
  for (const int i : {0, 999, kQueues - 1}) {
    const std::string name = "many." + std::to_string(i);
    for (const char* body : {"1", "2"}) publish_routed("", name, body);
    wait_for_ready(name, 1);
  }
  int with_policy = 0;
  ASSERT_TRUE(run_listing(admin(), [&](RequestSender& sender) {
    return each_queue(sender, {}, [&](const v1::QueueDescription& listed) {
      if (listed.effective_size() == 1) ++with_policy;
      return segue::Status();
    });
  }));
  EXPECT_EQ(with_policy, kQueues);
}

}  // namespace
}  // namespace segue::client
