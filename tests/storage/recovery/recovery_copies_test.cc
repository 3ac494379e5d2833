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
  // The first-generation copy was deleted.
  auto choice = choose_segments({deleted(1, 10), present(11, 20)}, {copy(1, 20, 2)});
  EXPECT_EQ(names(choice.segments), (Names{name(1, 2)}));
  EXPECT_EQ(choice.replaced, (Names{name(11)}));
  // The other source was deleted.
  choice = choose_segments({deleted(1, 10), deleted(11, 20)}, {copy(1, 20, 2), copy(1, 10, 1)});
  EXPECT_EQ(names(choice.segments), (Names{name(1, 2)}));
  EXPECT_EQ(choice.replaced, (Names{name(1, 1)}));
}

TEST(RecoveryCopies, DiscardsLeftoversOfAnOlderGeneration) {
  // The checkpoint lists the newer copy, and the deletion of the older one was not durable.
  auto choice = choose_segments({present(1, 20, 2)}, {copy(1, 10, 1)});
  EXPECT_EQ(names(choice.segments), (Names{name(1, 2)}));
  EXPECT_EQ(choice.discarded, (Names{name(1, 1)}));
  // The older copy is discarded even if the newer one has since been consumed.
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
  // The crash happened before all outputs were renamed.
  choice = choose_segments({present(1, 10)}, {kSplitOutputs[0]});
  EXPECT_EQ(names(choice.segments), (Names{name(1)}));
}

TEST(RecoveryCopies, KeepsSplitOutputsWhenTheSourceIsDeleted) {
  auto choice = choose_segments({deleted(1, 10), present(11, 20)}, kSplitOutputs);
  EXPECT_EQ(names(choice.segments), (Names{name(1, 1), name(6, 1), name(10, 1), name(11)}));
  EXPECT_TRUE(choice.discarded.empty());
  EXPECT_TRUE(choice.missing.empty());
  // One output has since been fully settled and deleted.
  choice = choose_segments({deleted(1, 10)}, {kSplitOutputs[0], kSplitOutputs[2]});
  EXPECT_EQ(names(choice.segments), (Names{name(1, 1), name(10, 1)}));
}

TEST(RecoveryCopies, ResolvesACopyOfASplitOutputAgainstThatOutput) {
  // The split output exists, so it wins: its copy may lack flags.
  auto choice =
      choose_segments({deleted(1, 10)}, {kSplitOutputs[0], kSplitOutputs[1], copy(6, 8, 2)});
  EXPECT_EQ(names(choice.segments), (Names{name(1, 1), name(6, 1)}));
  EXPECT_EQ(choice.discarded, (Names{name(6, 2)}));
  // The split output was deleted, so its copy wins.
  choice = choose_segments({deleted(1, 10)}, {kSplitOutputs[0], copy(6, 8, 2)});
  EXPECT_EQ(names(choice.segments), (Names{name(1, 1), name(6, 2)}));
  // Two split outputs were merged, and one of them was deleted.
  choice = choose_segments({deleted(1, 10)}, {kSplitOutputs[0], kSplitOutputs[1], copy(6, 10, 2)});
  EXPECT_EQ(names(choice.segments), (Names{name(1, 1), name(6, 2)}));
  EXPECT_EQ(choice.replaced, (Names{name(6, 1)}));
}

TEST(RecoveryCopies, ReportsMessagesThatNoSplitOutputCovers) {
  const FoundCopy output{{Sequence{1}, 1, Sequence{4}, 1000, 2, 2, true}, Sequence{1}, Sequence{4}};
  const auto choice =
      choose_segments({deleted(1, 10)}, {output});  // the source had 5 valid messages
  ASSERT_EQ(choice.missing.size(), 1u);
  EXPECT_EQ(choice.missing[0].valid, 3u);
}

}  // namespace
}  // namespace segue::storage
