#include "storage/io/background_thread.h"

#include <gtest/gtest.h>

#include <atomic>
#include <string>
#include <vector>

#include "tests/fakes/eventually.h"

namespace segue::storage {
namespace {

BackgroundJob job(std::string& log, char name, int steps) {
  auto left = std::make_shared<int>(steps);
  return {[&log, name, left] {
            log += name;
            return --*left == 0 ? Step::kDone : Step::kRetryLater;
          },
          [&log, name] { log += static_cast<char>(name - 'a' + 'A'); }};
}

TEST(InlineExecutor, RunsBulkJobsInOrderAndUrgentOnesBetweenTheirSteps) {
  InlineExecutor executor;
  std::string log;
  executor.post(job(log, 'a', 2));
  executor.post(job(log, 'b', 1));
  ASSERT_TRUE(executor.step());
  executor.post_urgent(job(log, 'u', 2));
  executor.poll();
  EXPECT_EQ(log, "auuabUAB");
}

TEST(InlineExecutor, RunsIdleJobsWhenThereIsNothingElse) {
  InlineExecutor executor;
  std::string log;
  executor.post_idle(job(log, 'i', 3));
  executor.post(job(log, 'a', 1));
  ASSERT_TRUE(executor.step());
  ASSERT_TRUE(executor.step());
  executor.post(job(log, 'b', 2));
  executor.poll();
  EXPECT_EQ(log, "aibbiiABI");
}

TEST(BackgroundThread, OtherJobsOvertakeALongIdleJob) {
  std::atomic<bool> bulk_done{false};
  BackgroundThread thread({});
  // The idle-priority job finishes only after the normal job below has run.
  thread.post_idle({[&] { return bulk_done ? Step::kDone : Step::kRetryLater; }, {}});
  thread.post({[&] {
                 bulk_done = true;
                 return Step::kDone;
               },
               {}});
  thread.stop();
  EXPECT_TRUE(bulk_done);
}

TEST(BackgroundThread, IdleJobsDoNotStarve) {
  BackgroundThread thread([] {});
  constexpr int kJobs = 200;
  std::atomic<bool> posted = false;
  std::atomic<int> jobs = 0;
  std::atomic<int> jobs_before = -1;
  thread.post({[&] { return posted ? Step::kDone : Step::kRetryLater; }, {}});
  const auto bulk_step = [&] {
    if (jobs_before < 0) std::this_thread::sleep_for(std::chrono::milliseconds(50));
    ++jobs;
    return Step::kDone;
  };
  for (int i = 0; i < kJobs; ++i) thread.post({bulk_step, {}});
  thread.post_idle({[&, steps = 0]() mutable {
                      if (++steps < 5) return Step::kRetryLater;
                      jobs_before = jobs.load();
                      return Step::kDone;
                    },
                    {}});
  posted = true;
  thread.stop();
  EXPECT_EQ(jobs, kJobs);
  EXPECT_GE(jobs_before, 0);
  EXPECT_LT(jobs_before, kJobs / 2);
}

TEST(BackgroundThread, RunsJobsInOrder) {
  std::string log;
  BackgroundThread thread({});
  for (char name = 'a'; name <= 'z'; ++name) thread.post(job(log, name, 1));
  thread.stop();
  std::string bulk;
  for (const char c : log) {
    if (c >= 'a') bulk += c;
  }
  EXPECT_EQ(bulk, "abcdefghijklmnopqrstuvwxyz");
  EXPECT_EQ(log.size(), 52u);
}

TEST(BackgroundThread, UrgentJobsOvertakeALongBulkJob) {
  std::atomic<bool> urgent_done{false};
  BackgroundThread thread({});
  // This job finishes only after the urgent job has run.
  thread.post({[&] { return urgent_done ? Step::kDone : Step::kRetryLater; }, {}});
  thread.post_urgent({[&] {
                        urgent_done = true;
                        return Step::kDone;
                      },
                      {}});
  thread.stop();
  EXPECT_TRUE(urgent_done);
}

TEST(BackgroundThread, WakesTheReactorAndRunsDoneInPoll) {
  std::atomic<int> wakeups{0};
  bool done = false;
  BackgroundThread thread([&] { ++wakeups; });
  thread.post({[] { return Step::kDone; }, [&] { done = true; }});
  EXPECT_TRUE(eventually([&] { return wakeups > 0; }));
  EXPECT_FALSE(done);
  thread.poll();
  EXPECT_TRUE(done);
  thread.stop();
}

// Only the first pending callback wakes the reactor. If post_done() skipped that wake-up, all later
// callbacks would be stuck too.
TEST(BackgroundThread, PostDoneWakesTheReactor) {
  std::atomic<int> wakeups{0};
  BackgroundThread thread([&] { ++wakeups; });
  thread.post_done([&] { thread.post_done([] {}); });
  EXPECT_EQ(wakeups, 1);
  thread.poll();
  EXPECT_EQ(wakeups, 2);
}

TEST(BackgroundThread, LosesNoWakeupInEitherDirection) {
  std::atomic<bool> woken{false};
  int finished = 0;
  BackgroundThread thread([&] { woken = true; });
  for (int i = 1; i <= 1000; ++i) {
    thread.post({[] { return Step::kDone; }, [&] { ++finished; }});
    ASSERT_TRUE(eventually([&] { return woken.exchange(false); }));
    thread.poll();
    ASSERT_EQ(finished, i);
  }
}

TEST(BackgroundThread, StopFinishesJobsPostedByCallbacks) {
  int runs = 0;
  BackgroundThread thread({});
  thread.post({[] { return Step::kDone; },
               [&] {
                 thread.post({[&] {
                                ++runs;
                                return Step::kDone;
                              },
                              [&] { thread.post_done([&] { ++runs; }); }});
               }});
  thread.stop();
  EXPECT_EQ(runs, 2);
}

TEST(BackgroundThread, AbandonEndsAJobBetweenItsStepsAndForgetsTheRest) {
  std::atomic<bool> begun{false};
  bool other_ran = false;
  BackgroundThread thread({});
  thread.post({[&] {
                 begun = true;
                 return Step::kRetryLater;  // this job never finishes
               },
               {}});
  thread.post({[&] {
                 other_ran = true;
                 return Step::kDone;
               },
               {}});
  EXPECT_TRUE(eventually([&] { return begun.load(); }));
  thread.abandon();
  EXPECT_FALSE(other_ran);
}

}  // namespace
}  // namespace segue::storage
