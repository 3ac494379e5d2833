#include "cli/migration/migration_plan.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>

#include "tests/cli/migration/broker_views.h"

namespace segue::cli {
namespace {

using std::chrono::seconds;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;

class MigrationPlanTest : public testing::Test {
 protected:
  /// Makes the next plan, `delay` after the previous one.
  const MigrationPlan& next_plan(Duration delay = seconds(1)) {
    now += delay;
    return plan = plan_migration(settings, source, destination, plan.memory, now);
  }
  /// Returns the route of `queue` in the next plan.
  ShovelRoute next_route(const std::string& queue) {
    const std::vector<ShovelRoute>& routes = next_plan().routes.at("/");
    const auto found = std::ranges::find(routes, queue, &ShovelRoute::queue);
    return found == routes.end() ? ShovelRoute{.queue = "", .target = {}, .takes_messages = false}
                                 : *found;
  }

  PlanSettings settings{.follows = true, .consumer_tag = "segue-migrate-own"};
  BrokerView source = empty_broker();
  BrokerView destination = empty_broker();
  MigrationPlan plan;
  TimePoint now{};
};

TEST_F(MigrationPlanTest, MessagesFollowOnlyAConsumerAndOnlyAFewAtATime) {
  add_queue(source, "q");
  add_queue(destination, "q");
  EXPECT_FALSE(next_route("q").takes_messages);

  add_queue(destination, "q", {.consumers = 1});
  const ShovelRoute route = next_route("q");
  EXPECT_TRUE(route.takes_messages);
  EXPECT_EQ(route.limits.value().messages, 200u);
  EXPECT_TRUE(route.limits.value().needs_consumer);

  add_queue(source, "q", {.recent_gets = true});
  EXPECT_FALSE(next_route("q").takes_messages);
}

TEST_F(MigrationPlanTest, TheWholeBacklogOfAMovedQueueFollowsWithoutAConsumer) {
  settings.moved_patterns = {"billing.*"};
  for (const char* queue : {"billing.jobs", "other"}) {
    add_queue(source, queue);
    add_queue(destination, queue);
  }
  const ShovelRoute route = next_route("billing.jobs");
  EXPECT_TRUE(route.takes_messages);
  EXPECT_FALSE(route.limits);
  EXPECT_EQ(route.tolerated_consumers, 0u);
  EXPECT_FALSE(next_route("other").takes_messages);

  auto& arguments = *destination.topology.queues[key_of("billing.jobs")].mutable_arguments();
  arguments["x-max-length"].set_int_value(5000);
  const DestinationLimits limits = next_route("billing.jobs").limits.value();
  EXPECT_EQ(limits.messages, 5000u);
  EXPECT_FALSE(limits.needs_consumer);
}

TEST_F(MigrationPlanTest, AWildcardDoesNotMoveARetryQueue) {
  for (BrokerView* broker : {&source, &destination})
    add_queue(*broker, "billing.wait", {}, {{"x-dead-letter-exchange", "amq.direct"}});
  auto& arguments = *source.topology.queues[key_of("billing.wait")].mutable_arguments();
  arguments["x-message-ttl"].set_int_value(30'000);
  settings.moved_patterns = {"billing.*"};
  EXPECT_FALSE(next_route("billing.wait").takes_messages);

  settings.moved_patterns.push_back("billing.wait");
  EXPECT_TRUE(next_route("billing.wait").takes_messages);
}

TEST_F(MigrationPlanTest, AMovedQueueWaitsWhileAnotherRunEmptiesTheDestination) {
  settings.moved_patterns = {"q"};
  add_queue(source, "q");
  add_queue(destination, "q", {.migration_tags = {"segue-migrate-other"}});
  EXPECT_FALSE(next_route("q").takes_messages);
}

TEST_F(MigrationPlanTest, EachDirectionKeepsAsMuchOfTheRouteAsItCan) {
  add_queue(source, "q");
  EXPECT_EQ(next_route("q").target.keeps, AmqpTarget::Keeps::kRoute);
  settings.to_rabbitmq = true;
  EXPECT_EQ(next_route("q").target.keeps, AmqpTarget::Keeps::kRoutingKey);
}

TEST_F(MigrationPlanTest, TheLastStepNamesEachObstacle) {
  settings.follows = false;
  add_queue(source, "work", {.consumers = 2});
  add_queue(source, "retry", {},
            {{"x-dead-letter-exchange", ""}, {"x-dead-letter-routing-key", "work"}});
  add_queue(source, "down", {.is_available = false});
  add_queue(source, "new");
  add_queue(source, "dead");
  for (const char* queue : {"work", "retry", "down", "dead"}) add_queue(destination, queue);
  EXPECT_TRUE(next_route("dead").takes_messages);
  EXPECT_FALSE(next_route("retry").takes_messages);
  EXPECT_EQ(plan.obstacles.size(), 4u);
  EXPECT_THAT(plan.obstacles[key_of("work")], HasSubstr("2 consumers"));
  EXPECT_THAT(plan.obstacles[key_of("retry")], HasSubstr("can reach queue 'work'"));
  EXPECT_THAT(plan.obstacles[key_of("down")], HasSubstr("no leader"));
  EXPECT_THAT(plan.obstacles[key_of("new")], HasSubstr("does not exist"));
}

TEST_F(MigrationPlanTest, AStreamIsCopiedByOneRunAndAFailedStartIsRepeated) {
  for (BrokerView* broker : {&source, &destination})
    add_queue(*broker, "s", {}, {{"x-queue-type", "stream"}});
  plan.memory.streams.emplace(key_of("s"), Status(Code::kIoError, "it is unavailable"));
  EXPECT_THAT(next_plan().notes, ElementsAre(HasSubstr("it is unavailable")));
  EXPECT_THAT(streams_to_start(source, plan.memory), ElementsAre(key_of("s")));

  plan.memory.streams.emplace(key_of("s"), LastCopy{.offset = 7});
  source.queues[key_of("s")].migration_tags = {settings.consumer_tag};
  EXPECT_EQ(next_route("s").offset, 7);
  EXPECT_EQ(next_route("s").offset, 7);

  plan.memory = {};
  EXPECT_THAT(streams_to_start(source, plan.memory), IsEmpty());
  EXPECT_THAT(next_plan().notes, ElementsAre(HasSubstr("another run")));
}

TEST_F(MigrationPlanTest, AMirrorIsDeletedOnlyAfterItsRouteHasEnded) {
  add_queue(destination, "events", {.exclusive = true});
  add_binding(destination, "amq.fanout", "events");
  EXPECT_EQ(next_route("segue.mirror.events").target.routing_key, "events");
  EXPECT_TRUE(plan.at_source.to_create.queues.contains(key_of("segue.mirror.events")));
  EXPECT_EQ(plan.at_source.to_create.bindings.size(), 1u);

  source.queues[key_of("segue.mirror.events")] = {};
  destination = empty_broker();
  EXPECT_THAT(next_plan().routes.at("/"), IsEmpty());
  EXPECT_THAT(plan.at_source.mirrors_to_delete, IsEmpty());
  EXPECT_THAT(next_plan().at_source.mirrors_to_delete, ElementsAre(key_of("segue.mirror.events")));
}

TEST_F(MigrationPlanTest, AnAutoDeleteQueueInUseGetsAPlaceholderBesideItsMirror) {
  add_queue(destination, "idle", {.auto_delete = true});
  add_queue(destination, "jobs", {.auto_delete = true, .consumers = 1}, {{"x-custom", "1"}});
  const auto created = next_plan().at_source.to_create.queues;
  ASSERT_EQ(created.size(), 1u);
  EXPECT_TRUE(created.at(key_of("jobs")).auto_delete());
  EXPECT_TRUE(created.at(key_of("jobs")).arguments().contains("x-custom"));

  add_queue(source, "jobs", {.auto_delete = true});
  add_binding(destination, "amq.fanout", "jobs");
  const ShovelRoute route = next_route("jobs");
  EXPECT_TRUE(route.takes_messages);
  EXPECT_EQ(route.pulls, true);
  EXPECT_EQ(plan.at_source.to_create.bindings.at(0).queue(), "segue.mirror.jobs");
}

TEST_F(MigrationPlanTest, ARestartedRunDeletesThePlaceholderOfAnEarlierOne) {
  add_queue(source, "jobs", {.auto_delete = true});
  add_queue(destination, "jobs", {.auto_delete = true, .consumers = 1});
  EXPECT_THAT(next_plan().at_source.to_create.queues, IsEmpty());
  destination = empty_broker();
  EXPECT_THAT(next_plan(seconds(10)).at_source.placeholders_to_delete, ElementsAre(key_of("jobs")));
}

TEST_F(MigrationPlanTest, APlaceholderIsDeletedOnlyIfItIsEmptyAndItsWorkerStaysAway) {
  add_queue(source, "foreign", {.auto_delete = true});
  for (const char* queue : {"empty", "filled", "returned"})
    add_queue(destination, queue, {.auto_delete = true, .consumers = 1});
  next_plan();
  destination = empty_broker();
  add_queue(source, "empty", {.auto_delete = true});
  add_queue(source, "filled", {.auto_delete = true, .messages = 1});
  add_queue(source, "returned", {.auto_delete = true, .consumers = 1});
  EXPECT_THAT(next_plan().at_source.placeholders_to_delete, IsEmpty());
  EXPECT_THAT(next_plan(seconds(10)).at_source.placeholders_to_delete,
              ElementsAre(key_of("empty")));
}

TEST_F(MigrationPlanTest, ARunThatFollowsDeletesOnlyTheExchangesOfQueuesThatAreLongGone) {
  settings.to_rabbitmq = true;
  add_queue(destination, "q");
  destination.private_exchanges = {{key_of("q.segue-moved.x"), "q"},
                                   {key_of("gone.segue-moved.x"), ""}};
  EXPECT_THAT(next_plan().exchanges_to_delete, IsEmpty());
  EXPECT_THAT(next_plan(seconds(60)).exchanges_to_delete, IsEmpty());
  EXPECT_THAT(next_plan(seconds(60)).exchanges_to_delete,
              ElementsAre(key_of("gone.segue-moved.x")));
}

TEST(PrivateExchangesTest, OneIsUnusedOnlyIfItsQueueHasNoMessageAndNoConsumer) {
  BrokerView broker = empty_broker();
  add_queue(broker, "idle");
  add_queue(broker, "filled", {.messages = 1});
  add_queue(broker, "uncounted", {.messages = std::nullopt});
  add_queue(broker, "consumed", {.consumers = 1});
  add_queue(broker, "polled", {.recent_gets = true});
  add_queue(broker, "down", {.is_available = false});
  for (const auto& [key, state] : broker.queues)
    broker.private_exchanges[key_of(private_exchange_name(key.second, "x"))] = key.second;
  EXPECT_THAT(unused_private_exchanges(broker), ElementsAre(key_of("idle.segue-moved.x")));
}

TEST(PrivateExchangesTest, EveryNameIsValidAndKeepsTheOriginalExchangeIfItFits) {
  for (const std::string& queue :
       {std::string("q"), std::string("amq.gen-1"), std::string(255, 'q')}) {
    for (const std::string& exchange : {std::string(), std::string("amq.topic")}) {
      const std::string name = private_exchange_name(queue, exchange);
      EXPECT_FALSE(name.starts_with("amq."));
      EXPECT_EQ(original_exchange(name), exchange);
    }
    EXPECT_LE(private_exchange_name(queue, std::string(255, 'x')).size(), 255u);
  }
}

}  // namespace
}  // namespace segue::cli
