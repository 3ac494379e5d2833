#include "router/memory/request_pool.h"

#include <gtest/gtest.h>

#include <vector>

namespace segue::router {
namespace {

TEST(RequestPool, LoneBrowsesByKeyLeaveRoomForOtherSessions) {
  RequestPool pool(4 << 20);
  v1::Request browse;
  browse.mutable_browse()->set_key("device");
  std::vector<RequestPool::Reservation> held;
  for (std::uint64_t session = 1; session <= 1000; ++session)
    held.push_back(pool.reserve(SessionId(session), browse));

  v1::Request declare;
  declare.mutable_queue_declare()->set_name("jobs");
  held.push_back(pool.reserve(SessionId(2000), declare));
  EXPECT_NE(pool.reserve(SessionId(2000), declare), nullptr);

  v1::Request small_page = browse;
  small_page.mutable_browse()->set_max_bytes(64 << 10);
  for (int i = 0; i < 4; ++i) held.push_back(pool.reserve(SessionId(1), small_page));
  EXPECT_NE(held.back(), nullptr);

  // Other further browses of one session are charged for their replies.
  for (int i = 0; i < 4; ++i) held.push_back(pool.reserve(SessionId(1), browse));
  EXPECT_EQ(held.back(), nullptr);
}

}  // namespace
}  // namespace segue::router
