#include "node/catalog/declare_waits.h"

#include <gtest/gtest.h>

#include <chrono>
#include <map>
#include <string>

namespace segue::node {
namespace {

using std::chrono::milliseconds;

class DeclareWaitsTest : public testing::Test {
 protected:
  using Waits = std::map<std::string, Duration>;

  DeclareWaitsTest() { tick(); }

  void tick(int count = 1, Duration interval = milliseconds(100)) {
    while (count-- > 0) waits_.on_tick(progress_, now_ += interval);
  }
  void commit_a_change() { progress_.committed.value = ++progress_.proposed.value; }

  TimePoint now_;
  DeclareWaits::Progress progress_{CatalogIndex(1), CatalogIndex(1)};
  DeclareWaits waits_{"n1", milliseconds(100)};
};

TEST_F(DeclareWaitsTest, ChargesALaggingFollowerForOneMinute) {
  commit_a_change();
  progress_.awaited = progress_.committed;
  progress_.lagging_followers = {"r2"};
  tick(8);
  progress_.awaited = {};
  progress_.lagging_followers = {};
  tick(590);
  EXPECT_EQ(waits_.recent(), (Waits{{"r2", milliseconds(700)}}));
  tick(10);
  EXPECT_EQ(waits_.recent(), Waits());
}

TEST_F(DeclareWaitsTest, ChargesNobodyForAStreamOfQuickDeclares) {
  progress_.lagging_followers = {"r1", "n2"};
  progress_.slowest_replicas = {"n3"};
  for (int i = 0; i < 100; ++i) {
    commit_a_change();
    progress_.awaited = progress_.committed;
    ++progress_.proposed.value;
    tick();
  }
  EXPECT_EQ(waits_.recent(), Waits());
}

TEST_F(DeclareWaitsTest, ChargesASlowCommitToTheSlowestReplicaOrElseToTheLeader) {
  ++progress_.proposed.value;
  tick(3);
  progress_.slowest_replicas = {"n3"};
  tick(4);
  EXPECT_EQ(waits_.recent(), (Waits{{"n1", milliseconds(200)}, {"n3", milliseconds(400)}}));
}

TEST_F(DeclareWaitsTest, ChargesItsOwnPauseToTheLeaderAlone) {
  commit_a_change();
  progress_.awaited = progress_.committed;
  progress_.lagging_followers = {"r1"};
  tick();
  tick(1, milliseconds(900));
  EXPECT_EQ(waits_.recent(), (Waits{{"n1", milliseconds(800)}}));
}

TEST_F(DeclareWaitsTest, ChargesAPauseOnlyIfAChangeWasWaiting) {
  tick(5, milliseconds(900));
  tick(2);
  EXPECT_EQ(waits_.recent(), Waits());
  tick(1, milliseconds(900));
  commit_a_change();
  tick();
  EXPECT_EQ(waits_.recent(), (Waits{{"n1", milliseconds(800)}}));
}

}  // namespace
}  // namespace segue::node
