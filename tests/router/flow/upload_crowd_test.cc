// Runs crowds of uploads through UploadMemory in simulated time, with the default budget.

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <deque>
#include <memory>
#include <tuple>

#include "common/base/bytes.h"
#include "router/flow/upload_memory.h"

namespace segue::router {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

class UploadCrowd {
 public:
  static constexpr std::uint64_t kFullSpeed = 100'000'000;
  static constexpr milliseconds kStep{10};

  struct Client {
    std::uint64_t total;
    std::uint64_t bytes_per_second;
    milliseconds burst_interval = kStep;
    TimePoint next_burst{};
    std::uint64_t sent = 0;
    std::uint64_t received = 0;
    std::unique_ptr<Upload> upload = {};

    bool is_done() const { return received == total; }
  };

  const Client& start(Client plan) {
    Client& client = clients_.emplace_back(std::move(plan));
    client.upload =
        std::make_unique<Upload>(memory_, SessionId(clients_.size()), "/", client.total, [] {});
    return client;
  }
  void run_for(Duration time) {
    for (const TimePoint end = time_.now + time; time_.now < end; time_.now += kStep) {
      if (++steps_ % 5 == 0) {
        memory_.update(kBudget, memory_.used_bytes(), {});
        EXPECT_TRUE(memory_.take_stalled_sessions().empty());
      }
      memory_.end_iteration();
      for (Client& client : clients_) {
        if (!client.is_done()) advance(client);
      }
      peak_bytes_ = std::max(peak_bytes_, memory_.used_bytes());
    }
  }
  /// Returns how many of the first `count` clients have finished a message of `bytes`.
  std::ptrdiff_t finished(std::uint64_t bytes, std::ptrdiff_t count) const {
    return std::count_if(clients_.begin(), clients_.begin() + count, [&](const Client& client) {
      return client.total == bytes && client.is_done();
    });
  }
  std::uint64_t peak_bytes() const { return peak_bytes_; }

 private:
  static constexpr std::uint64_t kBudget = 256 << 20;
  static constexpr std::uint64_t kSocketBytes = 128 << 10;

  /// Reads the client's socket as far as UploadGate would allow.
  void advance(Client& client) {
    if (time_.now >= client.next_burst) {
      client.next_burst = time_.now + client.burst_interval;
      const std::uint64_t burst = client.bytes_per_second *
                                  static_cast<std::uint64_t>(client.burst_interval.count()) / 1000;
      client.sent = std::min(
          {client.total, client.sent + burst, client.received + std::max(burst, kSocketBytes)});
    }
    while (!client.is_done()) {
      const std::uint64_t next = std::max(client.received + 1, 2 * Upload::kUnreservedBytes);
      const bool may_read =
          client.upload->reserve({.received = client.received,
                                  .held = client.received,
                                  .next = capacity_towards(next, client.total),
                                  .whole = client.total,
                                  .may_wait = client.received >= Upload::kUnreservedBytes},
                                 /*is_paused=*/false);
      const std::uint64_t limit = std::min(
          client.sent, std::max(client.upload->reserved_bytes(), Upload::kUnreservedBytes));
      if (!may_read || limit <= client.received) return;
      client.received = limit;
    }
    client.upload.reset();
  }

  LoopTime time_{};
  UploadMemory memory_{kBudget, time_};
  std::deque<Client> clients_;
  std::uint64_t steps_ = 0;
  std::uint64_t peak_bytes_ = 0;
};

TEST(UploadCrowd, LargeUploadsFinishAmongSmallerOnesThatKeepArriving) {
  // Three uploads arrive in each second, which is over five times as many as can finish.
  constexpr std::array<std::uint64_t, 5> kSizes{1'500'000, 3'000'000, 1'500'000, 6'000'000,
                                                12'000'000};
  UploadCrowd crowd;
  for (std::size_t number = 0; number < 1000; ++number) {
    crowd.start({kSizes[number % kSizes.size()], 200'000});
    crowd.run_for(milliseconds(330));
  }
  for (const std::uint64_t bytes : kSizes)
    EXPECT_EQ(crowd.finished(bytes, 140), 28 * std::ranges::count(kSizes, bytes)) << bytes;
  EXPECT_LT(crowd.peak_bytes(), 128U << 20);
}

/// The parameters are the size of the slow uploads beside those of 1.5 MB, and the milliseconds
/// between their bursts. An upload that begins with a burst seems fast at first.
class FastUploadInACrowd : public testing::TestWithParam<std::tuple<std::uint64_t, int>> {};

TEST_P(FastUploadInACrowd, PassesSlowOnesOfAnySize) {
  const auto [bytes, interval_ms] = GetParam();
  UploadCrowd crowd;
  for (int number = 0; number < 100; ++number) crowd.start({1'500'000, 50'000});
  crowd.run_for(seconds(12));
  for (int number = 1; number <= 120; ++number) {
    crowd.start({number % 5 == 0 ? bytes : 1'500'000, 100'000, milliseconds(interval_ms)});
    crowd.run_for(milliseconds(330));
    if (number % 20 != 0) continue;
    for (const std::uint64_t fast_bytes : {100'000U, 1'500'000U, 6'000'000U, 12'000'000U}) {
      const UploadCrowd::Client& fast = crowd.start({fast_bytes, UploadCrowd::kFullSpeed});
      crowd.run_for(seconds(1));
      ASSERT_TRUE(fast.is_done()) << fast_bytes << " bytes, after " << number << " slow uploads";
    }
  }
}

INSTANTIATE_TEST_SUITE_P(Sizes, FastUploadInACrowd,
                         testing::Combine(testing::Values(std::uint64_t{6'000'000},
                                                          std::uint64_t{12'000'000}),
                                          testing::Values(10, 250)));

}  // namespace
}  // namespace segue::router
