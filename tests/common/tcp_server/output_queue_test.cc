#include "common/tcp_server/output_queue.h"

#include <gtest/gtest.h>

#include <array>
#include <iostream>
#include <random>

namespace segue::tcp {
namespace {

TEST(OutputQueue, RefersToABodyUntilItsLastByteIsPopped) {
  const SharedBytes body = SharedBytes::from(std::string(100'000, 'x'));
  OutputQueue queue(std::string("head"));
  queue.add(body);
  queue.add(std::string("tail"));
  EXPECT_LT(queue.memory_bytes(), 200u);

  std::array<std::string_view, 4> pieces;
  ASSERT_EQ(queue.peek(pieces, SIZE_MAX).size(), 3u);
  EXPECT_EQ(pieces[1].data(), body.data());
  queue.pop(4 + body.size() - 1);
  EXPECT_EQ(body.owner().use_count(), 2);
  queue.pop(1);
  EXPECT_EQ(body.owner().use_count(), 1);
  queue.pop(4);
  EXPECT_EQ(queue.memory_bytes(), 0u);
}

TEST(OutputQueue, ReturnsItsBytesInOrderHoweverTheyAreAddedAndPopped) {
  const unsigned seed = std::random_device()();
  std::cout << "seed " << seed << std::endl;
  std::mt19937 random(seed);
  OutputQueue queue;
  std::string expected;
  const auto add_to = [&](OutputQueue& target) {
    std::string bytes(random() % 20 == 0 ? 200'000 : random() % 10, '\0');
    for (std::size_t i = 0; i < bytes.size(); i += 1 + bytes.size() / 100)
      bytes[i] = static_cast<char>(random());
    expected += bytes;
    if (random() % 2 == 0) return target.add(std::move(bytes));
    target.add(SharedBytes::from(std::move(bytes)));
  };
  for (int step = 0; step < 2000 || !queue.empty(); ++step) {
    if (step < 2000 && random() % 3 == 0) {
      OutputQueue more;
      for (auto count = random() % 4; count > 0; --count) add_to(more);
      queue.add(std::move(more));
      add_to(queue);
    }
    std::array<std::string_view, 3> pieces;
    const std::size_t max_bytes = random() % 2 == 0 ? 1 + random() % 20 : 150'000;
    std::string first;
    for (const std::string_view piece : queue.peek(pieces, max_bytes)) first += piece;
    ASSERT_LE(first.size(), max_bytes);
    ASSERT_EQ(first.empty(), expected.empty());
    ASSERT_TRUE(expected.starts_with(first));
    const std::size_t written = random() % (first.size() + 1);
    queue.pop(written);
    expected.erase(0, written);
    ASSERT_EQ(queue.size(), expected.size());
  }
  EXPECT_EQ(queue.memory_bytes(), 0u);
}

}  // namespace
}  // namespace segue::tcp
