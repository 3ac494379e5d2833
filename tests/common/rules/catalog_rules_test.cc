#include "common/rules/catalog_rules.h"

#include <gtest/gtest.h>

#include <map>
#include <set>

#include "common/rules/catalog_checks.h"
#include "tests/common/catalog/catalog_fixture.h"

namespace segue {
namespace {

using testing_catalog::bind_queue;
using testing_catalog::declare_exchange;
using testing_catalog::declare_queue;
using testing_catalog::delete_exchange;
using testing_catalog::delete_queue;
using testing_catalog::owner;
using testing_catalog::unbind_queue;

/// Validates an operation and applies its changes, as the catalog leader does.
class CatalogRulesTest : public testing::Test {
 protected:
  CatalogRulesTest() : random_(7), rules_(random_) {
    v1::CatalogEntry entry;
    entry.set_index(1);
    entry.add_changes()->mutable_cluster_created()->set_shard_count(8);
    state_.apply(entry);
  }

  CatalogDecision run(const v1::CatalogOperation& operation) {
    CatalogDecision decision = rules_.decide(state_, operation, {.max_queues = 100});
    EXPECT_TRUE(decision.status.is_ok() || decision.changes.empty());
    v1::CatalogEntry entry;
    entry.set_index(state_.index().value + 1);
    for (const v1::CatalogChange& change : decision.changes) *entry.add_changes() = change;
    state_.apply(entry);
    return decision;
  }
  Code code(const v1::CatalogOperation& operation) { return run(operation).status.code(); }
  std::string message(const v1::CatalogOperation& operation) {
    return run(operation).status.message();
  }

  SeededRandom random_;
  CatalogRules rules_;
  CatalogState state_;
};

TEST_F(CatalogRulesTest, DeclaresAQueueWithIdAndShard) {
  const CatalogDecision first = run(declare_queue("q"));
  EXPECT_TRUE(first.created);
  EXPECT_EQ(first.queue.id(), 1u);
  EXPECT_LT(first.queue.shard(), 8u);
  EXPECT_EQ(run(declare_queue("q2")).queue.id(), 2u);
  EXPECT_EQ(state_.find_queue("/", "q")->id(), 1u);
}

class QueuePlacementTest : public CatalogRulesTest {
 protected:
  QueuePlacementTest() {
    for (std::uint32_t shard = 0; shard < 8; ++shard) place(shard, shard < 3 ? "a" : "b");
  }

  void place(std::uint32_t shard, const std::string& home, const std::string& leader = "") {
    v1::CatalogEntry entry;
    entry.set_index(state_.index().value + 1);
    v1::ShardPlacement& record = *entry.add_changes()->mutable_shard_assigned();
    record.set_shard(shard);
    record.set_home(home);
    record.set_node(leader.empty() ? home : leader);
    state_.apply(entry);
  }
  std::set<std::uint32_t> exclusive_queue_shards() const {
    std::set<std::uint32_t> shards;
    for (const ShardId shard : state_.exclusive_queue_shards()) shards.insert(shard.value);
    return shards;
  }
  /// Declares and deletes a queue, and returns the shard that it had.
  std::uint32_t shard_of_new_queue(bool exclusive, std::uint32_t wanted_shard) {
    v1::CatalogOperation operation = declare_queue("q");
    operation.mutable_declare_queue()->mutable_queue()->set_exclusive(exclusive);
    operation.mutable_declare_queue()->mutable_queue()->set_shard(wanted_shard);
    const std::uint32_t shard = run(operation).queue.shard();
    run(delete_queue("q"));
    return shard;
  }
};

TEST_F(QueuePlacementTest, ARouterChoosesTheShardOnlyOfAnExclusiveQueue) {
  for (std::uint32_t shard = 0; shard < 8; ++shard) {
    EXPECT_EQ(shard_of_new_queue(/*exclusive=*/true, shard), shard);
    EXPECT_EQ(shard_of_new_queue(/*exclusive=*/false, shard), shard_of_new_queue(false, 0));
  }
  EXPECT_LT(shard_of_new_queue(/*exclusive=*/true, 8), 8u);
}

TEST_F(QueuePlacementTest, NewPartitionsAvoidTheNodesThatRefusePublishes) {
  const auto nodes_of = [this](const std::string& queue) {
    std::set<std::string> nodes;
    for (const v1::Partition& partition : state_.find_queue("/", queue)->partitions()) {
      if (partition.state() == v1::Partition::STATE_OPEN)
        nodes.insert(state_.placements()[partition.shard()].node());
    }
    return nodes;
  };
  const auto declare = [&](const std::string& queue, const std::set<std::string>& refusing) {
    v1::CatalogOperation operation = declare_queue(queue);
    *operation.mutable_asker() = owner("r1", 1, 1);
    for (const std::string& node : refusing) (*operation.mutable_refusing_nodes())[node] = "disk";
    (*operation.mutable_declare_queue()->mutable_queue()->mutable_arguments())["x-partitions"]
        .set_int_value(4);
    return run(operation).queue.id();
  };
  declare("all", {"a", "b"});
  EXPECT_EQ(nodes_of("all"), (std::set<std::string>{"a", "b"}));
  const std::uint64_t id = declare("one", {"a"});
  EXPECT_EQ(nodes_of("one"), std::set<std::string>{"b"});

  v1::CatalogOperation resize;
  resize.mutable_partition()->set_queue_id(id);
  resize.mutable_partition()->set_count(8);
  ASSERT_EQ(run(resize).changes.size(), 1u);
  EXPECT_EQ(nodes_of("one"), std::set<std::string>{"b"});

  declare("none", {});
  EXPECT_EQ(nodes_of("none"), (std::set<std::string>{"a", "b"}));
}

TEST_F(QueuePlacementTest, ExclusiveQueuesFollowMovesButNotFailovers) {
  place(3, "b", /*leader=*/"a");
  EXPECT_EQ(exclusive_queue_shards(), (std::set<std::uint32_t>{0, 3}));
  place(6, "c");
  EXPECT_EQ(exclusive_queue_shards(), (std::set<std::uint32_t>{0, 3, 6}));
  for (std::uint32_t shard = 0; shard < 3; ++shard) place(shard, "c");
  EXPECT_EQ(exclusive_queue_shards(), (std::set<std::uint32_t>{0, 3}));
}

TEST_F(CatalogRulesTest, IdenticalRedeclareSucceeds) {
  run(declare_queue("q"));
  const CatalogDecision again = run(declare_queue("q"));
  EXPECT_TRUE(again.status.is_ok());
  EXPECT_FALSE(again.created);
  EXPECT_EQ(again.queue.id(), 1u);
  EXPECT_TRUE(again.changes.empty());
}

TEST_F(CatalogRulesTest, ConflictingRedeclareReportsBothValues) {
  run(declare_queue("q"));
  v1::CatalogOperation transient = declare_queue("q");
  transient.mutable_declare_queue()->mutable_queue()->set_durable(false);
  EXPECT_EQ(code(transient), Code::kPreconditionFailed);
  EXPECT_NE(message(transient).find("'durable': wanted false, current value is true"),
            std::string::npos);
  v1::CatalogOperation slow = declare_queue("q");
  (*slow.mutable_declare_queue()->mutable_queue()->mutable_arguments())["x-durability"]
      .set_int_value(50);
  EXPECT_NE(message(slow).find("'x-durability': wanted 50, current value is not set"),
            std::string::npos);
  run(declare_exchange("e", "topic"));
  EXPECT_NE(message(declare_exchange("e", "fanout"))
                .find("'type': wanted 'fanout', current value is 'topic'"),
            std::string::npos);
}

TEST_F(CatalogRulesTest, AQuorumQueueOfAnOlderVersionKeepsHavingNoDeliveryLimit) {
  v1::CatalogOperation declare = declare_queue("q");
  Arguments& arguments = *declare.mutable_declare_queue()->mutable_queue()->mutable_arguments();
  arguments["x-queue-type"].set_string_value("quorum");
  v1::CatalogEntry entry;
  entry.set_index(state_.index().value + 1);
  *entry.add_changes() = rules_.decide(state_, declare).changes.at(0);
  v1::QueueDefinition& old = *entry.mutable_changes(0)->mutable_queue_created();
  EXPECT_EQ(delivery_limit_of(old), 20);
  EXPECT_TRUE(implied_arguments(old, {}).empty());
  old.clear_default_delivery_limit();
  state_.apply(entry);

  EXPECT_EQ(code(declare), Code::kOk);
  EXPECT_EQ(implied_arguments(old, {}).at("x-delivery-limit").int_value(), -1);
  arguments["x-max-length"].set_int_value(5);
  declare.mutable_declare_queue()->set_update(true);
  EXPECT_TRUE(run(declare).updated);
  EXPECT_FALSE(delivery_limit_of(*state_.find_queue("/", "q")));
  arguments["x-delivery-limit"].set_int_value(-1);
  declare.mutable_declare_queue()->set_update(false);
  EXPECT_EQ(code(declare), Code::kOk);
}

TEST_F(CatalogRulesTest, AStoredQueueWithAnInvalidKeySourceCanBeRedeclared) {
  v1::CatalogOperation declare = declare_queue("q");
  v1::CatalogEntry entry;
  entry.set_index(state_.index().value + 1);
  *entry.add_changes() = rules_.decide(state_, declare).changes.at(0);
  Arguments& arguments = *declare.mutable_declare_queue()->mutable_queue()->mutable_arguments();
  arguments["x-key-source"].set_string_value("header: customer");
  declare.mutable_declare_queue()->set_ignore_unknown_arguments(true);
  EXPECT_EQ(code(declare), Code::kPreconditionFailed);

  entry.set_index(state_.index().value + 1);
  *entry.mutable_changes(0)->mutable_queue_created()->mutable_arguments() = arguments;
  state_.apply(entry);
  for (const bool is_lenient : {true, false}) {
    declare.mutable_declare_queue()->set_ignore_unknown_arguments(is_lenient);
    EXPECT_EQ(code(declare), Code::kOk);
  }
  // An export has only the effective arguments, so it can be imported.
  EXPECT_TRUE(effective_arguments(*state_.find_queue("/", "q")).empty());
}

TEST_F(CatalogRulesTest, UpdateAllowsOnlyChangeableArguments) {
  const auto declare = [](bool update, std::map<std::string, std::int64_t> arguments) {
    v1::CatalogOperation operation = declare_queue("q");
    for (const auto& [name, value] : arguments) {
      (*operation.mutable_declare_queue()->mutable_queue()->mutable_arguments())[name]
          .set_int_value(value);
    }
    operation.mutable_declare_queue()->set_update(update);
    return operation;
  };
  EXPECT_TRUE(run(declare(true, {{"x-max-priority", 3}, {"x-expires", 1000}})).created);
  const std::string hint = message(declare(false, {{"x-max-priority", 3}, {"x-expires", 2000}}));
  EXPECT_NE(hint.find("'x-expires': wanted 2000, current value is 1000"), std::string::npos)
      << hint;
  EXPECT_NE(hint.find("change it in place"), std::string::npos) << hint;
  const CatalogDecision changed =
      run(declare(true, {{"x-max-priority", 3}, {"x-consumer-timeout", 5}}));
  ASSERT_TRUE(changed.status.is_ok()) << changed.status.message();
  EXPECT_TRUE(changed.updated);
  EXPECT_FALSE(changed.created);
  const v1::QueueDefinition& queue = *state_.find_queue("/", "q");
  EXPECT_EQ(queue.id(), 1u);
  EXPECT_EQ(state_.find_queue(QueueId{1}), &queue);
  EXPECT_EQ(queue.arguments().count("x-expires"), 0u);
  EXPECT_EQ(queue.arguments().at("x-consumer-timeout").int_value(), 5);
  // An update with identical arguments logs no change.
  const CatalogDecision same =
      run(declare(true, {{"x-max-priority", 3}, {"x-consumer-timeout", 5}}));
  EXPECT_FALSE(same.updated);
  EXPECT_TRUE(same.changes.empty());
  const std::string refused = message(declare(true, {{"x-max-priority", 4}}));
  EXPECT_NE(refused.find("'x-max-priority': wanted 4, current value is 3"), std::string::npos)
      << refused;
  EXPECT_NE(refused.find("arguments that can be updated in place: x-consumer-timeout"),
            std::string::npos)
      << refused;
  EXPECT_EQ(state_.find_queue("/", "q")->arguments().at("x-consumer-timeout").int_value(), 5);
  v1::CatalogOperation wrong = declare(true, {{"x-max-priority", 3}, {"x-expires", -1}});
  EXPECT_EQ(code(wrong), Code::kPreconditionFailed);
}

TEST_F(CatalogRulesTest, PassiveDeclareFindsOrRefuses) {
  v1::CatalogOperation passive = declare_queue("q");
  passive.mutable_declare_queue()->set_passive(true);
  EXPECT_EQ(code(passive), Code::kNotFound);
  run(declare_queue("q"));
  EXPECT_EQ(run(passive).queue.id(), 1u);
  v1::CatalogOperation exchange = declare_exchange("e", "topic");
  exchange.mutable_declare_exchange()->set_passive(true);
  EXPECT_EQ(code(exchange), Code::kNotFound);
  exchange.mutable_declare_exchange()->mutable_exchange()->set_name("amq.topic");
  EXPECT_EQ(code(exchange), Code::kOk);
}

TEST_F(CatalogRulesTest, DefaultAndPredeclaredExchangesAreReserved) {
  run(declare_queue("q"));
  EXPECT_EQ(code(declare_exchange("", "direct")), Code::kAccessRefused);
  EXPECT_EQ(code(delete_exchange("")), Code::kAccessRefused);
  EXPECT_EQ(code(bind_queue("", "q", "k")), Code::kAccessRefused);
  EXPECT_EQ(code(unbind_queue("", "q", "q")), Code::kAccessRefused);
  EXPECT_EQ(code(declare_exchange("amq.direct", "direct")), Code::kOk);
  EXPECT_EQ(code(declare_exchange("amq.direct", "topic")), Code::kPreconditionFailed);
  EXPECT_EQ(code(declare_exchange("amq.mine", "direct")), Code::kAccessRefused);
  EXPECT_EQ(code(delete_exchange("amq.topic")), Code::kAccessRefused);
  EXPECT_EQ(code(declare_queue("amq.mine")), Code::kAccessRefused);
  EXPECT_EQ(code(bind_queue("amq.topic", "q", "k")), Code::kOk);
}

TEST_F(CatalogRulesTest, UnknownTypeErrorListsValidTypes) {
  EXPECT_EQ(code(declare_exchange("e", "telepathy")), Code::kPreconditionFailed);
  EXPECT_NE(message(declare_exchange("e", "telepathy")).find("direct, fanout, topic"),
            std::string::npos);
}

TEST_F(CatalogRulesTest, NamesMayBeAnyUtf8UpTo255Bytes) {
  using namespace std::string_literals;
  for (const std::string& name :
       {"a/b"s, ".."s, "nul\0nul"s, std::string(255, 'x'), "\xF0\x9F\x90\xB0"s, " "s}) {
    EXPECT_EQ(code(declare_queue(name)), Code::kOk) << name;
  }
  EXPECT_EQ(code(declare_queue(std::string(256, 'x'))), Code::kPreconditionFailed);
  EXPECT_EQ(code(declare_queue("\xff")), Code::kPreconditionFailed);
  EXPECT_EQ(code(declare_exchange(std::string(256, 'x'), "topic")), Code::kPreconditionFailed);
  run(declare_exchange("e", "topic"));
  EXPECT_EQ(code(bind_queue("e", "..", std::string(256, 'k'))), Code::kPreconditionFailed);
}

TEST_F(CatalogRulesTest, GeneratesANameForAnUnnamedQueue) {
  const CatalogDecision created = run(declare_queue(""));
  EXPECT_TRUE(created.queue.name().starts_with("amq.gen-"));
  EXPECT_NE(run(declare_queue("")).queue.name(), created.queue.name());
  EXPECT_EQ(code(declare_queue(created.queue.name())), Code::kOk);
}

TEST_F(CatalogRulesTest, UnknownAndWrongArgumentsAreNamed) {
  v1::CatalogOperation odd = declare_queue("q");
  auto& arguments = *odd.mutable_declare_queue()->mutable_queue()->mutable_arguments();
  arguments["x-what"].set_int_value(1);
  EXPECT_NE(message(odd).find("'x-what'"), std::string::npos);
  arguments.clear();
  arguments["x-durability"].set_int_value(-1);
  EXPECT_NE(message(odd).find("'x-durability' of queue 'q' is -1"), std::string::npos);
  arguments["x-durability"].set_string_value("never");
  EXPECT_EQ(code(odd), Code::kPreconditionFailed);
  arguments.clear();
  arguments["x-gc-valid-percent"].set_int_value(67);
  EXPECT_NE(message(odd).find("'x-gc-valid-percent' of queue 'q' is 67; it must be an integer "
                              "between 1 and 66"),
            std::string::npos);
  arguments["x-gc-valid-percent"].set_string_value("50");
  EXPECT_EQ(code(odd), Code::kPreconditionFailed);
  arguments["x-gc-valid-percent"].set_int_value(66);
  arguments["x-gc-min-messages"].set_int_value(0);
  EXPECT_EQ(code(odd), Code::kPreconditionFailed);
  arguments["x-gc-min-messages"].set_int_value(1);
  arguments["x-gc-min-bytes"].set_int_value(4095);
  EXPECT_EQ(code(odd), Code::kPreconditionFailed);
  arguments["x-gc-min-bytes"].set_int_value(4096);
  EXPECT_EQ(state_.find_queue("/", "q"), nullptr);
  arguments["x-durability"].set_string_value("sync");
  EXPECT_EQ(code(odd), Code::kOk);
}

TEST_F(CatalogRulesTest, ExclusiveQueuesAreLockedForOthers) {
  run(declare_exchange("e", "topic"));
  v1::CatalogOperation mine = declare_queue("q");
  mine.mutable_declare_queue()->mutable_queue()->set_exclusive(true);
  *mine.mutable_asker() = owner("r1", 1, 1);
  EXPECT_TRUE(run(mine).created);
  EXPECT_EQ(code(mine), Code::kOk);
  v1::CatalogOperation other = mine;
  *other.mutable_asker() = owner("r1", 1, 2);
  EXPECT_EQ(code(other), Code::kResourceLocked);
  for (v1::CatalogOperation operation :
       {bind_queue("e", "q", "k"), unbind_queue("e", "q", "k"), delete_queue("q")}) {
    *operation.mutable_asker() = owner("r2", 1, 1);
    EXPECT_EQ(code(operation), Code::kResourceLocked);
  }
  v1::CatalogOperation remove = delete_queue("q");
  *remove.mutable_asker() = owner("r1", 1, 1);
  EXPECT_EQ(code(remove), Code::kOk);
  EXPECT_EQ(state_.find_queue("/", "q"), nullptr);
}

TEST_F(CatalogRulesTest, BindsOnceForEachKeyAndArguments) {
  EXPECT_EQ(code(bind_queue("e", "q", "k")), Code::kNotFound);
  run(declare_exchange("e", "topic"));
  EXPECT_EQ(code(bind_queue("e", "q", "k")), Code::kNotFound);
  run(declare_queue("q"));
  EXPECT_TRUE(run(bind_queue("e", "q", "k")).created);
  EXPECT_FALSE(run(bind_queue("e", "q", "k")).created);
  EXPECT_TRUE(run(bind_queue("e", "q", "k2")).created);
  v1::CatalogOperation with_argument = bind_queue("e", "q", "k");
  (*with_argument.mutable_bind()->mutable_arguments())["n"].set_int_value(1);
  EXPECT_TRUE(run(with_argument).created);
  EXPECT_EQ(state_.bindings_to("/", "q").size(), 3u);
  EXPECT_EQ(code(unbind_queue("e", "q", "k")), Code::kOk);
  EXPECT_EQ(code(unbind_queue("e", "q", "k")), Code::kOk);
  EXPECT_EQ(state_.bindings_to("/", "q").size(), 2u);
}

TEST_F(CatalogRulesTest, AutoDeleteExchangeIsDeletedWithItsLastBinding) {
  v1::CatalogOperation declare = declare_exchange("e", "topic");
  declare.mutable_declare_exchange()->mutable_exchange()->set_auto_delete(true);
  run(declare);
  run(declare_queue("q"));
  run(declare_queue("q2"));
  run(bind_queue("e", "q", "k"));
  run(bind_queue("e", "q2", "k"));
  run(unbind_queue("e", "q", "k"));
  EXPECT_NE(state_.find_exchange("/", "e"), nullptr);
  run(delete_queue("q2"));
  EXPECT_EQ(state_.find_exchange("/", "e"), nullptr);
  EXPECT_TRUE(state_.objects_in("/").bindings.empty());
}

TEST_F(CatalogRulesTest, DeletingAMissingObjectSucceeds) {
  EXPECT_EQ(code(delete_queue("q")), Code::kOk);
  EXPECT_EQ(code(delete_exchange("e")), Code::kOk);
}

TEST_F(CatalogRulesTest, DeleteByIdRequiresAMatchingId) {
  run(declare_queue("q"));
  v1::CatalogOperation remove = delete_queue("q");
  remove.mutable_delete_queue()->set_id(17);
  run(remove);
  EXPECT_NE(state_.find_queue("/", "q"), nullptr);
  remove.mutable_delete_queue()->set_id(1);
  run(remove);
  EXPECT_EQ(state_.find_queue("/", "q"), nullptr);
}

TEST_F(CatalogRulesTest, IfUnusedProtectsABoundExchange) {
  run(declare_exchange("e", "topic"));
  run(declare_queue("q"));
  run(bind_queue("e", "q", "k"));
  v1::CatalogOperation remove = delete_exchange("e");
  remove.mutable_delete_exchange()->set_if_unused(true);
  EXPECT_EQ(code(remove), Code::kPreconditionFailed);
  EXPECT_EQ(code(delete_exchange("e")), Code::kOk);
  EXPECT_TRUE(state_.objects_in("/").bindings.empty());
}

TEST_F(CatalogRulesTest, TheNumberOfQueuesIsBounded) {
  for (int i = 0; i < 100; ++i) {
    ASSERT_EQ(code(declare_queue("q" + std::to_string(i))), Code::kOk);
  }
  EXPECT_EQ(code(declare_queue("more")), Code::kResourceError);
  EXPECT_EQ(code(declare_queue("q1")), Code::kOk);
}

TEST_F(CatalogRulesTest, UnknownOperationsAndVhostsAreRefused) {
  EXPECT_EQ(code(v1::CatalogOperation()), Code::kNotImplemented);
  v1::CatalogOperation elsewhere = declare_queue("q");
  elsewhere.mutable_declare_queue()->mutable_queue()->set_vhost("tenant");
  EXPECT_EQ(code(elsewhere), Code::kNotFound);
}

TEST_F(CatalogRulesTest, AVirtualHostHasLimitsThatCanBeChanged) {
  v1::CatalogOperation vhost;
  vhost.mutable_declare_vhost()->mutable_vhost()->set_name("v");
  vhost.mutable_declare_vhost()->mutable_vhost()->set_max_queues(1);
  EXPECT_TRUE(run(vhost).created);
  EXPECT_TRUE(run(vhost).changes.empty());
  const auto in_v = [](const std::string& name) {
    v1::CatalogOperation operation = declare_queue(name);
    operation.mutable_declare_queue()->mutable_queue()->set_vhost("v");
    return operation;
  };
  EXPECT_EQ(code(in_v("a")), Code::kOk);
  EXPECT_EQ(code(in_v("a")), Code::kOk);
  EXPECT_EQ(code(in_v("b")), Code::kResourceError);
  EXPECT_EQ(code(declare_queue("b")), Code::kOk);
  vhost.mutable_declare_vhost()->mutable_vhost()->set_max_queues(2);
  EXPECT_NE(message(vhost).find("max_queues: wanted 2, current value is 1"), std::string::npos);
  vhost.mutable_declare_vhost()->set_update(true);
  EXPECT_TRUE(run(vhost).updated);
  EXPECT_EQ(code(in_v("b")), Code::kOk);
  v1::CatalogOperation unnamed;
  unnamed.mutable_declare_vhost();
  EXPECT_EQ(code(unnamed), Code::kPreconditionFailed);
  v1::CatalogOperation always;
  always.set_delete_vhost("/");
  EXPECT_EQ(code(always), Code::kAccessRefused);
}

TEST_F(CatalogRulesTest, VirtualHostIsMarkedClosingBeforeDeletion) {
  v1::CatalogOperation vhost;
  vhost.mutable_declare_vhost()->mutable_vhost()->set_name("v");
  vhost.mutable_declare_vhost()->mutable_vhost()->set_max_queues(7);
  // A declare must ignore `closing`, the flag that marks a virtual host as being deleted.
  vhost.mutable_declare_vhost()->mutable_vhost()->set_closing(true);
  EXPECT_TRUE(run(vhost).created);
  EXPECT_FALSE(state_.find_vhost("v")->closing());
  EXPECT_TRUE(run(vhost).changes.empty());
  v1::CatalogOperation gone;
  gone.set_delete_vhost("v");
  EXPECT_EQ(run(gone).changes.size(), 1u);
  EXPECT_TRUE(state_.find_vhost("v")->closing());
  EXPECT_EQ(state_.find_vhost("v")->max_queues(), 7u);
  EXPECT_TRUE(run(gone).changes.empty());
  EXPECT_EQ(code(vhost), Code::kPreconditionFailed);
  EXPECT_NE(message(vhost).find("'v' is being deleted"), std::string::npos) << message(vhost);
  v1::CatalogOperation queue = declare_queue("q");
  queue.mutable_declare_queue()->mutable_queue()->set_vhost("v");
  for (const bool passive : {false, true}) {
    queue.mutable_declare_queue()->set_passive(passive);
    EXPECT_EQ(code(queue), Code::kNotFound);
    EXPECT_NE(message(queue).find("'v' is being deleted"), std::string::npos) << message(queue);
  }
  v1::CatalogOperation unknown;
  unknown.set_delete_vhost("w");
  EXPECT_EQ(code(unknown), Code::kOk);
}

TEST(CatalogChecks, EscapesNamesInErrorMessages) {
  EXPECT_EQ(quoted_name("a\nb\x1b"), "'a\\x0ab\\x1b'");
  EXPECT_EQ(quoted_name("\xff"), "'\\xff'");
  EXPECT_LT(quoted_name(std::string(10'000, 'x')).size(), 400u);
}

TEST(CheckNesting, ReportsInvalidTextAsSuch) {
  v1::CatalogOperation operation;
  operation.set_delete_user("caf\xe9");
  EXPECT_EQ(check_nesting(operation).message(), "a name or value is not valid UTF-8");
}

}  // namespace
}  // namespace segue
