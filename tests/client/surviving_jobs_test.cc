// Running jobs outlive the routers and nodes of a real cluster.

#include <gtest/gtest.h>

#include <atomic>
#include <future>
#include <mutex>
#include <stop_token>
#include <thread>

#include "tests/fakes/test_cluster.h"

namespace segue::client {
namespace {

using namespace std::chrono_literals;
using Bodies = std::vector<std::string>;

enum class Loss { kStop, kKill };

/// Provides the strictly ordered queue "jobs". A job's key is the first letter of its body. The
/// worker uses the routers r1 and r2, and the test observes through r3.
class SurvivingJobs : public testing::Test {
 protected:
  // A stop that waited for a job, or a claim that waited for its grace period, would fail the test.
  explicit SurvivingJobs(const std::string& grace = "10m")
      : cluster_({.routers = 3,
                  .nodes = 1,
                  .shards = 1,
                  .yaml = "timeouts: {reconnect_min: 5ms, reconnect_max: 50ms, shutdown: 10m, "
                          "claim_grace: " +
                          grace + "}\n"}) {
    cluster_.start_all();
    observer_.emplace(connect({"r3"}));
    worker_.emplace(connect({"r1", "r2"}));
    EXPECT_TRUE(
        observer_->admin().declare_queue("jobs", {.arguments = {{"x-strict-order", true}}}));
    for (const char* body : {"a0", "b0", "a1", "b1"}) {
      Message message = Message::to_queue("jobs", body);
      message.header.properties.group_id = std::string(1, body[0]);
      EXPECT_TRUE(observer_->publisher().publish_confirmed(message).get());
    }
  }
  ~SurvivingJobs() override {
    may_end_ = true;
    stop_.request_stop();
    (void)worker_->close(0ms);
  }

  Connection connect(const std::vector<std::string>& routers) {
    ConnectionOptions options = cluster_.connection_options();
    options.routers.clear();
    for (const std::string& id : routers) options.routers.push_back(cluster_.endpoint(id));
    return Connection::open(options).value();
  }
  /// Starts two jobs, which run until `may_end_` is set, or return midway if their session ends.
  void serve() {
    served_ = std::async(std::launch::async, [this] {
      return worker_->serve("jobs", {4, stop_.get_token()}, [this](const Delivery& job) {
        record(job, started_);
        while (!may_end_) {
          if (job.session_ended()) return record(job, abandoned_);
          std::this_thread::sleep_for(2ms);
        }
        record(job, completed_);
      });
    });
    ASSERT_TRUE(eventually([&] { return sorted(started_).size() == 2; }));
  }
  void record(const Delivery& job, Bodies& list) {
    const std::lock_guard lock(mutex_);
    list.emplace_back(job.body());
  }
  Bodies sorted(const Bodies& list) {
    const std::lock_guard lock(mutex_);
    Bodies copy = list;
    std::ranges::sort(copy);
    return copy;
  }
  /// Ends the worker's router, and returns its id once the worker has noticed.
  std::string lose_router(Loss loss) {
    std::optional<ServerInfo> server;
    EXPECT_TRUE(eventually([&] { return (server = worker_->server()).has_value(); }));
    const std::string id = server.value().router_id;
    if (loss == Loss::kKill) {
      cluster_.kill(id);
    } else {
      EXPECT_EQ(cluster_.process(id).terminate(), 0);
    }
    EXPECT_TRUE(
        eventually([&] { return worker_->server().value_or(ServerInfo{}).router_id != id; }));
    return id;
  }
  bool reaches(std::uint64_t ready, std::uint64_t unacked, std::uint64_t consumers) {
    return eventually([&] {
      const auto status = observer_->admin().queue_status("jobs");
      return status && status->ready == ready && status->unacked == unacked &&
             status->consumers == consumers;
    });
  }
  void expect_each_job_to_run_once() {
    may_end_ = true;
    EXPECT_TRUE(reaches(0, 0, 1)) << cluster_.logs();
    EXPECT_EQ(sorted(started_), all_);
    EXPECT_EQ(sorted(completed_), all_);
  }
  void expect_the_abandoned_jobs_to_run_again() {
    ASSERT_TRUE(eventually([&] { return sorted(started_).size() == 4; })) << cluster_.logs();
    may_end_ = true;
    EXPECT_TRUE(reaches(0, 0, 1));
    EXPECT_EQ(sorted(abandoned_), (Bodies{"a0", "b0"}));
    EXPECT_EQ(sorted(completed_), all_);
  }

  const Bodies all_{"a0", "a1", "b0", "b1"};
  TestCluster cluster_;
  std::optional<Connection> observer_;
  std::optional<Connection> worker_;
  std::stop_source stop_;
  std::atomic<bool> may_end_{false};
  std::mutex mutex_;
  Bodies started_;
  Bodies abandoned_;
  Bodies completed_;
  std::future<Status> served_;
};

class RouterLoss : public SurvivingJobs, public testing::WithParamInterface<Loss> {};
INSTANTIATE_TEST_SUITE_P(Jobs, RouterLoss, testing::Values(Loss::kStop, Loss::kKill),
                         [](const auto& test) {
                           return test.param == Loss::kStop ? "Stop" : "Kill";
                         });

TEST_P(RouterLoss, ServedJobsOutlastTwoRoutersInARow) {
  serve();
  Consumer rival = observer_->subscribe("jobs").value();
  for (int i = 0; i < 2; ++i) {
    cluster_.start(lose_router(GetParam()));
    EXPECT_TRUE(reaches(2, 2, 2));
  }
  EXPECT_EQ(rival.buffered(), 0u);
  rival.close();
  expect_each_job_to_run_once();
}

TEST_P(RouterLoss, APlainConsumerKeepsWhatItHasTaken) {
  Consumer consumer = worker_->subscribe("jobs", {.prefetch = 4, .exclusive = true}).value();
  const Delivery first = consumer.next(kLong).value();
  ASSERT_TRUE(eventually([&] { return consumer.buffered() == 1; }));
  lose_router(GetParam());
  first.extend();
  EXPECT_TRUE(first.ack_confirmed().get());
  EXPECT_FALSE(first.revoked());
  record(first, completed_);
  for (int i = 0; i < 3; ++i) {
    const Delivery job = consumer.next(kLong).value();
    EXPECT_EQ(job.delivery_count(), 0u);
    record(job, completed_);
    job.ack();
  }
  EXPECT_TRUE(reaches(0, 0, 1));
  EXPECT_EQ(sorted(completed_), all_);
}

TEST_P(RouterLoss, JobsThatEndDuringAnOutageAreAcknowledgedAfterIt) {
  serve();
  cluster_.kill("r2");
  lose_router(GetParam());
  may_end_ = true;
  ASSERT_TRUE(eventually([&] { return sorted(completed_).size() == 2; }));
  cluster_.start("r2");
  expect_each_job_to_run_once();
}

TEST_P(RouterLoss, ADrainingPoolKeepsItsJobs) {
  serve();
  stop_.request_stop();
  ASSERT_TRUE(reaches(2, 2, 0));
  lose_router(GetParam());
  may_end_ = true;
  EXPECT_TRUE(served_.get());
  EXPECT_TRUE(reaches(2, 0, 0)) << cluster_.logs();
  EXPECT_EQ(sorted(completed_), (Bodies{"a0", "b0"}));
  EXPECT_EQ(observer_->get("jobs").value().value().body()[1], '1');
}

TEST_F(SurvivingJobs, OutlastTheirNode) {
  serve();
  cluster_.kill("n1");
  cluster_.start("n1");
  expect_each_job_to_run_once();
}

TEST_F(SurvivingJobs, AHandlerThatReturnsMidwayAfterAFailedClaimAcknowledgesNothing) {
  serve();
  cluster_.kill("r2");
  lose_router(Loss::kKill);
  cluster_.kill("n1");  // nobody else can now prove that the worker has the jobs
  cluster_.start("n1");
  EXPECT_EQ(sorted(abandoned_), Bodies{});
  cluster_.launch("r2");
  cluster_.start("r1");
  expect_the_abandoned_jobs_to_run_again();
}

class ShortGrace : public SurvivingJobs {
 protected:
  ShortGrace() : SurvivingJobs("1s") {}
};

TEST_F(ShortGrace, JobsReturnToTheirQueueAfterTheGracePeriod) {
  serve();
  cluster_.kill("r2");
  lose_router(Loss::kKill);
  EXPECT_TRUE(eventually([&] { return sorted(abandoned_).size() == 2; }));
  EXPECT_TRUE(reaches(4, 0, 0));
  cluster_.start("r1");
  expect_the_abandoned_jobs_to_run_again();
}

}  // namespace
}  // namespace segue::client
