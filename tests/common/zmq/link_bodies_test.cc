#include "common/zmq/link_bodies.h"

#include <gtest/gtest.h>

#include <iostream>
#include <string>
#include <vector>

#include "common/base/random.h"

namespace segue {
namespace {

class LinkBodies : public testing::Test {
 protected:
  static constexpr std::uint64_t kLimit = 4 * kMinSharedBytes;

  static SharedBytes large(char fill, std::size_t bytes = kMinSharedBytes) {
    return SharedBytes::from(std::string(bytes, fill));
  }
  static std::string joined(const std::vector<SharedBytes>& bodies) {
    std::string all;
    for (const SharedBytes& body : bodies) all += body.view();
    return all;
  }
  /// Sends a frame, checks that its bodies arrive intact, and returns the bytes on the link.
  std::size_t cross(const std::vector<SharedBytes>& bodies) {
    std::size_t crossed = 0;
    v1::NodeFrame frame;
    sender_.send(frame, bodies, now_, [&](const std::vector<SharedBytes>& sent) {
      std::string text = joined(sent);
      crossed = text.size();
      SharedBytes received = SharedBytes::adopt(std::move(text), crossed);
      EXPECT_TRUE(receiver_.restore(frame.body_references(), received));
      EXPECT_TRUE(received.view() == joined(bodies));
      return true;
    });
    EXPECT_FALSE(frame.has_body_references());
    return crossed;
  }

  TimePoint now_;
  MemoryAccount account_;
  SentBodies sender_{kLimit};
  ReceivedBodies receiver_{kLimit, &account_};
};

TEST_F(LinkBodies, ABodyCrossesOnceInSeparateFramesAndWithinOne) {
  const SharedBytes body = large('a');
  const SharedBytes other = large('b');
  const SharedBytes small = SharedBytes::from("command");
  EXPECT_EQ(cross({body}), body.size());
  EXPECT_EQ(cross({body}), 0U);
  EXPECT_EQ(cross({small, other, small, other, body, small}), other.size() + 3 * small.size());
}

TEST_F(LinkBodies, TheReceiverFreesABodyThatTheSenderHasFreedOrSentASecondAgo) {
  cross({large('a')});
  EXPECT_EQ(account_.used(), kMinSharedBytes);
  cross({});
  EXPECT_EQ(account_.used(), 0U);

  const SharedBytes kept = large('b');
  cross({kept});
  now_ += std::chrono::seconds(1);
  cross({});
  EXPECT_EQ(account_.used(), 0U);
  EXPECT_EQ(cross({kept}), kept.size());
}

TEST_F(LinkBodies, RandomFramesArriveIntactAndStayWithinTheLimit) {
  for (std::uint64_t seed = 1; seed <= 10; ++seed) {
    std::cout << "seed " << seed << '\n';
    SeededRandom random(seed);
    std::vector<SharedBytes> pool(6);
    for (int frame = 0; frame < 100; ++frame) {
      // A new body often gets the address of the one that it replaces.
      SharedBytes& replaced = pool[random.below(pool.size())];
      replaced = {};
      replaced =
          large(static_cast<char>(random.below(100)), kMinSharedBytes / 2 << random.below(5));
      std::vector<SharedBytes> bodies(random.below(4));
      for (SharedBytes& body : bodies) body = pool[random.below(pool.size())];
      cross(bodies);
      ASSERT_LE(account_.used(), kLimit);
    }
  }
}

TEST_F(LinkBodies, InvalidReferencesAreRefused) {
  const auto accepts = [](std::uint64_t offset, std::uint64_t new_bytes, std::size_t frame_bytes) {
    v1::BodyReferences references;
    references.add_bodies()->set_offset(offset);
    references.mutable_bodies(0)->set_new_bytes(new_bytes);
    SharedBytes bodies = large('a', frame_bytes);
    return ReceivedBodies(kLimit).restore(references, bodies).is_ok();
  };
  EXPECT_TRUE(accepts(1, 9, 10));
  EXPECT_FALSE(accepts(1, 10, 10));
  EXPECT_FALSE(accepts(11, 1, 10));
  EXPECT_FALSE(accepts(0, 0, 10)) << "it repeats an unknown body";
  EXPECT_FALSE(accepts(0, 1, kLimit + 1));
}

}  // namespace
}  // namespace segue
