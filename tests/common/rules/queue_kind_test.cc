#include "common/rules/queue_kind.h"

#include <gtest/gtest.h>

#include <set>
#include <string_view>

#include "common/rules/queue_arguments.h"

namespace segue {
namespace {

TEST(QueueKind, FollowsFromTheArguments) {
  using Order = QueueKind::Order;
  using Retention = QueueKind::Retention;
  using Set = std::set<const QueueArgument*>;
  struct Row {
    std::string_view type;
    Set arguments;  // each is set to true or to 4
    QueueKind kind;
    Set excluded = {};
    std::string clash = {};  // how the refusal begins
  };
  const QueueKind priorities{Order::kPriorities, Retention::kUnsettled, 4};
  const QueueKind groups{Order::kGroups};
  const QueueKind last_value{Order::kFifo, Retention::kNewestPerKey};
  const Set reordering{&kMessageGroups, &kFair};
  const Set splitting{&kMaxPriority, &kMessageGroups, &kFair, &kPartitions};
  const Row rows[] = {
      {"classic", {}, {}},
      {"quorum", {}, {Order::kQuorumPriorities, Retention::kUnsettled, 1}},
      {"stream", {}, {Order::kFifo, Retention::kStream}},
      {"quorum", {&kMaxPriority}, priorities, reordering},
      {"quorum", {&kFair, &kRetryDelay, &kPartitions}, {Order::kFairKeys}},
      {"quorum", {&kMessageGroups}, groups, {&kRetryDelay}},
      {"classic", {&kMessageGroups, &kFair}, {Order::kFairGroups}, {&kRetryDelay}},
      {"quorum", {&kLastValue}, last_value, splitting},
      {"classic", {&kMaxPriority, &kFair}, priorities, reordering, "'x-fair' and"},
      {"classic", {&kMaxPriority, &kMessageGroups}, priorities, reordering, "'x-message-groups'"},
      {"classic", {&kMessageGroups, &kRetryDelay}, groups, {&kRetryDelay}, "'x-message-groups'"},
      {"classic", {&kLastValue, &kMessageGroups}, last_value, splitting, "'x-last-value' cannot"},
      {"classic", {&kLastValue, &kPartitions}, last_value, splitting, "'x-last-value' cannot"},
      {"classic", {&kSingleActiveConsumer, &kPartitions}, {}, {&kPartitions}, "an exclusive or"},
  };
  for (const Row& row : rows) {
    v1::QueueDefinition queue;
    auto& arguments = *queue.mutable_arguments();
    arguments[std::string(kQueueType.name)].set_string_value(std::string(row.type));
    for (const QueueArgument* argument : row.arguments) {
      v1::FieldValue& value = arguments[std::string(argument->name)];
      if (argument->kind == QueueArgument::Kind::kBoolean) {
        value.set_bool_value(true);
      } else {
        value.set_int_value(4);
      }
    }
    SCOPED_TRACE(queue.ShortDebugString());
    const KindDecision decision = decide_kind(queue);
    EXPECT_EQ(decision.kind, row.kind);
    EXPECT_EQ(Set(decision.excluded.begin(), decision.excluded.end()), row.excluded);
    EXPECT_EQ(decision.clash.empty(), row.clash.empty());
    EXPECT_TRUE(decision.clash.starts_with(row.clash)) << decision.clash;
  }
}

}  // namespace
}  // namespace segue
