#include "cli/admin/client_plan.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cmath>
#include <random>
#include <string>
#include <vector>

namespace segue::cli {
namespace {

/// Routers r0, r1 and so on, whose clients reconnect to the next router when they are asked to.
class Routers {
 public:
  explicit Routers(int count) : count_(count) {}

  Routers& add(int router, int clients, float rate, bool is_movable = true) {
    for (int i = 0; i < clients; ++i) {
      v1::SessionDescription& session = sessions_.emplace_back();
      session.set_id(sessions_.size() - 1);
      session.set_router(name(router));
      session.set_message_rate(rate);
      session.set_movable(is_movable);
    }
    return *this;
  }

  v1::RouterDescription router(int number) const {
    v1::RouterDescription router;
    router.set_id(name(number));
    router.set_pid(1);
    for (const v1::SessionDescription& session : sessions_) {
      if (session.router() != router.id()) continue;
      router.set_sessions(router.sessions() + 1);
      router.set_message_rate(router.message_rate() + session.message_rate());
      if (!session.movable()) continue;
      router.set_movable_sessions(router.movable_sessions() + 1);
      router.set_movable_message_rate(router.movable_message_rate() + session.message_rate());
    }
    return router;
  }

  v1::ClusterStatusOk status() const {
    v1::ClusterStatusOk cluster;
    for (int number = 0; number < count_; ++number) *cluster.add_routers() = router(number);
    return cluster;
  }

  std::vector<std::uint64_t> plan() const { return clients_to_move(status(), sessions_); }

  /// Carries out one plan, and returns the number of its moves.
  std::size_t rebalance() {
    const std::vector<std::uint64_t> ids = plan();
    EXPECT_TRUE(ids.empty() || has_crowded_router(status()));
    for (const std::uint64_t id : ids) {
      v1::SessionDescription& session = sessions_[id];
      EXPECT_TRUE(session.movable());
      session.set_router(name((std::stoi(session.router().substr(1)) + 1) % count_));
    }
    return ids.size();
  }

  /// Returns true if the moves end within the rounds of one command.
  bool settles() {
    for (int round = 0; round < 8; ++round) rebalance();
    return plan().empty();
  }

 private:
  static std::string name(int router) { return "r" + std::to_string(router); }

  int count_;
  std::vector<v1::SessionDescription> sessions_;
};

TEST(ClientPlan, SpreadsBusyClientsAlthoughTheCountsAreEven) {
  Routers routers(2);
  routers.add(0, 10, 500).add(1, 10, 0);
  // Five idle clients go the other way, so that the counts stay even.
  EXPECT_EQ(routers.rebalance(), 10U);
  EXPECT_TRUE(routers.settles());
  EXPECT_EQ(routers.router(0).message_rate(), 2500);
  EXPECT_EQ(routers.router(0).sessions(), 10U);
}

TEST(ClientPlan, SpreadsIdleAndSlowClientsByCount) {
  for (const float rate : {0.0F, 0.5F, 2.0F}) {
    Routers routers(3);
    routers.add(0, 30, rate);
    EXPECT_EQ(routers.rebalance(), 20U) << rate;
    EXPECT_TRUE(routers.settles());
    EXPECT_EQ(routers.router(2).sessions(), 10U) << rate;
  }
}

TEST(ClientPlan, IgnoresAFewMessages) {
  EXPECT_FALSE(has_crowded_router(Routers(2).add(0, 4, 20).add(1, 4, 0).status()));
}

TEST(ClientPlan, LeavesADominantClientAlone) {
  EXPECT_TRUE(Routers(3).add(0, 1, 9000).plan().empty());
  EXPECT_TRUE(Routers(2).add(0, 1, 9000).add(0, 2, 5).add(1, 3, 5).plan().empty());
  EXPECT_TRUE(Routers(2).add(0, 2, 500).add(1, 1, 500).plan().empty());

  Routers routers(2);
  routers.add(0, 1, 9000).add(0, 3, 1000);
  EXPECT_EQ(routers.plan(), (std::vector<std::uint64_t>{1, 2, 3}));
  EXPECT_TRUE(routers.settles());
}

TEST(ClientPlan, MovesADominantClientAwayFromClientsThatMustStay) {
  EXPECT_EQ(Routers(2).add(0, 1, 600).add(0, 1, 400, /*is_movable=*/false).plan(),
            std::vector<std::uint64_t>{0});
}

TEST(ClientPlan, DoesNotEvenOutTheCountsAtTheCostOfTheMessages) {
  Routers routers(2);
  routers.add(0, 100, 10).add(1, 1, 1000);
  EXPECT_TRUE(routers.settles());
  EXPECT_LT(routers.router(1).message_rate(), 1250);

  // Idle clients may join even the busiest router.
  EXPECT_EQ(Routers(2).add(0, 21, 0).add(1, 1, 9000).plan().size(), 10U);
}

TEST(ClientPlan, IgnoresARouterThatHasNotAnswered) {
  v1::ClusterStatusOk cluster = Routers(2).add(0, 10, 500).status();
  EXPECT_TRUE(has_crowded_router(cluster));
  cluster.mutable_routers(1)->clear_pid();
  EXPECT_FALSE(has_crowded_router(cluster));
  EXPECT_FALSE(has_crowded_router({}));
}

TEST(ClientPlan, SettlesOnTwoRoutersWithAnyMixOfClients) {
  for (unsigned seed = 0; seed < 500; ++seed) {
    std::mt19937 random(seed);
    const auto below = [&](unsigned limit) { return static_cast<int>(random() % limit); };
    Routers routers(2);
    for (int group = below(6); group >= 0; --group) {
      const int router = below(2);
      const int clients = 1 + below(1U << below(7));
      const float rate = std::pow(3.0F, static_cast<float>(below(12) - 3));
      routers.add(router, clients, rate, below(4) > 0);
    }
    EXPECT_TRUE(routers.settles()) << "seed " << seed << "\n" << routers.status().DebugString();
  }
}

}  // namespace
}  // namespace segue::cli
