#include "common/process/machine.h"

#include <gtest/gtest.h>
#include <sched.h>

#include <thread>

namespace segue {
namespace {

TEST(Machine, UsableCoresFollowTheAffinity) {
  // The affinity belongs to a thread, so other tests keep theirs.
  std::jthread([] {
    cpu_set_t one_core;
    CPU_ZERO(&one_core);
    CPU_SET(static_cast<std::size_t>(::sched_getcpu()), &one_core);
    ASSERT_EQ(::sched_setaffinity(0, sizeof one_core, &one_core), 0);
    EXPECT_EQ(usable_cores(), 1);
  });
}

}  // namespace
}  // namespace segue
