#include "node/catalog/catalog_leader.h"

#include <gtest/gtest.h>

#include "common/crypto/password.h"
#include "node/base/shard_layout.h"
#include "tests/common/catalog/catalog_fixture.h"
#include "tests/fakes/capture_logger.h"
#include "tests/fakes/fake_command_log.h"

namespace segue::node {
namespace {

using std::chrono::seconds;
using testing_catalog::bind_queue;
using testing_catalog::declare_exchange;
using testing_catalog::declare_queue;
using testing_catalog::delete_queue;
using testing_catalog::owner;

class CatalogLeaderTest : public testing::Test {
 protected:
  CatalogLeaderTest() { start(); }

  static CatalogLeader::Options options() {
    CatalogLeader::Options result;
    result.cluster = "c";
    result.shard_count = 8;
    result.node_ids = {"n1", "n2"};
    return result;
  }
  void start() {
    leader_.emplace(options(), log_, random_, lines_, [this](const v1::CatalogEntry& entry) {
      EXPECT_TRUE(committed_.apply(entry));
    });
    EXPECT_TRUE(leader_->start(committed_, clock_.now()).is_ok());
  }
  void commit_all() { leader_->on_committed(log_.last_index()); }
  void submit(const v1::CatalogOperation& operation) {
    (void)leader_->submit(
        operation, [this](const v1::CatalogOutcome& outcome) { outcomes_.push_back(outcome); });
  }
  v1::CatalogOutcome run(const v1::CatalogOperation& operation) {
    outcomes_.clear();
    submit(operation);
    leader_->end_iteration();
    commit_all();
    EXPECT_EQ(outcomes_.size(), 1u);
    return outcomes_.back();
  }
  /// Returns the number of loop iterations, each of which must apply a bounded number of changes.
  int iterate_until_idle() {
    int iterations = 0;
    do {
      leader_->step();
      leader_->end_iteration();
      commit_all();
      ++iterations;
    } while (leader_->has_pending_work());
    for (const Proposal& proposal : log_.proposals) {
      v1::CatalogEntry entry;
      EXPECT_TRUE(entry.ParseFromString(proposal.command));
      EXPECT_LT(entry.changes_size(), 2100);
    }
    return iterations;
  }
  static v1::CatalogOperation exclusive(const std::string& name, const v1::SessionOwner& asker) {
    v1::CatalogOperation operation = declare_queue(name);
    operation.mutable_declare_queue()->mutable_queue()->set_exclusive(true);
    *operation.mutable_asker() = asker;
    return operation;
  }

  ManualClock clock_;
  NullLogger lines_;
  SeededRandom random_{3};
  FakeCommandLog log_;
  CatalogState committed_;
  std::optional<CatalogLeader> leader_;
  std::vector<v1::CatalogOutcome> outcomes_;
};

TEST_F(CatalogLeaderTest, CompilesOnlyAFewPatternsPerIteration) {
  v1::CatalogOperation operation;
  v1::PolicyDefinition& policy = *operation.mutable_set_policy();
  policy.set_vhost("/");
  policy.set_pattern("(.?){250}x");
  (*policy.mutable_definition())["max-length"].set_int_value(1);
  for (int i = 0; i < 40; ++i) {
    policy.set_name("p" + std::to_string(i));
    submit(operation);
  }
  EXPECT_GE(iterate_until_idle(), 4);
  EXPECT_EQ(outcomes_.size(), 40u);
}

TEST_F(CatalogLeaderTest, TheFirstEntryCreatesTheClusterAndPlacesItsShards) {
  ASSERT_EQ(log_.proposals.size(), 1u);
  commit_all();
  EXPECT_EQ(committed_.cluster(), "c");
  const std::vector<std::string> nodes = place_shards(8, {"n1", "n2"});
  for (std::uint16_t shard = 0; shard < 8; ++shard) {
    EXPECT_EQ(committed_.node_of(ShardId(shard)), nodes[shard]);
  }
  start();
  EXPECT_EQ(log_.proposals.size(), 1u);
}

TEST_F(CatalogLeaderTest, RestartBeginsAnEpochAndSkipsQueueIds) {
  commit_all();
  const QueueId first(run(declare_queue("a")).queue().id());
  CatalogPosition before = committed_.position();
  start();
  const QueueId second(run(declare_queue("b")).queue().id());
  EXPECT_EQ(run(declare_queue("c")).queue().id(), second.next().value);
  EXPECT_EQ(committed_.epochs().all().size(), 2u);
  EXPECT_TRUE(committed_.assigned(first) && committed_.assigned(second));
  EXPECT_TRUE(committed_.contains(before));
  // The previous run's next queue id and next entry are not part of this catalog.
  EXPECT_FALSE(committed_.assigned(first.next()));
  before.index = before.index.next();
  EXPECT_FALSE(committed_.contains(before));
}

TEST_F(CatalogLeaderTest, RejectsDifferentCluster) {
  commit_all();
  EXPECT_EQ(check_catalog_matches(committed_, "d").code(), Code::kInvalidConfig);
  EXPECT_TRUE(check_catalog_matches(committed_, "c").is_ok());
  EXPECT_TRUE(check_catalog_matches(CatalogState(), "d").is_ok());
}

TEST_F(CatalogLeaderTest, LogsOneEntryPerIterationAndRepliesOnCommit) {
  commit_all();
  submit(declare_queue("a"));
  submit(declare_exchange("e", "topic"));
  submit(bind_queue("e", "a", "k"));
  submit(declare_queue("a"));
  leader_->end_iteration();
  EXPECT_EQ(log_.proposals.size(), 2u);
  EXPECT_TRUE(outcomes_.empty());
  EXPECT_EQ(committed_.find_queue("/", "a"), nullptr);
  commit_all();
  ASSERT_EQ(outcomes_.size(), 4u);
  for (const v1::CatalogOutcome& outcome : outcomes_) {
    EXPECT_FALSE(outcome.has_error());
    EXPECT_EQ(outcome.index(), 2u);
  }
  EXPECT_TRUE(outcomes_[0].created());
  EXPECT_FALSE(outcomes_[3].created());
  EXPECT_EQ(committed_.bindings_to("/", "a").size(), 1u);
}

TEST_F(CatalogLeaderTest, ReplyWaitsForUncommittedDependency) {
  commit_all();
  submit(declare_queue("a"));
  leader_->end_iteration();
  submit(declare_queue("a"));
  leader_->end_iteration();
  EXPECT_EQ(log_.proposals.size(), 2u);
  EXPECT_TRUE(outcomes_.empty());
  commit_all();
  EXPECT_EQ(outcomes_.size(), 2u);
}

TEST_F(CatalogLeaderTest, NoOpGetsReplyInSameIteration) {
  commit_all();
  submit(delete_queue("none"));
  leader_->end_iteration();
  ASSERT_EQ(outcomes_.size(), 1u);
  EXPECT_EQ(outcomes_[0].index(), 1u);
  EXPECT_EQ(log_.proposals.size(), 1u);
}

TEST_F(CatalogLeaderTest, ErrorsIncludeCodeAndEntity) {
  commit_all();
  const v1::CatalogOutcome outcome = run(bind_queue("e", "a", "k"));
  EXPECT_EQ(outcome.error().code(), 404u);
  EXPECT_EQ(outcome.error().name(), "NOT_FOUND");
  EXPECT_EQ(outcome.error().entity(), "e");
  EXPECT_NE(outcome.error().text().find("'e'"), std::string::npos);
}

TEST_F(CatalogLeaderTest, FullLogRollsBackBatch) {
  commit_all();
  run(declare_queue("kept"));
  log_.full = true;
  submit(declare_queue("a"));
  submit(delete_queue("kept"));
  submit(declare_exchange("e", "topic"));
  leader_->end_iteration();
  ASSERT_EQ(outcomes_.size(), 4u);
  EXPECT_EQ(outcomes_[1].error().code(), static_cast<std::uint32_t>(Code::kResourceError));
  log_.full = false;
  const v1::CatalogOutcome kept = run(declare_queue("kept"));
  EXPECT_FALSE(kept.created());
  EXPECT_TRUE(run(declare_queue("a")).created());
  EXPECT_TRUE(run(declare_exchange("e", "topic")).created());
}

TEST_F(CatalogLeaderTest, FullLogRollsBackUserChanges) {
  commit_all();
  const auto user = [](const std::string& name, bool administrator) {
    v1::CatalogOperation operation;
    operation.mutable_set_user()->set_name(name);
    operation.mutable_set_user()->set_password_hash(hash_password(name));
    operation.mutable_set_user()->set_administrator(administrator);
    return operation;
  };
  const auto permission = [](const std::string& name, const std::string& read) {
    v1::CatalogOperation operation;
    operation.mutable_set_permission()->set_user(name);
    operation.mutable_set_permission()->set_read(read);
    return operation;
  };
  run(user("ann", true));
  run(user("bob", false));
  run(permission("bob", "first"));
  const auto all = [&] {
    std::string text;
    for (const v1::CatalogEntry& entry : committed_.snapshot()) text += entry.DebugString();
    return text;
  };
  const std::string before = all();
  log_.full = true;
  submit(permission("bob", "second"));
  submit(user("bob", true));
  submit(user("new", false));
  submit(permission("new", "any"));
  v1::CatalogOperation deletion;
  deletion.set_delete_user("bob");
  submit(deletion);
  leader_->end_iteration();
  log_.full = false;
  // The log ran out of space, so the leader rolled the changes back. User bob therefore still
  // exists and has his old permission.
  EXPECT_FALSE(run(permission("bob", "first")).has_error());
  EXPECT_EQ(run(permission("new", "any")).error().code(), 404u);
  EXPECT_EQ(all(), before);
}

TEST_F(CatalogLeaderTest, DeletingWorksWhenTheLogIsShortOfSpace) {
  commit_all();
  run(declare_queue("a"));
  log_.full = true;
  EXPECT_FALSE(run(delete_queue("a")).has_error());
  EXPECT_EQ(committed_.find_queue("/", "a"), nullptr);
}

TEST_F(CatalogLeaderTest, RouterRestartDeletesItsExclusiveQueues) {
  commit_all();
  leader_->router_up("r1", 1);
  run(exclusive("old", owner("r1", 1, 9)));
  run(exclusive("other", owner("r2", 1, 9)));
  leader_->router_up("r1", 2);
  commit_all();
  EXPECT_EQ(committed_.find_queue("/", "old"), nullptr);
  EXPECT_NE(committed_.find_queue("/", "other"), nullptr);
}

TEST_F(CatalogLeaderTest, RouterKeepsExclusiveQueuesDuringGracePeriod) {
  commit_all();
  leader_->router_up("r1", 1);
  run(exclusive("mine", owner("r1", 1, 9)));
  leader_->router_down("r1", clock_.now());
  clock_.advance(seconds(29));
  leader_->on_tick(clock_.now());
  leader_->router_up("r1", 1);
  clock_.advance(seconds(29));
  leader_->on_tick(clock_.now());
  commit_all();
  EXPECT_NE(committed_.find_queue("/", "mine"), nullptr);
  leader_->router_down("r1", clock_.now());
  clock_.advance(seconds(30));
  leader_->on_tick(clock_.now());
  commit_all();
  EXPECT_EQ(committed_.find_queue("/", "mine"), nullptr);
}

TEST_F(CatalogLeaderTest, KeepsExclusiveQueuesWhileWaitingForRouters) {
  commit_all();
  run(exclusive("mine", owner("r1", 1, 9)));
  leader_->router_down("r1", clock_.now());
  clock_.advance(seconds(600));
  leader_->keep_waiting_for_routers(clock_.now());
  leader_->on_tick(clock_.now());
  commit_all();
  EXPECT_NE(committed_.find_queue("/", "mine"), nullptr);
}

TEST_F(CatalogLeaderTest, RouterGracePeriodAppliesAfterLeaderRestart) {
  commit_all();
  run(exclusive("mine", owner("r1", 1, 9)));
  start();
  clock_.advance(seconds(31));
  leader_->on_tick(clock_.now());
  commit_all();
  EXPECT_EQ(committed_.find_queue("/", "mine"), nullptr);
}

v1::CatalogOperation declare_vhost(const std::string& name) {
  v1::CatalogOperation operation;
  operation.mutable_declare_vhost()->mutable_vhost()->set_name(name);
  return operation;
}

v1::CatalogOperation delete_vhost(const std::string& name) {
  v1::CatalogOperation operation;
  operation.set_delete_vhost(name);
  return operation;
}

v1::CatalogOperation in_vhost(v1::CatalogOperation operation, const std::string& vhost) {
  if (operation.has_declare_queue()) {
    operation.mutable_declare_queue()->mutable_queue()->set_vhost(vhost);
  } else if (operation.has_declare_exchange()) {
    operation.mutable_declare_exchange()->mutable_exchange()->set_vhost(vhost);
  } else if (operation.has_bind()) {
    operation.mutable_bind()->set_vhost(vhost);
  }
  return operation;
}

TEST_F(CatalogLeaderTest, DeletesVirtualHostContentsIncrementally) {
  commit_all();
  run(declare_vhost("v"));
  run(declare_queue("here"));
  for (int i = 0; i < 1200; ++i) submit(in_vhost(declare_queue("q" + std::to_string(i)), "v"));
  submit(in_vhost(declare_exchange("e", "direct"), "v"));
  submit(in_vhost(bind_queue("e", "q1", "k"), "v"));
  submit(in_vhost(bind_queue("amq.topic", "q1", "k"), "v"));
  v1::CatalogOperation onward = in_vhost(bind_queue("amq.topic", "", "k"), "v");
  onward.mutable_bind()->set_to_exchange("amq.fanout");
  submit(onward);
  v1::CatalogOperation policy;
  policy.mutable_set_policy()->set_vhost("v");
  policy.mutable_set_policy()->set_name("p");
  (*policy.mutable_set_policy()->mutable_definition())["max-length"].set_int_value(1);
  submit(policy);
  iterate_until_idle();
  ASSERT_EQ(committed_.queue_count("v"), 1200u);
  outcomes_.clear();
  submit(delete_vhost("v"));
  submit(delete_vhost("v"));  // a duplicate request
  int iterations = 0;
  for (; leader_->has_pending_work() && iterations < 100; ++iterations) {
    leader_->step();
    leader_->end_iteration();
  }
  EXPECT_GT(iterations, 2);
  EXPECT_TRUE(outcomes_.empty());  // no reply is sent until the deletion is committed
  bool closing = false;
  for (const Proposal& proposal : log_.proposals) {
    v1::CatalogEntry entry;
    ASSERT_TRUE(entry.ParseFromString(proposal.command));
    closing = closing || entry.changes(0).vhost_set().closing();
    // The entry that marks the vhost as closing, and all later entries, may use the disk space
    // reserved for deletions.
    EXPECT_EQ(proposal.uses_reserve, closing);
    if (entry.changes(0).kind_case() == v1::CatalogChange::kQueueDeleted) {
      EXPECT_LE(entry.changes_size(), 600);
      EXPECT_TRUE(proposal.uses_reserve);
    }
  }
  commit_all();
  ASSERT_EQ(outcomes_.size(), 2u);
  EXPECT_FALSE(outcomes_[0].has_error());
  EXPECT_EQ(committed_.find_vhost("v"), nullptr);
  EXPECT_EQ(committed_.queue_count("v"), 0u);
  EXPECT_EQ(committed_.find_exchange("v", "amq.topic"), nullptr);
  EXPECT_TRUE(committed_.objects_in("v").bindings.empty());
  EXPECT_EQ(committed_.policies().size().policies, 0u);
  EXPECT_EQ(committed_.queue_count(), 1u);
}

TEST_F(CatalogLeaderTest, ClosingVirtualHostRefusesNewObjects) {
  commit_all();
  run(declare_vhost("v"));
  submit(delete_vhost("v"));
  for (const v1::CatalogOperation& operation :
       {in_vhost(declare_queue("q"), "v"), in_vhost(declare_exchange("e", "direct"), "v"),
        in_vhost(bind_queue("amq.topic", "q", "k"), "v"), declare_vhost("v")}) {
    const v1::CatalogOutcome refused = run(operation);
    EXPECT_EQ(refused.error().code(), operation.has_declare_vhost()
                                          ? static_cast<std::uint32_t>(Code::kPreconditionFailed)
                                          : static_cast<std::uint32_t>(Code::kNotFound));
    EXPECT_NE(refused.error().text().find("'v' is being deleted"), std::string::npos)
        << refused.error().text();
  }
  EXPECT_FALSE(run(declare_queue("q")).has_error());
  ASSERT_NE(committed_.find_vhost("v"), nullptr);
  EXPECT_TRUE(committed_.find_vhost("v")->closing());
  leader_->step();
  commit_all();
  EXPECT_EQ(committed_.find_vhost("v"), nullptr);
  EXPECT_FALSE(run(declare_vhost("v")).has_error());
  EXPECT_FALSE(run(in_vhost(declare_queue("q"), "v")).has_error());
}

TEST_F(CatalogLeaderTest, UndoesAnUnloggedPlacementAndRetriesInTheReserve) {
  commit_all();
  v1::CatalogOperation swap;
  *swap.mutable_swap_placement() = committed_.placement(ShardId(3));
  swap.mutable_swap_placement()->set_version(1);
  log_.full = true;
  // The declare needs disk space, so the entry that holds both operations fails.
  submit(declare_queue("q"));
  submit(swap);
  leader_->end_iteration();
  ASSERT_TRUE(outcomes_.at(1).has_error());
  EXPECT_FALSE(run(swap).has_error());
  EXPECT_EQ(committed_.placement(ShardId(3)).version(), 1u);
}

TEST_F(CatalogLeaderTest, FullLogRollsBackAddedShards) {
  std::vector<v1::CatalogChange> member(1);
  member[0].mutable_node_set()->set_id("n1");
  leader_->record(member);
  leader_->end_iteration();
  commit_all();
  v1::CatalogOperation operation;
  operation.mutable_change_cluster()->mutable_change()->set_shard_count(10);
  (*operation.mutable_change_cluster()->mutable_reports())["n1"].set_available_bytes(1 << 30);
  log_.full = true;
  ASSERT_EQ(run(operation).error().code(), static_cast<std::uint32_t>(Code::kResourceError));
  ASSERT_EQ(leader_->proposed_state().shard_count(), 8u);
  for (std::uint16_t shard = 0; shard < 8; ++shard) {
    EXPECT_EQ(leader_->proposed_state().placement(ShardId(shard)).DebugString(),
              committed_.placement(ShardId(shard)).DebugString());
  }
}

TEST_F(CatalogLeaderTest, DeletesVirtualHostWhenLogIsFull) {
  commit_all();
  run(declare_vhost("v"));
  run(in_vhost(declare_queue("q"), "v"));
  log_.full = true;
  // This declare needs disk space, and shares a loop iteration with the deletion.
  submit(declare_queue("other"));
  submit(delete_vhost("v"));
  while (leader_->has_pending_work()) leader_->step();
  commit_all();
  EXPECT_EQ(committed_.find_vhost("v"), nullptr);
  EXPECT_EQ(committed_.queue_count(), 0u);
}

TEST_F(CatalogLeaderTest, RestartedLeaderResumesDeletion) {
  commit_all();
  run(declare_vhost("v"));
  run(declare_vhost("other"));
  for (int i = 0; i < 1200; ++i) submit(in_vhost(declare_queue("q" + std::to_string(i)), "v"));
  submit(in_vhost(declare_queue("q"), "other"));
  iterate_until_idle();
  submit(delete_vhost("v"));
  commit_all();
  // The virtual host is marked as closing before any queue is deleted.
  ASSERT_NE(committed_.find_vhost("v"), nullptr);
  EXPECT_TRUE(committed_.find_vhost("v")->closing());
  EXPECT_EQ(committed_.queue_count("v"), 1200u);
  leader_->step();
  commit_all();
  EXPECT_LT(committed_.queue_count("v"), 1200u);
  EXPECT_GT(committed_.queue_count("v"), 0u);
  start();
  EXPECT_TRUE(leader_->has_pending_work());
  EXPECT_TRUE(run(in_vhost(declare_queue("new"), "v")).has_error());
  outcomes_.clear();
  submit(delete_vhost("v"));  // the client got no reply and retries
  while (leader_->has_pending_work()) leader_->step();
  EXPECT_TRUE(outcomes_.empty());
  commit_all();
  ASSERT_EQ(outcomes_.size(), 1u);
  EXPECT_FALSE(outcomes_[0].has_error());
  EXPECT_EQ(committed_.find_vhost("v"), nullptr);
  EXPECT_EQ(committed_.queue_count("v"), 0u);
  EXPECT_EQ(committed_.queue_count("other"), 1u);
  start();
  EXPECT_FALSE(leader_->has_pending_work());
}

TEST_F(CatalogLeaderTest, RetriesDeletionRefusedByLog) {
  commit_all();
  run(declare_vhost("v"));
  run(in_vhost(declare_queue("q"), "v"));
  log_.broken = true;
  outcomes_.clear();
  submit(delete_vhost("v"));
  ASSERT_EQ(outcomes_.size(), 1u);  // the deletion never started
  EXPECT_TRUE(outcomes_[0].has_error());
  EXPECT_FALSE(leader_->has_pending_work());
  EXPECT_FALSE(leader_->proposed_state().find_vhost("v")->closing());
  log_.broken = false;
  outcomes_.clear();
  submit(delete_vhost("v"));
  log_.broken = true;
  leader_->step();
  ASSERT_EQ(outcomes_.size(), 1u);
  EXPECT_NE(outcomes_[0].error().text().find("will resume automatically"), std::string::npos)
      << outcomes_[0].error().text();
  EXPECT_FALSE(leader_->has_pending_work());  // the leader waits before retrying the deletion
  clock_.advance(seconds(2));
  leader_->on_tick(clock_.now());
  EXPECT_TRUE(leader_->has_pending_work());
  leader_->step();
  clock_.advance(seconds(2));
  leader_->on_tick(clock_.now());
  log_.broken = false;
  while (leader_->has_pending_work()) leader_->step();
  commit_all();
  EXPECT_EQ(committed_.find_vhost("v"), nullptr);
  EXPECT_EQ(outcomes_.size(), 1u);
}

/// Has the queue "q", whose deletion takes several loop iterations.
class LargeDeletionTest : public CatalogLeaderTest {
 protected:
  static constexpr std::size_t kBindings = 3500;

  LargeDeletionTest() {
    v1::CatalogOperation exchange = declare_exchange("e", "direct");
    exchange.mutable_declare_exchange()->mutable_exchange()->set_auto_delete(true);
    submit(exchange);
    submit(exclusive("q", owner("r1", 1, 1)));
    for (std::size_t i = 0; i < kBindings; ++i) submit(bind_queue("e", "q", std::to_string(i)));
    EXPECT_GT(iterate_until_idle(), 2);
    EXPECT_EQ(std::exchange(outcomes_, {}).size(), kBindings + 2);
  }
};

TEST_F(LargeDeletionTest, LaterOperationsWaitForIt) {
  submit(delete_queue("q"));
  submit(bind_queue("amq.direct", "q", "late"));
  leader_->end_iteration();
  commit_all();
  EXPECT_TRUE(outcomes_.empty());
  EXPECT_GT(iterate_until_idle(), 1);
  ASSERT_EQ(outcomes_.size(), 2u);
  EXPECT_FALSE(outcomes_[0].has_error());
  EXPECT_EQ(code_from_number(outcomes_[1].error().code()), Code::kNotFound);
  EXPECT_EQ(committed_.memory_bytes(), 0u);
}

TEST_F(LargeDeletionTest, ARestartedRoutersQueueIsGoneBeforeItIsRedeclared) {
  leader_->router_up("r1", 2);
  submit(exclusive("q", owner("r1", 2, 1)));
  iterate_until_idle();
  EXPECT_TRUE(outcomes_.at(0).created());
  EXPECT_EQ(committed_.find_exchange("/", "e"), nullptr);
}

TEST_F(LargeDeletionTest, AFailedEntryEndsItAndLeavesNoBindingWithoutItsQueue) {
  submit(delete_queue("q"));
  leader_->end_iteration();
  log_.broken = true;
  leader_->step();
  log_.broken = false;
  iterate_until_idle();
  EXPECT_TRUE(outcomes_.at(0).has_error());
  EXPECT_NE(committed_.find_queue("/", "q"), nullptr);
  EXPECT_EQ(leader_->proposed_state().memory_bytes(), committed_.memory_bytes());
  submit(delete_queue("q"));
  iterate_until_idle();
  EXPECT_EQ(committed_.memory_bytes(), 0u);
}

TEST_F(LargeDeletionTest, ResigningReturnsTheWaitingOperations) {
  submit(delete_queue("q"));
  submit(declare_queue("other"));
  leader_->resign();
  ASSERT_EQ(outcomes_.size(), 2u);
  for (const v1::CatalogOutcome& outcome : outcomes_) {
    EXPECT_EQ(code_from_number(outcome.error().code()), Code::kCatalogUnavailable);
  }
}

}  // namespace
}  // namespace segue::node
