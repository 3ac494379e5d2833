#include "storage/recovery/recovery_copies.h"

#include <gtest/gtest.h>

#include <vector>

namespace segue::storage {
namespace {

CheckpointSegment segment(std::uint64_t first, std::uint64_t last, std::uint32_t generation = 0) {
  return {Sequence{first}, generation, Sequence{last}, 1000, 5, 5, true};
}

NamedSegment present(std::uint64_t first, std::uint64_t last, std::uint32_t generation = 0) {
  return {segment(first, last, generation), true};
}

NamedSegment deleted(std::uint64_t first, std::uint64_t last, std::uint32_t generation = 0) {
  return {segment(first, last, generation), false};
}

FoundCopy copy(std::uint64_t first, std::uint64_t last, std::uint32_t generation) {
  return {segment(first, last, generation), Sequence{first}, Sequence{last}};
}

std::vector<SegmentName> names(const std::vector<CheckpointSegment>& segments) {
  std::vector<SegmentName> names;
  for (const CheckpointSegment& one : segments) names.push_back(one.name());
  return names;
}

using Names = std::vector<SegmentName>;

SegmentName name(std::uint64_t first, std::uint32_t generation = 0) {
  return {Sequence{first}, generation};
}

TEST(RecoveryCopies, KeepsExistingSegmentsWhenThereAreNoCopies) {
  const auto choice = choose_segments({present(1, 10), deleted(11, 20), present(21, 30)}, {});
  EXPECT_EQ(names(choice.segments), (Names{name(1), name(21)}));
  EXPECT_TRUE(choice.replaced.empty());
  EXPECT_TRUE(choice.discarded.empty());
}

TEST(RecoveryCopies, DiscardsACopyWhenAllSourcesExist) {
  const auto choice = choose_segments({present(1, 10), present(11, 20)}, {copy(1, 20, 1)});
  EXPECT_EQ(names(choice.segments), (Names{name(1), name(11)}));
  EXPECT_EQ(choice.discarded, (Names{name(1, 1)}));
}

TEST(RecoveryCopies, KeepsACopyWhenOneSourceIsDeleted) {
  const auto choice =
      choose_segments({present(1, 10), deleted(11, 20), present(21, 30)}, {copy(1, 20, 1)});
  EXPECT_EQ(names(choice.segments), (Names{name(1, 1), name(21)}));
  EXPECT_EQ(choice.replaced, (Names{name(1)}));
  EXPECT_TRUE(choice.discarded.empty());
}

TEST(RecoveryCopies, KeepsACopyWhenAllSourcesAreDeleted) {
  const auto choice = choose_segments({deleted(1, 10), deleted(11, 20)}, {copy(1, 20, 1)});
  EXPECT_EQ(names(choice.segments), (Names{name(1, 1)}));
}

TEST(RecoveryCopies, DiscardsASecondGenerationCopyWhenAllSourcesExist) {
  const auto choice =
      choose_segments({deleted(1, 10), present(11, 20)}, {copy(1, 10, 1), copy(1, 20, 2)});
  EXPECT_EQ(names(choice.segments), (Names{name(1, 1), name(11)}));
  EXPECT_EQ(choice.discarded, (Names{name(1, 2)}));
}

TEST(RecoveryCopies, KeepsASecondGenerationCopyWhenOneSourceIsDeleted) {
  // GC compacted segment 1-10, then merged the result with 11-20. Of the two merge inputs, only the
  // compacted 1-10 was deleted before the crash.
  auto choice = choose_segments({deleted(1, 10), present(11, 20)}, {copy(1, 20, 2)});
  EXPECT_EQ(names(choice.segments), (Names{name(1, 2)}));
  EXPECT_EQ(choice.replaced, (Names{name(11)}));
  // Of the two merge inputs, only segment 11-20 was deleted before the crash.
  choice = choose_segments({deleted(1, 10), deleted(11, 20)}, {copy(1, 20, 2), copy(1, 10, 1)});
  EXPECT_EQ(names(choice.segments), (Names{name(1, 2)}));
  EXPECT_EQ(choice.replaced, (Names{name(1, 1)}));
}

TEST(RecoveryCopies, DiscardsLeftoversOfAnOlderGeneration) {
  // GC rewrote the segment twice. The checkpoint lists generation 2, and the crash undid the
  // deletion of generation 1.
  auto choice = choose_segments({present(1, 20, 2)}, {copy(1, 10, 1)});
  EXPECT_EQ(names(choice.segments), (Names{name(1, 2)}));
  EXPECT_EQ(choice.discarded, (Names{name(1, 1)}));
  // Generation 1 is discarded even if generation 2 has since been consumed and deleted.
  choice = choose_segments({deleted(1, 20, 2)}, {copy(1, 10, 1)});
  EXPECT_TRUE(choice.segments.empty());
  EXPECT_EQ(choice.discarded, (Names{name(1, 1)}));
}

TEST(RecoveryCopies, DiscardsACopyOfUnlistedSegments) {
  const auto choice = choose_segments({present(1, 10)}, {copy(11, 20, 1)});
  EXPECT_EQ(names(choice.segments), (Names{name(1)}));
  EXPECT_EQ(choice.discarded, (Names{name(11, 1)}));
}

// The outputs of splitting segment 1-10: sequences 1-4, 6-8 and 10.
const std::vector<FoundCopy> kSplitOutputs{copy(1, 4, 1), copy(6, 8, 1), copy(10, 10, 1)};

TEST(RecoveryCopies, DiscardsSplitOutputsWhenTheSourceExists) {
  auto choice = choose_segments({present(1, 10), present(11, 20)}, kSplitOutputs);
  EXPECT_EQ(names(choice.segments), (Names{name(1), name(11)}));
  EXPECT_EQ(choice.discarded, (Names{name(1, 1), name(6, 1), name(10, 1)}));
  // The crash happened when only the first part of the split segment had its final file name.
  choice = choose_segments({present(1, 10)}, {kSplitOutputs[0]});
  EXPECT_EQ(names(choice.segments), (Names{name(1)}));
}

TEST(RecoveryCopies, KeepsSplitOutputsWhenTheSourceIsDeleted) {
  auto choice = choose_segments({deleted(1, 10), present(11, 20)}, kSplitOutputs);
  EXPECT_EQ(names(choice.segments), (Names{name(1, 1), name(6, 1), name(10, 1), name(11)}));
  EXPECT_TRUE(choice.discarded.empty());
  EXPECT_TRUE(choice.missing.empty());
  // Part 6-8 of the split segment has since been fully settled and deleted.
  choice = choose_segments({deleted(1, 10)}, {kSplitOutputs[0], kSplitOutputs[2]});
  EXPECT_EQ(names(choice.segments), (Names{name(1, 1), name(10, 1)}));
}

TEST(RecoveryCopies, ResolvesACopyOfASplitOutputAgainstThatOutput) {
  // A split produced segment 6-8 (generation 1), which GC then rewrote (generation 2). If both
  // files exist, recovery keeps generation 1, because generation 2 may lack recent settlements.
  auto choice =
      choose_segments({deleted(1, 10)}, {kSplitOutputs[0], kSplitOutputs[1], copy(6, 8, 2)});
  EXPECT_EQ(names(choice.segments), (Names{name(1, 1), name(6, 1)}));
  EXPECT_EQ(choice.discarded, (Names{name(6, 2)}));
  // Generation 1 of segment 6-8 was deleted, so recovery keeps generation 2.
  choice = choose_segments({deleted(1, 10)}, {kSplitOutputs[0], copy(6, 8, 2)});
  EXPECT_EQ(names(choice.segments), (Names{name(1, 1), name(6, 2)}));
  // Segments 6-8 and 10 were merged and segment 10 was deleted, so recovery keeps the merged
  // segment.
  choice = choose_segments({deleted(1, 10)}, {kSplitOutputs[0], kSplitOutputs[1], copy(6, 10, 2)});
  EXPECT_EQ(names(choice.segments), (Names{name(1, 1), name(6, 2)}));
  EXPECT_EQ(choice.replaced, (Names{name(6, 1)}));
}

TEST(RecoveryCopies, ReportsMessagesThatNoSplitOutputCovers) {
  const FoundCopy output{{Sequence{1}, 1, Sequence{4}, 1000, 2, 2, true}, Sequence{1}, Sequence{4}};
  const auto choice =
      choose_segments({deleted(1, 10)}, {output});  // segment 1-10 had 5 unsettled messages
  ASSERT_EQ(choice.missing.size(), 1u);
  EXPECT_EQ(choice.missing[0].valid, 3u);
}

}  // namespace
}  // namespace segue::storage
