#include "router/flow/waiting_memory.h"

#include <gtest/gtest.h>

namespace segue::router {
namespace {

TEST(WaitingMemoryTest, AVirtualHostStopsAtItsShareAndItsWorkersAtTheWholePool) {
  WaitingMemory memory(1000);
  memory.update(1000, {{"lab", 600}});
  EXPECT_EQ(memory.reserve("lab", 100, /*is_worker=*/false), nullptr);
  EXPECT_NE(memory.reserve("shop", 100, /*is_worker=*/false), nullptr);
  EXPECT_NE(memory.reserve("lab", 300, /*is_worker=*/true), nullptr);
  EXPECT_EQ(memory.reserve("lab", 1, /*is_worker=*/true), nullptr);
}

TEST(WaitingMemoryTest, AnUploadCountsUntilItsSessionHasBeenMeasured) {
  WaitingMemory memory(1000);
  auto upload = memory.reserve("lab", 600, /*is_worker=*/false);
  memory.update(1000, {});
  upload.reset();
  EXPECT_EQ(memory.reserve("lab", 100, /*is_worker=*/false), nullptr);
  memory.update(1000, {});
  EXPECT_NE(memory.reserve("lab", 1000, /*is_worker=*/false), nullptr);
}

}  // namespace
}  // namespace segue::router
