#include "cli/migration/migration_check.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/cli/migration/broker_views.h"

namespace segue::cli {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

std::vector<std::string> objects_in(const std::vector<DefinitionNote>& notes) {
  std::vector<std::string> objects;
  objects.reserve(notes.size());
  for (const DefinitionNote& note : notes) objects.push_back(note.object);
  return objects;
}

class MigrationCheckTest : public testing::Test {
 protected:
  Findings check() const { return check_migration(source, destination, to_rabbitmq, "admin"); }
  std::vector<std::string> risks() const { return objects_in(check().risks); }
  std::vector<std::string> differences() const { return objects_in(check().differences); }

  BrokerView source = empty_broker();
  BrokerView destination = empty_broker();
  bool to_rabbitmq = false;
};

TEST_F(MigrationCheckTest, PlainQueuesHaveNoFindings) {
  add_queue(source, "q", {.consumers = 1});
  EXPECT_THAT(risks(), IsEmpty());
  EXPECT_THAT(differences(), IsEmpty());

  to_rabbitmq = true;
  EXPECT_THAT(differences(), ElementsAre("messages with a user_id"));
  destination.topology.users["admin"].add_tags("impersonator");
  EXPECT_THAT(differences(), IsEmpty());
}

TEST_F(MigrationCheckTest, AnAutoDeleteWorkQueueIsAtRiskButASubscriberIsAWarning) {
  for (const char* queue : {"jobs", "bound jobs", "subscriber", "transient"})
    add_queue(source, queue, {.auto_delete = true, .consumers = 1});
  for (const char* queue : {"bound jobs", "subscriber"}) add_binding(source, "amq.fanout", queue);
  for (const char* queue : {"subscriber", "transient"})
    source.document.definitions.queues[key_of(queue)].set_durable(false);
  EXPECT_THAT(risks(), ElementsAre("queue 'bound jobs'", "queue 'jobs'"));
  EXPECT_THAT(differences(), ElementsAre("queue 'subscriber'", "queue 'transient'"));
}

TEST_F(MigrationCheckTest, NamesAWorkerThatCouldNotPublishARetry) {
  add_queue(source, "celery");
  add_binding(source, "celery", "celery");
  const auto permit = [&](const char* user, const char* read, const char* write) {
    v1::PermissionDefinition& permission = source.topology.permissions[key_of(user)];
    permission.set_vhost("/");
    permission.set_user(user);
    permission.set_read(read);
    permission.set_write(write);
  };
  permit("exact", "^celery$", "^celery$");
  permit("prefix", "^celery", "^celery");
  permit("publisher", "", "^celery$");
  permit("reader", "^celery$", "");
  EXPECT_THAT(risks(), ElementsAre("user 'exact'"));
}

TEST_F(MigrationCheckTest, DeadLettersThatReachOnlyTemporaryQueuesAreAtRisk) {
  add_queue(source, "wait", {}, {{"x-dead-letter-exchange", "amq.direct"}});
  add_binding(source, "amq.topic", "wait", "resize");
  add_queue(source, "worker", {.auto_delete = true, .consumers = 1});
  source.document.definitions.queues[key_of("worker")].set_durable(false);
  add_binding(source, "amq.direct", "worker", "resize");
  add_queue(source, "dead");
  add_binding(source, "amq.direct", "dead", "another key");
  EXPECT_THAT(risks(), ElementsAre("queue 'wait'"));

  add_binding(source, "amq.direct", "dead", "resize");
  EXPECT_THAT(risks(), IsEmpty());
}

TEST_F(MigrationCheckTest, ADeadLetterThatWouldLoseItsKeyIsAtRisk) {
  const std::pair<const std::string, std::string> exchange("x-dead-letter-exchange", "amq.direct");
  add_queue(source, "by key", {}, {exchange});
  add_queue(source, "fixed key", {}, {exchange, {"x-dead-letter-routing-key", "dead"}});
  add_queue(source, "exclusive", {.exclusive = true}, {exchange});
  for (const char* queue : {"by key", "fixed key", "exclusive"})
    add_binding(source, "amq.topic", queue);
  v1::PermissionDefinition& permission = source.topology.permissions[key_of("admin")];
  permission.set_configure("^by");
  permission.set_write(".*");
  permission.set_read(".*");
  EXPECT_THAT(risks(), ElementsAre("queue 'exclusive'"));

  permission.set_configure("");
  EXPECT_THAT(risks(), ElementsAre("queue 'by key'", "queue 'exclusive'"));
}

TEST_F(MigrationCheckTest, ADeadLetterPolicyThatIsNotCopiedIsARisk) {
  to_rabbitmq = true;
  add_queue(source, "q");
  v1::PolicyDefinition policy;
  policy.set_vhost("/");
  policy.set_name("p");
  policy.set_pattern("q");
  policy.set_apply_to("all");
  (*policy.mutable_definition())["dead-letter-exchange"].set_string_value("amq.fanout");
  source.topology.policies[key_of("p")] = source.document.definitions.policies[key_of("p")] =
      policy;
  EXPECT_THAT(risks(), IsEmpty());

  add_queue(destination, "existing");
  EXPECT_THAT(risks(), ElementsAre("queue 'q'"));
}

TEST_F(MigrationCheckTest, AnUnselectedQueueIsAtRiskUntilTheDestinationHasIt) {
  for (const char* queue : {"selected", "other"}) {
    add_queue(source, queue);
    add_binding(source, "amq.fanout", queue);
  }
  remove_queues(source.document.definitions,
                [](const auto& key, const auto&) { return key.second == "other"; });
  EXPECT_THAT(risks(), ElementsAre("queue 'other'"));

  add_queue(destination, "other");
  EXPECT_THAT(risks(), IsEmpty());
  EXPECT_THAT(differences(), ElementsAre("queue 'other'"));
}

}  // namespace
}  // namespace segue::cli
