#include "common/base/memory_account.h"

#include <gtest/gtest.h>

#include <thread>

namespace segue {
namespace {

constexpr std::size_t kBufferBytes = 1 << 20;

SharedBytes new_buffer() {
  return SharedBytes::from(std::string(kBufferBytes, 'x'));
}

TEST(MemoryAccount, ChargesTheEntireBufferOnceUntilItsLastSliceIsGone) {
  MemoryAccount account;
  const SharedBytes buffer = new_buffer();
  SharedBytes first = account.charge(buffer.slice(0, 10));
  EXPECT_EQ(account.used(), kBufferBytes);
  SharedBytes second = account.charge(buffer.slice(10, 10), /*extra=*/7);
  SharedBytes again = account.charge(second);
  EXPECT_EQ(account.used(), kBufferBytes + 7);
  EXPECT_EQ(again.data(), buffer.data() + 10);

  first = second = {};
  EXPECT_EQ(account.used(), kBufferBytes);
  again = {};
  EXPECT_EQ(account.used(), 0u);
}

TEST(MemoryAccount, KeepsAnotherAccountsChargeUnlessItIsRemoved) {
  MemoryAccount outer;
  MemoryAccount inner;
  SharedBytes bytes = outer.charge(inner.charge(new_buffer()));
  EXPECT_EQ(outer.used(), kBufferBytes);
  EXPECT_EQ(inner.used(), kBufferBytes);

  bytes = bytes.uncharged();
  EXPECT_FALSE(bytes.is_charged());
  EXPECT_EQ(outer.used() + inner.used(), 0u);
  EXPECT_EQ(bytes.view(), std::string(kBufferBytes, 'x'));
}

TEST(MemoryAccount, ChargesANewBufferAtTheAddressOfAnOldOne) {
  MemoryAccount account;
  for (int i = 0; i < 100; ++i) {
    const SharedBytes bytes = account.charge(new_buffer());
    ASSERT_EQ(account.used(), kBufferBytes);
  }
}

TEST(MemoryAccount, LetsAnotherThreadReleaseABufferThatIsChargedAgain) {
  MemoryAccount account;
  const SharedBytes buffer = new_buffer();
  for (int i = 0; i < 100; ++i) {
    std::thread releaser([bytes = account.charge(buffer)]() mutable { bytes = {}; });
    const SharedBytes again = account.charge(buffer);
    releaser.join();
    ASSERT_EQ(account.used(), kBufferBytes);
  }
}

}  // namespace
}  // namespace segue
