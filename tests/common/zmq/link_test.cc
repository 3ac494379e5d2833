#include "common/zmq/link.h"

#include <gtest/gtest.h>

#include "tests/fakes/manual_clock.h"

namespace segue {
namespace {

using std::chrono::seconds;

TEST(Link, AcceptsFramesInOrder) {
  ManualClock clock;
  Link a(7, seconds(10), clock.now());
  Link b(7, seconds(10), clock.now());
  for (int i = 0; i < 3; ++i) {
    EXPECT_EQ(b.on_frame(7, a.next_sequence(clock.now()), clock.now()), Link::Verdict::kAccept);
  }
}

TEST(Link, DetectsGapsDuplicatesAndOtherEpochs) {
  ManualClock clock;
  Link link(7, seconds(10), clock.now());
  EXPECT_EQ(link.on_frame(8, 1, clock.now()), Link::Verdict::kOtherEpoch);
  EXPECT_EQ(link.on_frame(7, 1, clock.now()), Link::Verdict::kAccept);
  EXPECT_EQ(link.on_frame(7, 1, clock.now()), Link::Verdict::kGap);
  EXPECT_EQ(link.on_frame(7, 3, clock.now()), Link::Verdict::kGap);
  EXPECT_EQ(link.on_frame(7, 2, clock.now()), Link::Verdict::kAccept);
}

TEST(Link, SchedulesHeartbeatsAndExpiresOnSilence) {
  ManualClock clock;
  Link link(7, seconds(10), clock.now());
  EXPECT_FALSE(link.heartbeat_due(clock.now()));
  clock.advance(seconds(5));
  EXPECT_TRUE(link.heartbeat_due(clock.now()));
  link.next_sequence(clock.now());
  EXPECT_FALSE(link.heartbeat_due(clock.now()));
  clock.advance(seconds(14));
  EXPECT_FALSE(link.expired(clock.now()));
  EXPECT_EQ(link.on_frame(7, 1, clock.now()), Link::Verdict::kAccept);
  clock.advance(seconds(20));
  EXPECT_TRUE(link.expired(clock.now()));
}

TEST(Link, StaysAliveWhileBytesOfAFrameArrive) {
  ManualClock clock;
  Link link(7, seconds(10), clock.now());
  for (std::uint64_t bytes = 1; bytes <= 5; ++bytes) {
    clock.advance(seconds(15));
    link.watch_bytes(clock.now(), [&] { return bytes; });
    EXPECT_FALSE(link.expired(clock.now()));
  }
  clock.advance(seconds(20));
  link.watch_bytes(clock.now(), [] { return 5u; });
  EXPECT_TRUE(link.expired(clock.now()));
}

TEST(Link, IsCongestedWhileAcknowledgementsAreLate) {
  ManualClock clock;
  Link link(7, seconds(10), clock.now());
  link.next_sequence(clock.now());
  clock.advance(seconds(11));
  EXPECT_FALSE(link.congested(clock.now())) << "the handshake does not count";
  link.on_acknowledged(1, clock.now());
  link.next_sequence(clock.now());
  clock.advance(seconds(9));
  EXPECT_FALSE(link.congested(clock.now()));
  link.next_sequence(clock.now());
  clock.advance(seconds(2));
  EXPECT_TRUE(link.congested(clock.now()));
  link.on_acknowledged(3, clock.now());
  EXPECT_TRUE(link.congested(clock.now())) << "the peer still needs time to reply";
  clock.advance(seconds(20));
  EXPECT_FALSE(link.congested(clock.now()));
}

}  // namespace
}  // namespace segue
