// Runs a SegmentedQueue in a child process and kills it with SIGKILL.

#include <gtest/gtest.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdint>
#include <string>
#include <vector>

#include "segue/segmented_queue.h"
#include "tests/fakes/process.h"

namespace segue::storage {
namespace {

constexpr std::uint64_t kBatch = 7;

std::string offered_body(std::uint64_t number) {
  return std::to_string(number) + ":" + std::string(number % 3000, 'b');
}

/// The completed operations, which the child reports through a pipe.
struct Progress {
  std::uint64_t offered = 0;
  std::uint64_t polled = 0;
};

SegmentedQueueOptions options_of(const std::string& directory) {
  SegmentedQueueOptions options;
  options.directory = directory;
  options.memory_bytes = 4 << 20;
  options.segment_bytes = 1 << 20;
  options.log_bytes = 4 << 20;
  return options;
}

/// Enqueues and dequeues messages until killed. Dequeues only half of them, so that the backlog
/// spills to segment files.
[[noreturn]] void work(const std::string& directory, Progress progress, int pipe) {
  auto opened = SegmentedQueue::open(options_of(directory));
  if (!opened.is_ok()) ::_exit(2);
  SegmentedQueue& queue = **opened;
  std::vector<std::string> texts(kBatch);
  for (std::uint64_t iteration = 0;; ++iteration) {
    std::vector<std::string_view> views;
    for (std::uint64_t i = 0; i < kBatch; ++i) {
      texts[i] = offered_body(progress.offered + i);
      views.push_back(texts[i]);
    }
    const auto added = queue.offer_batch(views);
    if (!added.is_ok() || *added != kBatch) ::_exit(3);
    progress.offered += kBatch;
    if (iteration % 2 == 1) {
      const auto batch = iteration % 4 == 1 ? queue.poll_batch(kBatch) : queue.poll_unacked(kBatch);
      if (!batch.is_ok()) ::_exit(4);
      if (iteration % 4 != 1 && !queue.ack(*batch).is_ok()) ::_exit(5);
      progress.polled += batch->size();
    }
    if (::write(pipe, &progress, sizeof progress) != sizeof progress) ::_exit(6);
  }
}

/// Kills the child after `iterations` progress reports, and returns its last report.
Progress run_and_kill(const std::string& directory, Progress progress, int iterations) {
  std::array<int, 2> ends{};
  EXPECT_EQ(::pipe(ends.data()), 0);
  const pid_t child = ::fork();
  if (child == 0) {
    ::close(ends[0]);
    work(directory, progress, ends[1]);
  }
  ::close(ends[1]);
  Progress reported = progress;
  for (int i = 0; i < iterations && ::read(ends[0], &reported, sizeof reported) == sizeof reported;
       ++i) {
  }
  ::kill(child, SIGKILL);
  while (::read(ends[0], &reported, sizeof reported) == sizeof reported) {
  }
  ::close(ends[0]);
  int status = 0;
  ::waitpid(child, &status, 0);
  EXPECT_TRUE(WIFSIGNALED(status)) << "the child exited unexpectedly: " << WEXITSTATUS(status);
  return reported;
}

TEST(SegmentedQueueKill, KeepsConfirmedOffersAndSettlements) {
  const TempDir directory;
  const std::string path = directory.path() + "/queue";
  Progress progress;
  for (int round = 0; round < 12; ++round) {
    SCOPED_TRACE("round " + std::to_string(round));
    const Progress reported = run_and_kill(path, progress, 1 + round * 37 % 200);
    auto opened = SegmentedQueue::open(options_of(path));
    ASSERT_TRUE(opened.is_ok()) << opened.status().to_string();
    // The child may have offered or polled more messages after its last progress report.
    std::string message;
    ASSERT_TRUE(*(*opened)->peek(message));
    const std::uint64_t first = std::stoull(message);
    const std::uint64_t end = first + (*opened)->size();
    EXPECT_GE(first, reported.polled);
    EXPECT_LE(first, reported.polled + kBatch);
    EXPECT_GE(end, reported.offered);
    EXPECT_LE(end, reported.offered + kBatch);
    if (HasFailure()) return;
    progress = {end, first};
  }
  auto opened = SegmentedQueue::open(options_of(path));
  ASSERT_TRUE(opened.is_ok()) << opened.status().to_string();
  std::string message;
  for (std::uint64_t number = progress.polled; number < progress.offered; ++number) {
    const auto polled = (*opened)->poll_batch(1);
    ASSERT_TRUE(polled.is_ok()) << polled.status().to_string();
    ASSERT_EQ(polled->front(), offered_body(number));
    if (number % 64 != 0) continue;
    const auto more = (*opened)->poll_batch(63);
    for (const std::string_view text : *more) ASSERT_EQ(text, offered_body(++number));
  }
  EXPECT_EQ((*opened)->size(), 0u);
}

}  // namespace
}  // namespace segue::storage
