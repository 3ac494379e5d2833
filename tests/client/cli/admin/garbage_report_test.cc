#include "client/cli/admin/garbage_report.h"

#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

#include "common/text/json_input.h"

namespace segue::cli {
namespace {

client::QueueSegments files() {
  client::QueueSegments result;
  result.node = "n1";
  result.segments = {{"sealed", 1, 1000, 1, 1 << 20, 1 << 19, 1000, 500},
                     {"compacting", 1001, 2000, 0, 1 << 20, 1100, 1000, 1},
                     {"merging", 2001, 3000, 0, 1 << 18, 1 << 18, 1000, 1000},
                     {"active", 3001, 3001, 0, 100, 100, 1, 1}};
  return result;
}

bool contains(const std::string& text, const std::string& part) {
  return text.find(part) != std::string::npos;
}

TEST(SegmentsText, DrawsABarForEachFile) {
  const std::string text = segments_text("orders\n", files());
  EXPECT_TRUE(
      contains(text,
               "Queue orders\\x0a on node n1: 4 segments, 2.3 MiB, 33 % valid; 1,502 of 3,001 "
               "messages left\n"))
      << text;
  EXPECT_TRUE(contains(text, "500  ################................\n")) << text;
  // One live message in a thousand is still visible in the bar, and so is a tiny segment.
  EXPECT_TRUE(contains(
      text, "compacting    1.0 MiB    0 %     1,000      1  #...............................\n"))
      << text;
  EXPECT_TRUE(contains(text, "########\n")) << text;
  EXPECT_TRUE(contains(text, "      1  #\n")) << text;
}

TEST(SegmentsText, ReportsEmptyAndPausedQueue) {
  client::QueueSegments none;
  none.node = "n1";
  none.paused = true;
  const std::string text = segments_text("q", none);
  EXPECT_TRUE(contains(text, "no files")) << text;
  EXPECT_TRUE(contains(text, "paused")) << text;
  EXPECT_FALSE(contains(text, "FIRST")) << text;
}

TEST(SegmentsText, ShowsExpiryColumnOnlyWhenNeeded) {
  client::QueueSegments result = files();
  EXPECT_FALSE(contains(segments_text("q", result), "EXPIRES"));
  EXPECT_TRUE(contains(segments_json("q", result), "\"expires_ms\":null}"));
  result.segments[1].expires = client::Timestamp(std::chrono::milliseconds(1'796'029'502'345));
  const std::string text = segments_text("q", result);
  EXPECT_TRUE(contains(text, "LEFT  EXPIRES FROM              # VALID")) << text;
  EXPECT_TRUE(contains(text, "500  -                         ####")) << text;
  EXPECT_TRUE(contains(text, "1  2026-11-30T09:05:02.345Z  #...")) << text;
  EXPECT_TRUE(contains(segments_json("q", result), "\"expires_ms\":1796029502345}"));
}

TEST(SegmentsJson, HasAllNumbersAndTheirSums) {
  const auto json = parse_json(segments_json("q", files()));
  ASSERT_TRUE(json.is_ok()) << json.status().message();
  const std::string text = segments_json("q", files());
  EXPECT_TRUE(
      contains(text, "\"bytes\":2359396,\"valid_bytes\":787632,\"messages\":3001,\"valid\":1502"))
      << text;
  EXPECT_TRUE(
      contains(text, "{\"first\":1001,\"last\":2000,\"generation\":0,\"state\":\"compacting\""))
      << text;
}

TEST(GarbageText, IsIdleWithoutWaitingQueuesDespiteRecentCopying) {
  std::vector<client::GarbageDescription> nodes(1);
  nodes[0].node = "n1";
  nodes[0].bytes_per_second = 64 << 20;
  EXPECT_TRUE(contains(garbage_text(nodes), "n1    idle")) << garbage_text(nodes);
  nodes[0].waiting_queues = 1;
  EXPECT_TRUE(contains(garbage_text(nodes), "n1    collecting")) << garbage_text(nodes);
}

TEST(GarbageText, ShowsWhetherQueueIsPausedOrBeingCollected) {
  std::vector<client::GarbageDescription> nodes(1);
  nodes[0].node = "n1";
  QueueGarbage queue{"q", true, false};
  EXPECT_TRUE(contains(garbage_text(nodes, &queue),
                       "\nQueue q: garbage collection is paused; run `segue gc resume q`\n"));
  queue = {"q", false, true};
  EXPECT_TRUE(contains(garbage_text(nodes, &queue), "\nQueue q: a manual collection is running"));
  EXPECT_TRUE(contains(garbage_json(nodes, &queue),
                       "\"queue\":\"q\",\"queue_paused\":false,\"queue_running\":true}"));
  nodes[0].paused = true;
  EXPECT_TRUE(contains(garbage_text(nodes, &queue), "paused on its node; run `segue gc resume`"));
}

TEST(GarbageText, ShowsEachNodeAndItsError) {
  std::vector<client::GarbageDescription> nodes(3);
  nodes[0].node = "n1";
  nodes[0].debt_bytes = 5 << 20;
  nodes[0].bytes_per_second = 64 << 20;
  nodes[0].running = true;
  nodes[0].longest_pause = std::chrono::microseconds(14);
  nodes[1].node = "n2";
  nodes[1].paused = true;
  nodes[1].paused_queues = 3;
  nodes[1].last_pause = std::chrono::microseconds(1250);
  nodes[2].node = "n3";
  nodes[2].error = client::Error{client::ErrorCode::kShardUnavailable, "", "node n3 is down"};
  const std::string text = garbage_text(nodes);
  EXPECT_TRUE(contains(text, "n1    collecting  5.0 MiB")) << text;
  EXPECT_TRUE(contains(text, "64.0 MiB/s")) << text;
  EXPECT_TRUE(contains(text, "14 us\n")) << text;
  EXPECT_TRUE(contains(text, "n2    PAUSED")) << text;
  EXPECT_TRUE(contains(text, "1.3 ms")) << text;
  EXPECT_TRUE(contains(text, "LAST STALL  LONGEST STALL\n")) << text;
  EXPECT_TRUE(contains(garbage_json(nodes), "\"paused_queues\":3,"));
  EXPECT_TRUE(contains(text, "\nn3: node n3 is down\n")) << text;
  EXPECT_TRUE(contains(garbage_json(nodes), "{\"node\":\"n3\",\"error\":\"node n3 is down\"}"));
}

TEST(GarbageText, ShowsScrubberProgress) {
  std::vector<client::GarbageDescription> nodes(2);
  nodes[0].node = "n1";
  nodes[0].scrub_bytes_per_second = 4 << 20;
  nodes[0].scrubbed_bytes = 5 << 20;
  nodes[1].node = "n2";
  std::string text = garbage_text(nodes);
  EXPECT_TRUE(
      contains(text,
               "\n"
               "n1 scrubbed 5.0 MiB at up to 4.0 MiB/s; no full pass completed yet; 0 damaged "
               "messages found\n"))
      << text;
  EXPECT_TRUE(contains(text, "\nn2 has scrubbing disabled")) << text;
  EXPECT_TRUE(contains(garbage_json(nodes), "\"scrub_passes\":0,\"last_scrub_ago_ms\":null"));
  nodes[0].scrub_passes = 2;
  nodes[0].last_scrub_ago = std::chrono::minutes(5);
  nodes[0].scrub_found = 1;
  text = garbage_text(nodes);
  EXPECT_TRUE(contains(text, "the last full pass finished 5m ago; 1 damaged message found\n"))
      << text;
  EXPECT_TRUE(contains(garbage_json(nodes), "\"last_scrub_ago_ms\":300000,\"scrub_found\":1"));
}

}  // namespace
}  // namespace segue::cli
