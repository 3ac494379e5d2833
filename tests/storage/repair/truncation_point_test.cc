// Tests where a repair truncates a queue's segments. Later messages are replayed from the WAL.
#include "storage/repair/truncation_point.h"

#include <gtest/gtest.h>

#include <utility>

namespace segue::storage {
namespace {

LogContent::Queue logged(std::vector<NumberRange> enqueued, std::vector<NumberRange> settled = {}) {
  LogContent::Queue queue;
  for (const NumberRange& range : enqueued) queue.enqueued.add(range);
  for (const NumberRange& range : settled) queue.settled.add(range);
  return queue;
}

std::vector<SegmentMessageState> stored(std::uint64_t first, std::uint64_t last) {
  std::vector<SegmentMessageState> messages;
  for (std::uint64_t s = first; s <= last; ++s) messages.push_back({Sequence{s}, true, true, true});
  return messages;
}

void append(std::vector<SegmentMessageState>& to, const std::vector<SegmentMessageState>& more) {
  to.insert(to.end(), more.begin(), more.end());
}

TEST(TruncationPoint, WithoutALogEverythingIsKept) {
  EXPECT_EQ(choose_truncation_point(stored(1, 9), logged({})).kept, 9u);
  EXPECT_EQ(choose_truncation_point({}, logged({{1, 9}})).kept, 0u);
}

TEST(TruncationPoint, PrefersTheWalForMessagesInBoth) {
  const TruncationPoint cut = choose_truncation_point(stored(1, 9), logged({{5, 20}}));
  EXPECT_EQ(cut.kept, 4u);
  EXPECT_EQ(cut.lost, 0u);
}

TEST(TruncationPoint, KeepsMessagesMissingFromTheWal) {
  const TruncationPoint cut = choose_truncation_point(stored(1, 9), logged({{3, 4}, {15, 20}}));
  EXPECT_EQ(cut.kept, 9u);
  EXPECT_EQ(cut.lost, 0u);
}

TEST(TruncationPoint, TruncatesBeforeAGapThatTheWalCovers) {
  std::vector<SegmentMessageState> messages = stored(1, 5);
  append(messages, stored(8, 9));
  const TruncationPoint cut = choose_truncation_point(messages, logged({{4, 9}}));
  EXPECT_EQ(cut.kept, 3u);
  EXPECT_EQ(cut.lost, 0u);
}

TEST(TruncationPoint, TakesTheSmallerLoss) {
  std::vector<SegmentMessageState> messages =
      stored(1, 5);  // messages 6 and 7 were lost in a torn write
  append(messages, stored(8, 20));
  const TruncationPoint cut = choose_truncation_point(messages, logged({{4, 7}}));
  EXPECT_EQ(cut.kept, messages.size());
  EXPECT_EQ(cut.lost, 2u);
}

TEST(TruncationPoint, DoesNotCountSettledMessagesAsLost) {
  std::vector<SegmentMessageState> messages = stored(1, 5);
  append(messages, stored(8, 20));
  EXPECT_EQ(choose_truncation_point(messages, logged({{4, 7}}, {{6, 7}})).lost, 0u);
  for (SegmentMessageState& message : messages) message.valid = false;
  EXPECT_EQ(choose_truncation_point(messages, logged({{4, 7}}, {{6, 7}})).lost, 0u);
}

TEST(TruncationPoint, ADamagedMessageIsTakenFromTheLog) {
  std::vector<SegmentMessageState> messages = stored(1, 9);
  messages[6].intact = false;
  const TruncationPoint cut = choose_truncation_point(messages, logged({{5, 20}}));
  EXPECT_EQ(cut.kept, 4u);
  EXPECT_EQ(cut.lost, 0u);
}

TEST(TruncationPoint, AvoidsRedeliveringMessagesSettledOnlyInSegments) {
  std::vector<SegmentMessageState> messages = stored(1, 9);
  messages[6].valid = false;
  const TruncationPoint cut = choose_truncation_point(messages, logged({{5, 20}}));
  EXPECT_EQ(cut.kept, 7u);
  EXPECT_EQ(cut.lost + cut.redelivered, 0u);
}

TEST(TruncationPoint, NeverTruncatesInsideASealedSegment) {
  std::vector<SegmentMessageState> messages = stored(1, 9);
  for (std::size_t i = 1; i < messages.size(); ++i) messages[i].can_truncate = false;
  EXPECT_EQ(choose_truncation_point(messages, logged({{5, 20}})).kept, 9u);
}

}  // namespace
}  // namespace segue::storage
