#include "node/queues/messages/deferred_messages.h"

#include <gtest/gtest.h>

#include <memory>
#include <utility>
#include <vector>

namespace segue::node {
namespace {

std::shared_ptr<const AwaitedKeys> awaiting(std::vector<std::uint32_t> hashes) {
  return std::make_shared<AwaitedKeys>(AwaitedKeys{KeySource(), std::move(hashes)});
}

TEST(DeferredMessages, ARunOfSeveralKeysTakesOneRange) {
  DeferredMessages deferred;
  deferred.await(awaiting({0, 1}));
  for (std::uint32_t sequence = 1; sequence <= 1000; ++sequence)
    deferred.add(sequence, sequence % 2);
  EXPECT_EQ(deferred.messages().ranges().size(), 1u);
  EXPECT_FALSE(deferred.first_unchecked());
}

TEST(DeferredMessages, AReleaseChecksOnlyTheSpanOfItsKey) {
  DeferredMessages deferred;
  deferred.await(awaiting({7, 8, 9}));
  for (const std::uint64_t sequence : {1u, 2u, 4u, 8u}) deferred.add(sequence, 7);
  for (const std::uint64_t sequence : {3u, 6u}) deferred.add(sequence, 8);
  deferred.await(awaiting({7, 8}));
  EXPECT_FALSE(deferred.first_unchecked()) << "the released key has no messages";

  deferred.await(awaiting({7}));
  EXPECT_EQ(deferred.first_unchecked(), (NumberRange{3, 4}));
  deferred.remove({3, 3});
  deferred.add(4, 7);
  EXPECT_EQ(deferred.first_unchecked(), (NumberRange{6, 6}));
  deferred.remove({6, 6});
  EXPECT_FALSE(deferred.first_unchecked());

  deferred.await(nullptr);
  EXPECT_EQ(deferred.extract({1, 100}), (NumberRange{1, 2}));
  EXPECT_EQ(deferred.first_unchecked(), (NumberRange{4, 4}));
  deferred.remove({4, 8});
  EXPECT_TRUE(deferred.empty());
}

}  // namespace
}  // namespace segue::node
