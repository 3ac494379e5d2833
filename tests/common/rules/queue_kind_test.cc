#include "common/rules/queue_kind.h"

#include <gtest/gtest.h>

#include <set>
#include <string_view>

#include "common/names/mqtt_names.h"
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
  const QueueKind strict{.order = Order::kGroups, .is_strict = true};
  const QueueKind last_value{Order::kFifo, Retention::kNewestPerKey};
  const Set reordering{&kMessageGroups, &kStrictOrder, &kFair};
  const Set splitting{&kMaxPriority, &kMessageGroups, &kStrictOrder, &kFair, &kPartitions};
  const Row rows[] = {
      {"classic", {}, {}},
      {"quorum", {}, {Order::kQuorumPriorities, Retention::kUnsettled, 1}},
      {"stream", {}, {Order::kFifo, Retention::kStream}},
      {"quorum", {&kMaxPriority}, priorities, reordering},
      {"quorum", {&kFair, &kRetryDelay, &kPartitions}, {Order::kFairKeys}},
      {"quorum", {&kMessageGroups}, groups},
      {"classic", {&kMessageGroups, &kFair}, {Order::kFairGroups}},
      {"quorum", {&kLastValue}, last_value, splitting},
      {"classic", {&kMaxPriority, &kFair}, priorities, reordering, "'x-fair' and"},
      {"classic", {&kMaxPriority, &kMessageGroups}, priorities, reordering, "'x-message-groups'"},
      {"classic", {&kMessageGroups, &kRetryDelay}, strict},
      {"classic", {&kStrictOrder}, strict},
      {"classic", {&kMaxPriority, &kStrictOrder}, priorities, reordering, "'x-strict-order'"},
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

TEST(QueueKind, TheQueueOfAnMqttSessionHasAllTraits) {
  v1::QueueDefinition queue;
  queue.set_name(session_queue_name("pump-7"));
  const QueueTraits traits = decide_kind(queue).kind.traits;
  EXPECT_TRUE(traits.is_never_partitioned);
  EXPECT_TRUE(traits.drops_best_effort);
  EXPECT_TRUE(traits.keeps_strict_order);
  EXPECT_TRUE(traits.receives_repeats);
  EXPECT_TRUE(forbids_partitions(queue));
}

TEST(QueueKind, TheQueueOfASharedSubscriptionIsOrdinary) {
  v1::QueueDefinition queue;
  queue.set_name(std::string(kMqttSharePrefix) + "workers/jobs");
  EXPECT_EQ(decide_kind(queue).kind, QueueKind());
  EXPECT_FALSE(forbids_partitions(queue));
}

TEST(QueueKind, ATemporaryQueueIsNeverPartitioned) {
  for (const bool is_exclusive : {false, true}) {
    v1::QueueDefinition queue;
    queue.set_exclusive(is_exclusive);
    queue.set_auto_delete(!is_exclusive);
    EXPECT_EQ(traits_of(queue), QueueTraits{.is_never_partitioned = true});
    EXPECT_TRUE(forbids_partitions(queue));
  }
}

}  // namespace
}  // namespace segue
