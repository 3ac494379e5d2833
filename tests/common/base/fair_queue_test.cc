#include "common/base/fair_queue.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <vector>

namespace segue {
namespace {

TEST(FairQueue, GroupsTakeTurns) {
  FairQueue<int> queue;
  for (const int item : {1, 2, 3, 4, 5}) queue.push("busy", item);
  queue.push("quiet", 10);
  EXPECT_EQ(queue.size_of("busy"), 5u);

  std::vector<int> order{queue.pop(), queue.pop()};
  queue.end_turn();
  order.push_back(queue.pop());
  order.push_back(queue.pop());
  queue.push("quiet", 11);
  queue.end_turn();
  while (!queue.empty()) order.push_back(queue.pop());
  EXPECT_THAT(order, testing::ElementsAre(1, 2, 10, 3, 11, 4, 5));
  EXPECT_EQ(queue.size_of("busy"), 0u);
}

}  // namespace
}  // namespace segue
