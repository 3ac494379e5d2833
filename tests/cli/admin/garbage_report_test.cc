#include "cli/admin/garbage_report.h"

#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

#include "common/json/objects/cluster_json.h"
#include "common/json/reader/json_input.h"
#include "tests/fakes/text_proto.h"

namespace segue::cli {
namespace {

v1::ListSegmentsOk files() {
  return text_proto<v1::ListSegmentsOk>(R"(
      node: 'n1'
      segments {state: STATE_SEALED first: 1 last: 1000 generation: 1
                bytes: 1048576 valid_bytes: 524288 messages: 1000 valid: 500}
      segments {state: STATE_COMPACTING first: 1001 last: 2000
                bytes: 1048576 valid_bytes: 1100 messages: 1000 valid: 1}
      segments {state: STATE_MERGING first: 2001 last: 3000
                bytes: 262144 valid_bytes: 262144 messages: 1000 valid: 1000}
      segments {state: STATE_ACTIVE first: 3001 last: 3001
                bytes: 100 valid_bytes: 100 messages: 1 valid: 1})");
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
  v1::ListSegmentsOk none;
  none.set_node("n1");
  none.set_paused(true);
  const std::string text = segments_text("q", none);
  EXPECT_TRUE(contains(text, "no files")) << text;
  EXPECT_TRUE(contains(text, "paused")) << text;
  EXPECT_FALSE(contains(text, "FIRST")) << text;
}

TEST(SegmentsText, ShowsExpiryColumnOnlyWhenNeeded) {
  v1::ListSegmentsOk result = files();
  EXPECT_FALSE(contains(segments_text("q", result), "EXPIRES"));
  EXPECT_FALSE(contains(segments_json(result), "expires_ms"));
  result.mutable_segments(1)->set_expires_ms(1'796'029'502'345);
  const std::string text = segments_text("q", result);
  EXPECT_TRUE(contains(text, "LEFT  EXPIRES FROM              # VALID")) << text;
  EXPECT_TRUE(contains(text, "500  -                         ####")) << text;
  EXPECT_TRUE(contains(text, "1  2026-11-30T09:05:02.345Z  #...")) << text;
  EXPECT_TRUE(contains(segments_json(result), "\"expires_ms\":1796029502345}"));
}

TEST(SegmentsJson, HasAllNumbers) {
  const auto json = parse_json(segments_json(files()));
  ASSERT_TRUE(json.is_ok()) << json.status().message();
  const std::string text = segments_json(files());
  std::uint64_t valid_bytes = 0;
  for (const JsonValue& item : json->at("items"))
    valid_bytes += item.at("valid_bytes").get<std::uint64_t>();
  EXPECT_EQ(valid_bytes, 787'632U);
  EXPECT_TRUE(contains(
      text,
      "{\"first\":1001,\"last\":2000,\"generation\":0,\"priority\":0,\"state\":\"compacting\""))
      << text;
}

TEST(GarbageText, IsIdleWithoutWaitingQueuesDespiteRecentCopying) {
  std::vector<v1::GarbageDescription> nodes(1);
  nodes[0].set_node("n1");
  nodes[0].set_bytes_per_second(64 << 20);
  EXPECT_TRUE(contains(garbage_text(nodes), "n1    idle")) << garbage_text(nodes);
  nodes[0].set_waiting_queues(1);
  EXPECT_TRUE(contains(garbage_text(nodes), "n1    collecting")) << garbage_text(nodes);
}

TEST(GarbageText, ShowsWhetherQueueIsPausedOrBeingCollected) {
  std::vector<v1::GarbageDescription> nodes(1);
  nodes[0].set_node("n1");
  QueueGarbage queue{"q", true, false};
  EXPECT_TRUE(contains(garbage_text(nodes, &queue),
                       "\nQueue q: garbage collection is paused; run `segue gc resume q`\n"));
  queue = {"q", false, true};
  EXPECT_TRUE(contains(garbage_text(nodes, &queue), "\nQueue q: a manual collection is running"));
  EXPECT_TRUE(contains(garbage_json(nodes, &queue),
                       "\"queue\":\"q\",\"queue_paused\":false,\"queue_running\":true}"));
  nodes[0].set_paused(true);
  EXPECT_TRUE(contains(garbage_text(nodes, &queue), "paused on its node; run `segue gc resume`"));
}

TEST(GarbageText, ShowsEachNodeAndItsError) {
  std::vector<v1::GarbageDescription> nodes(3);
  nodes[0].set_node("n1");
  nodes[0].set_debt_bytes(5 << 20);
  nodes[0].set_bytes_per_second(64 << 20);
  nodes[0].set_running(true);
  nodes[0].set_longest_pause_us(14);
  nodes[1].set_node("n2");
  nodes[1].set_paused(true);
  nodes[1].set_paused_queues(3);
  nodes[1].set_last_pause_us(1250);
  nodes[2].set_node("n3");
  nodes[2].mutable_error()->set_text("node n3 is down");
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
  std::vector<v1::GarbageDescription> nodes(2);
  nodes[0].set_node("n1");
  nodes[0].set_scrub_bytes_per_second(4 << 20);
  nodes[0].set_scrubbed_bytes(5 << 20);
  nodes[1].set_node("n2");
  std::string text = garbage_text(nodes);
  EXPECT_TRUE(
      contains(text,
               "\n"
               "n1 scrubbed 5.0 MiB at up to 4.0 MiB/s; no full pass completed yet; 0 damaged "
               "messages found\n"))
      << text;
  EXPECT_TRUE(contains(text, "\nn2 has scrubbing disabled")) << text;
  EXPECT_TRUE(contains(garbage_json(nodes), "\"scrub_passes\":0,\"scrub_found\":0"));
  nodes[0].set_scrub_passes(2);
  nodes[0].set_last_scrub_ago_ms(300'000);
  nodes[0].set_scrub_found(1);
  text = garbage_text(nodes);
  EXPECT_TRUE(contains(text, "the last full pass finished 5m ago; 1 damaged message found\n"))
      << text;
  EXPECT_TRUE(contains(garbage_json(nodes), "\"last_scrub_ago_ms\":300000,\"scrub_found\":1"));
}

}  // namespace
}  // namespace segue::cli
