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

  DeclareWaitsTest() { sample(); }

  /// Takes `count` samples, each `lateness` after it is due.
  void sample(int count = 1, Duration lateness = {}) {
    while (count-- > 0) {
      const TimePoint now = waits_.next_sample() + lateness;
      waits_.sample(progress_, now, now + milliseconds(100));
    }
  }
  void commit_a_change() { progress_.committed.value = ++progress_.proposed.value; }

  DeclareWaits::Progress progress_{CatalogIndex(1), CatalogIndex(1)};
  DeclareWaits waits_{"n1"};
};

TEST_F(DeclareWaitsTest, ChargesALaggingFollowerForOneMinute) {
  commit_a_change();
  progress_.awaited = progress_.committed;
  progress_.lagging_followers = {"r2"};
  sample(4);
  progress_.awaited = {};
  progress_.lagging_followers = {};
  sample(630);
  EXPECT_EQ(waits_.recent(), (Waits{{"r2", milliseconds(60)}}));
  sample(20);
  EXPECT_EQ(waits_.recent(), Waits());
}

TEST_F(DeclareWaitsTest, SamplesOftenOnlyWhileTheCatalogChanges) {
  const auto interval = [this] {
    const TimePoint before = waits_.next_sample();
    sample();
    return waits_.next_sample() - before;
  };
  EXPECT_EQ(interval(), milliseconds(100));
  commit_a_change();
  EXPECT_EQ(interval(), milliseconds(20));
  sample(50);
  EXPECT_EQ(interval(), milliseconds(100));
}

TEST_F(DeclareWaitsTest, ChargesNobodyForAStreamOfQuickDeclares) {
  progress_.lagging_followers = {"r1", "n2"};
  progress_.slowest_replicas = {"n3"};
  for (int i = 0; i < 100; ++i) {
    commit_a_change();
    progress_.awaited = progress_.committed;
    ++progress_.proposed.value;
    sample();
  }
  EXPECT_EQ(waits_.recent(), Waits());
}

TEST_F(DeclareWaitsTest, ChargesASlowCommitToTheSlowestReplicaOrElseToTheLeader) {
  ++progress_.proposed.value;
  sample(3);
  progress_.slowest_replicas = {"n3"};
  sample(4);
  EXPECT_EQ(waits_.recent(), (Waits{{"n1", milliseconds(40)}, {"n3", milliseconds(80)}}));
}

TEST_F(DeclareWaitsTest, ChargesItsOwnPauseToTheLeaderAlone) {
  commit_a_change();
  progress_.awaited = progress_.committed;
  progress_.lagging_followers = {"r1"};
  sample();
  sample(1, milliseconds(800));
  EXPECT_EQ(waits_.recent(), (Waits{{"n1", milliseconds(800)}}));
}

TEST_F(DeclareWaitsTest, ChargesAPauseOnlyIfAChangeWasWaiting) {
  sample(5, milliseconds(800));
  sample(2);
  EXPECT_EQ(waits_.recent(), Waits());
  sample(1, milliseconds(800));
  commit_a_change();
  sample();
  EXPECT_EQ(waits_.recent(), (Waits{{"n1", milliseconds(800)}}));
}

}  // namespace
}  // namespace segue::node
