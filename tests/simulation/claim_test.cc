// Scenarios in which long jobs must stay with their workers. The random runs accept any revocation
// after a fault, so only these tests notice a broker that revokes too much.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <functional>
#include <utility>

#include "tests/simulation/scenario.h"

namespace segue::simulation {

namespace {

using JobScript = std::function<void(Scenario&, LongJobs&)>;

std::size_t count_runs(const LongJobs& jobs, JobRun::State state) {
  return static_cast<std::size_t>(std::ranges::count(jobs.runs(), state, &JobRun::state));
}

/// Runs `script` while one job of each key is running, and another one waits behind it.
void play_with_jobs(const Layout& layout, const LongJobs::Settings& settings,
                    const JobScript& script) {
  SCOPED_TRACE(fmt::format("{} partitions, {} claiming workers", settings.partitions,
                           settings.claiming_workers));
  Scenario::play(layout, [&](Scenario& s) {
    LongJobs& jobs = s.start_long_jobs(Scenario::kShard, settings);
    s.run_for(1s);
    // A single active consumer is one job short, because of its prefetch limit.
    ASSERT_EQ(jobs.runs().size(), LongJobs::kKeys - (settings.single_active ? 1 : 0));
    script(s, jobs);
  });
}

/// Expects that `fault` takes no job away, that no other job starts meanwhile, and that the acks
/// count afterwards.
void expect_jobs_to_run_once(const Layout& layout, const LongJobs::Settings& settings,
                             const JobScript& fault) {
  play_with_jobs(layout, settings, [&](Scenario& s, LongJobs& jobs) {
    const std::size_t running = jobs.runs().size();
    fault(s, jobs);
    EXPECT_EQ(jobs.runs().size(), running);
    EXPECT_EQ(count_runs(jobs, JobRun::State::kRunning), running);
    jobs.finish();
    EXPECT_TRUE(s.within(
        10s, [&] { return count_runs(jobs, JobRun::State::kProven) == 2UZ * LongJobs::kKeys; }));
    EXPECT_EQ(jobs.runs().size(), 2 * LongJobs::kKeys);
    if (!settings.single_active) return;
    for (const JobRun& run : jobs.runs()) EXPECT_EQ(run.worker, jobs.runs().front().worker);
  });
}

void expect_claims(const JobScript& fault) {
  for (const LongJobs::Settings& settings :
       {LongJobs::Settings{}, {.partitions = 4}, {.single_active = true}}) {
    expect_jobs_to_run_once(Scenario::kThreeNodes, settings, [&](Scenario& s, LongJobs& jobs) {
      s.world().record("router_disturbed");
      fault(s, jobs);
      for (const JobRun& run : jobs.runs()) EXPECT_GT(run.claims, 0) << "#" << run.message;
    });
  }
}

void expect_reclaims(const Layout& layout, const std::function<void(Scenario&)>& fault) {
  for (const LongJobs::Settings& settings :
       {LongJobs::Settings{.partitions = 4}, {.claiming_workers = 0, .plain_workers = 2}}) {
    expect_jobs_to_run_once(layout, settings, [&](Scenario& s, LongJobs&) {
      fault(s);
      s.run_for(7s);  // outlasts every wait for a router
    });
  }
}

/// Kills both routers, and keeps the worker of the first job away for `absence`.
void lose_routers(Scenario& s, LongJobs& jobs, Duration absence) {
  for (LongJobWorker& worker : jobs.workers()) {
    if (&worker == jobs.runs().front().worker) worker.delay_next_claim(absence);
  }
  for (SimulatedRouter& router : s.cluster().routers()) router.crash(/*power_loss=*/false);
}

TEST(Claims, KeepJobsThroughTheDeathOfEachRouter) {
  expect_claims([](Scenario& s, LongJobs&) {
    // After a power loss, the claim may arrive before the node has noticed anything.
    bool power_loss = s.world().one_in(2);
    for (SimulatedRouter& router : s.cluster().routers()) {
      router.crash(std::exchange(power_loss, !power_loss));
      s.run_for(5s);
    }
  });
}

TEST(Claims, LetARouterStopWithoutWaitingForJobs) {
  expect_claims([](Scenario& s, LongJobs&) {
    for (SimulatedRouter& router : s.cluster().routers()) {
      router.shut_down();
      EXPECT_TRUE(s.within(500ms, [&] { return !router.is_up(); }));
      s.run_for(3s);
    }
  });
}

TEST(Claims, KeepJobsThroughAMoveDuringTheGracePeriod) {
  expect_claims([](Scenario& s, LongJobs& jobs) {
    lose_routers(s, jobs, 12s);
    const TimePoint claim_time = s.world().now() + 12s;
    s.run_for(3s);
    const SimulatedNode& target = s.follower(0);
    for (std::uint16_t shard = 0; shard < Cluster::kShards; ++shard)
      s.move(ShardId(shard), target.id());
    s.settle();
    EXPECT_TRUE(target.serves(Scenario::kShard));
    ASSERT_LT(s.world().now(), claim_time);
    s.run_for(claim_time + 2s - s.world().now());
  });
}

TEST(Claims, FailAfterTheGracePeriod) {
  Layout layout = Scenario::kThreeNodes;
  layout.claim_grace = 5s;
  play_with_jobs(layout, {}, [](Scenario& s, LongJobs& jobs) {
    const JobRun& first = jobs.runs().front();
    lose_routers(s, jobs, 12s);
    s.run_for(4500ms);
    EXPECT_EQ(jobs.runs().size(), LongJobs::kKeys);
    s.run_for(7s);
    EXPECT_GT(jobs.runs().size(), LongJobs::kKeys);
    EXPECT_EQ(first.state, JobRun::State::kRunning);
    s.run_for(2s);
    EXPECT_EQ(first.state, JobRun::State::kRevoked);
    EXPECT_TRUE(s.world().happened("claim_failed"));
  });
}

TEST(Reclaims, KeepJobsThroughARestartWithoutReplicas) {
  expect_reclaims({}, [](Scenario& s) {
    for (SimulatedNode& node : s.cluster().nodes()) node.shut_down();
    s.run_for(4s);
    s.settle();
    for (SimulatedNode& node : s.cluster().nodes()) node.crash(/*power_loss=*/true);
  });
}

TEST(Reclaims, KeepJobsThroughTwoFailovers) {
  expect_reclaims(Scenario::kThreeNodes, [](Scenario& s) {
    for (int i = 0; i < 2; ++i) {
      SimulatedNode& old = s.leader();
      s.stop(old);
      EXPECT_TRUE(s.fails_over_from(old));
      s.heal();
      s.settle();
    }
  });
}

TEST(Reclaims, KeepJobsThroughABrokenLink) {
  expect_reclaims(Scenario::kThreeNodes, [](Scenario& s) {
    for (const Host& router : s.cluster().routers()) {
      for (const Host& node : s.cluster().nodes()) s.network().partition(node, router, 1500ms);
      s.run_for(3s);
    }
  });
}

}  // namespace

}  // namespace segue::simulation
