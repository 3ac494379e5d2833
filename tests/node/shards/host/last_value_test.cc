#include <fmt/format.h>
#include <gtest/gtest.h>

#include <map>
#include <random>
#include <string>
#include <vector>

#include "tests/node/shards/host/movable_node.h"

namespace segue::node {
namespace {

using Values = std::vector<std::string>;

/// Declares queue 1 as a last-value queue that is keyed by the routing key.
void declare_last_value(MemoryDataCenterTest& node, bool durable = true,
                        const std::map<std::string, std::int64_t>& numbers = {},
                        const std::string& overflow = "drop-head") {
  node.define(1, durable);
  auto& arguments = *node.definitions.back().mutable_arguments();
  arguments["x-last-value"].set_bool_value(true);
  arguments["x-key-source"].set_string_value("routing-key");
  arguments["x-overflow"].set_string_value(overflow);
  for (const auto& [name, value] : numbers) arguments[name].set_int_value(value);
  node.center->add_queue(node.definitions.back());
  node.run_iteration();
}

/// Publishes one batch without committing it. Each of `values` is "KEY=TEXT", which is also the
/// body, or "KEY" to remove the key.
std::uint64_t offer_values(MemoryDataCenterTest& node, const Values& values,
                           const v1::Properties& properties = {}, std::uint64_t first_seq = 0) {
  v1::ShardPublish publish = MemoryDataCenterTest::publish_of(values, {1});
  v1::MessageBatch batch;
  for (const std::string& value : values) {
    batch.add_header_index(static_cast<std::uint32_t>(batch.headers_size()));
    batch.add_sizes(static_cast<std::uint32_t>(value.size()));
    v1::MessageHeader& header = *batch.add_headers();
    header.set_routing_key(value.substr(0, value.find('=')));
    *header.mutable_properties() = properties;
    if (value == header.routing_key()) header.mutable_properties()->set_expiration("0");
  }
  publish.set_batch(batch.SerializeAsString());
  publish.set_batch_id(++node.last_batch);
  publish.set_resumes(true);
  if (first_seq > 0) publish.set_producer_id("producer");
  publish.set_first_seq(first_seq);
  node.center->on_publish(kRouter, publish, MemoryDataCenterTest::joined(values));
  return node.last_batch;
}

/// Publishes one batch, and returns the number of refused messages.
int put_values(MemoryDataCenterTest& node, const Values& values,
               const v1::Properties& properties = {}, std::uint64_t first_seq = 0) {
  const std::uint64_t batch = offer_values(node, values, properties, first_seq);
  for (int i = 0; i < 3; ++i) node.run_iteration();
  const v1::ShardConfirm* const confirm = node.confirm_of(batch);
  if (confirm == nullptr || confirm->has_error()) return -1;
  return confirm->refusals().empty() ? 0 : confirm->refusals(0).messages_size();
}

v1::QueueRequest pattern_request(const std::string& pattern) {
  v1::QueueRequest request;
  request.set_queue_id(1);
  request.mutable_browse()->set_key_pattern(pattern);
  return request;
}

Values values_in(const RecordingOutput::Replied& page) {
  EXPECT_FALSE(page.reply.has_error()) << page.reply.error().text();
  v1::MessageBatch batch;
  EXPECT_TRUE(batch.ParseFromString(page.reply.delivery().batch()));
  Values values;
  std::size_t at = 0;
  for (const std::uint32_t size : batch.sizes()) {
    values.push_back(page.bodies.substr(at, size));
    at += size;
  }
  return values;
}

/// Returns the values of all pages, and counts the pages in `pages`.
Values match_values(MemoryDataCenterTest& node, const std::string& pattern = "#",
                    std::uint64_t max_bytes = 0, int* pages = nullptr) {
  v1::QueueRequest request = pattern_request(pattern);
  request.mutable_browse()->set_max_bytes(max_bytes);
  Values values;
  for (bool more = true; more;) {
    const auto page = node.request(request);
    for (std::string& value : values_in(page)) values.push_back(std::move(value));
    more = page.reply.browse().more();
    request.mutable_browse()->set_after_key(page.reply.browse().through_key());
    if (pages != nullptr) ++*pages;
  }
  return values;
}

Values many_values(int count, const std::string& suffix, int first = 0) {
  Values values;
  for (int i = first; i < first + count; ++i)
    values.push_back(fmt::format("site.{:06}{}", i, suffix));
  return values;
}

class LastValues : public MemoryDataCenterTest {
 protected:
  std::uint64_t discarded(const std::string& reason) {
    const v1::QueueDescription queue = status(1);
    for (const v1::DiscardCount& count : queue.discards()) {
      if (count.reason() == reason) return count.dropped();
    }
    return 0;
  }
};

class LastValuesOfAnyDurability : public LastValues, public ::testing::WithParamInterface<bool> {};
INSTANTIATE_TEST_SUITE_P(, LastValuesOfAnyDurability, ::testing::Bool());

TEST_P(LastValuesOfAnyDurability, AMessageReplacesTheOlderOneWithItsKey) {
  declare_last_value(*this, GetParam());
  put_values(*this, {"a=1", "b=1", "=x", "a=2", "c=1"});
  put_values(*this, {"b=2", "=y", "c", "missing"});
  EXPECT_EQ(status(1).ready(), 4u);
  EXPECT_EQ(discarded("replaced"), 5u);
  EXPECT_EQ(match_values(*this), (Values{"a=2", "b=2"}));
  EXPECT_EQ(drain(), (Values{"=x", "a=2", "b=2", "=y"}));
  run_until_idle();
  EXPECT_EQ(match_values(*this), Values{});
  EXPECT_EQ(status(1).bytes(), 0u);
}

TEST_P(LastValuesOfAnyDurability, AReplacedDeliveryDoesNotReturn) {
  declare_last_value(*this, GetParam());
  put_values(*this, {"a=1", "b=1", "c=1", "d=1", "e=1"});
  for (int i = 0; i < 5; ++i) get(7, 1);
  settle(7, 5, 5, v1::OUTCOME_REQUEUE, 0, kRouter, 1000);
  put_values(*this, {"b=2", "d", "e=2"});
  EXPECT_EQ(status(1).unacked(), 4u);
  EXPECT_EQ(status(1).delayed(), 0u);
  settle(7, 1, 4, v1::OUTCOME_REQUEUE);
  tick(std::chrono::seconds(2));
  EXPECT_EQ(status(1).ready(), 4u);
  EXPECT_EQ(drain(), (Values{"a=1", "c=1", "b=2", "e=2"}));
}

TEST_F(LastValues, AReplacedDeliveryDoesNotReturnAfterACrash) {
  declare_last_value(*this);
  put_values(*this, {"a=1"});
  get(7, 1);
  put_values(*this, {"a=2"});
  EXPECT_EQ(drain(), Values{"a=2"});
  run_until_idle();
  open();
  EXPECT_EQ(drain(), Values{});
}

TEST_F(LastValues, AReplacementNeedsNoWriteOfItsOwn) {
  options.ack_delay = std::chrono::milliseconds(10);
  open();
  declare_last_value(*this);
  put_values(*this, {"a=1"});
  const std::size_t records = disk.log().size();
  put_values(*this, {"a=2"});
  EXPECT_EQ(disk.log().size(), records + 1);
  EXPECT_EQ(status(1).ready(), 1u);
  clock.advance(options.ack_delay);
  run_until_idle();
  EXPECT_EQ(disk.log().size(), records + 2);
  EXPECT_TRUE(disk.last_record_syncs);

  v1::VhostDefinition vhost;
  vhost.set_name(definitions.back().vhost());
  vhost.set_max_bytes(1000);
  center->update_vhost(vhost);
  put_values(*this, {"a=3"});
  EXPECT_EQ(disk.log().size(), records + 4) << "the old value would count against the quota";
}

TEST_F(LastValues, AResentPublishDoesNotReplaceANewerValue) {
  declare_last_value(*this);
  put_values(*this, {"a=1"}, {}, 1);
  put_values(*this, {"a=2"}, {}, 2);
  EXPECT_EQ(put_values(*this, {"a=1"}, {}, 1), 0);
  EXPECT_EQ(match_values(*this), Values{"a=2"});
}

TEST_F(LastValues, RecoveryFinishesAReplacementBeforeAnythingElse) {
  declare_last_value(*this, true, {{"x-max-length", 3}});
  put_values(*this, {"kept=1", "a=1", "b=1"});
  reopen();
  offer_values(*this, {"a=2", "b"});
  run_iteration();  // commits the publish, but not the removals
  open();
  disk.finish_on_poll = false;
  subscribe(1, 1);
  v1::QueueRequest browse = pattern_request("#");
  browse.set_request_id(1000);
  center->on_queue_request(kRouter, browse);
  for (int i = 0; i < 10; ++i) tick();
  EXPECT_TRUE(output->replies.empty());
  EXPECT_EQ(take_bodies(1), Values{});
  disk.finish_on_poll = true;
  EXPECT_EQ(values_in(reply_of(1000)), (Values{"a=2", "kept=1"}));
  run_until_idle();
  EXPECT_EQ(take_bodies(1), (Values{"kept=1", "a=2"}));
}

TEST_F(LastValues, TheRebuildSurvivesAFailedRead) {
  declare_last_value(*this);
  put_values(*this, {"a=1"});
  reopen();
  disk.load_result = Status(Code::kIoError, "bad sector");
  open();
  put_values(*this, {"a=2"});
  disk.load_result = {};
  tick(std::chrono::seconds(2));
  EXPECT_EQ(drain(), Values{"a=2"});
}

TEST_F(LastValues, ABrowseWaitsForAcceptedPublishesAndHidesReplacedMessages) {
  declare_last_value(*this);
  put_values(*this, {"a=1", "b=1"});
  offer_values(*this, {"a=2", "b"});
  v1::QueueRequest by_key = pattern_request("");
  by_key.mutable_browse()->set_key("a");
  EXPECT_EQ(values_in(request(by_key)), Values{"a=2"});
  offer_values(*this, {"a=3", "c"});
  by_key.mutable_browse()->clear_key();
  EXPECT_EQ(values_in(request(by_key)), Values{"a=3"});
}

TEST_F(LastValues, ABrowseFollowsAKeyThatIsReplacedDuringItsRead) {
  declare_last_value(*this);
  put_values(*this, {"a=1", "b=1"});
  reopen();
  disk.finish_on_poll = false;
  v1::QueueRequest browse = pattern_request("#");
  browse.set_request_id(1000);
  center->on_queue_request(kRouter, browse);
  put_values(*this, {"a=2"});
  disk.finish_on_poll = true;
  EXPECT_EQ(values_in(reply_of(1000)), (Values{"a=2", "b=1"}));
}

TEST_F(LastValues, PatternsMatchAsInATopicExchange) {
  declare_last_value(*this);
  put_values(*this, {"a=", "a-1=", "a.=", "a..c=", "a.b=", "a.b.c=", "ab.c=", ".a=", "*="});
  const std::map<std::string, Values> expected = {{"a", {"a="}},
                                                  {"a.", {"a.="}},
                                                  {"a.#", {"a=", "a.=", "a..c=", "a.b=", "a.b.c="}},
                                                  {"a.*", {"a.=", "a.b="}},
                                                  {"a.*.c", {"a..c=", "a.b.c="}},
                                                  {"#.c", {"a..c=", "a.b.c=", "ab.c="}},
                                                  {".#", {".a="}},
                                                  {"*", {"*=", "a=", "a-1="}},
                                                  {"a*", {}},
                                                  {"", {}}};
  for (const auto& [pattern, values] : expected) {
    EXPECT_EQ(match_values(*this, pattern), values) << pattern;
    EXPECT_EQ(match_values(*this, pattern, 1), values) << pattern;
  }
  EXPECT_EQ(values_in(request(pattern_request("#"))).size(), 9u);
  EXPECT_TRUE(request(pattern_request(std::string(256, 'a'))).reply.has_error());
}

TEST_F(LastValues, AScanIsBoundedAndReadsOnlyItsMatches) {
  declare_last_value(*this);
  for (int first = 0; first < 50'000; first += 5000) {
    put_values(*this, many_values(5000, ".level=1", first));
    put_values(*this, many_values(1, ".alarm=1", first));
  }
  reopen();
  const std::uint64_t loads = disk.loads();
  int pages = 0;
  EXPECT_EQ(match_values(*this, "site.*.alarm", 0, &pages).size(), 10u);
  EXPECT_EQ(pages, 2);
  EXPECT_EQ(disk.loads() - loads, 10u);
  EXPECT_FALSE(request(pattern_request("site.049999.#")).reply.browse().more());
  std::string hostile = "#";
  while (hostile.size() < 250) hostile += ".e.#";
  EXPECT_LT(request(pattern_request(hostile)).reply.browse().through_key(), "site.005");
}

TEST_F(LastValues, ExpiryAndPurgeRemoveKeys) {
  declare_last_value(*this);
  v1::Properties brief;
  brief.set_expiration("1000");
  put_values(*this, {"kept=1", "a=1"});
  put_values(*this, {"a=2"}, brief);
  reopen();
  EXPECT_EQ(match_values(*this), (Values{"a=2", "kept=1"}));
  clock.advance(std::chrono::seconds(1));
  center->begin_iteration(clock.now(), clock.wall_ms());
  EXPECT_EQ(match_values(*this), Values{"kept=1"});
  open();
  purge(1);
  put_values(*this, {"a=3"});
  EXPECT_EQ(match_values(*this), Values{"a=3"});
  EXPECT_EQ(drain(), Values{"a=3"});
}

TEST_F(LastValues, ADelayedMessageReplacesWhenItIsDue) {
  declare_last_value(*this);
  v1::Properties delayed;
  delayed.set_delay_ms(1000);
  put_values(*this, {"a=late"}, delayed);
  put_values(*this, {"a=now"});
  EXPECT_EQ(match_values(*this), Values{"a=now"});
  tick(std::chrono::seconds(1));
  run_until_idle();
  EXPECT_EQ(drain(), Values{"a=late"});
}

TEST_F(LastValues, AFullQueueAcceptsReplacementsAndRemovals) {
  declare_last_value(*this, true, {{"x-max-length", 2}, {"x-max-length-bytes", 7}},
                     "reject-publish");
  EXPECT_EQ(put_values(*this, {"a=1", "b=1", "c=1"}), 1);
  EXPECT_EQ(put_values(*this, {"a=22"}), 0);
  EXPECT_EQ(put_values(*this, {"b=22"}), 1);
  EXPECT_EQ(put_values(*this, {"a"}), 0);
  EXPECT_EQ(put_values(*this, {"c=1"}), 0);
  EXPECT_EQ(drain(), (Values{"b=1", "c=1"}));
}

TEST_F(LastValues, ATenantAtItsKeyLimitCanOnlyReplaceAndRemove) {
  options.memory_limit = 16 << 20;  // 2 MiB for keys, of which one virtual host gets half
  open();
  declare_last_value(*this);
  int refused = 0;
  for (int first = 0; first < 6000; first += 500)
    refused += put_values(*this, many_values(500, "=1", first));
  EXPECT_NEAR(6000 - refused, (1 << 20) / 187, 2);
  EXPECT_NE(confirm_of(last_batch)->refusals(0).error().text().find("no room for a new key"),
            std::string::npos);
  EXPECT_EQ(put_values(*this, {"site.000000=2", "missing", "=keyless"}), 0);
  EXPECT_EQ(put_values(*this, {"new=1"}), 1);
  EXPECT_EQ(put_values(*this, many_values(2, "")), 0);
  EXPECT_EQ(put_values(*this, {"new=1"}), 0);
  purge(1);
  run_until_idle();
  EXPECT_EQ(put_values(*this, many_values(5000, "=3")), 0);
}

TEST_F(LastValues, OtherQueuesCannotBeBrowsedByKey) {
  declare(1);
  EXPECT_NE(request(pattern_request("#")).reply.error().text().find("x-last-value"),
            std::string::npos);
}

TEST(LastValueMoves, AReplacedDeliveryStaysReplaced) {
  MovableNode source;
  MovableNode target;
  declare_last_value(source);
  put_values(source, {"a=1", "b=1", "c=1"});
  source.get(7, 1);
  source.get(7, 1);
  target.follow(source);
  put_values(source, {"a=2"});
  offer_values(source, {"b=2", "c"});  // commits after the source has dropped its index
  target.take_over(source);
  target.run();
  EXPECT_EQ(target.status(1).ready(), 2u);
  EXPECT_EQ(target.status(1).unacked(), 0u);
  EXPECT_EQ(target.drain(), (Values{"a=2", "b=2"}));
}

TEST(LastValueCrashes, TheQueueAlwaysHasTheNewestConfirmedValues) {
  for (unsigned seed = 1; seed <= 20; ++seed) {
    SCOPED_TRACE(fmt::format("seed {}", seed));
    std::mt19937 random(seed);
    MovableNode node;
    // The clock stands still, so a removal is then logged only together with a later write.
    if (seed % 2 == 1) node.options.ack_delay = std::chrono::milliseconds(10);
    node.open();
    declare_last_value(node);
    std::map<std::string, std::string> model;
    for (int step = 0; step < 60; ++step) {
      Values batch;
      for (std::uint64_t left = 1 + random() % 4; left > 0; --left) {
        const std::string key(1, static_cast<char>('a' + random() % 5));
        batch.push_back(random() % 4 == 0 ? key : fmt::format("{}={}.{}", key, step, left));
        model[key] = batch.back();
        if (batch.back() == key) model.erase(key);
      }
      const std::uint64_t id = offer_values(node, batch);
      node.run_iteration();
      ASSERT_NE(node.confirm_of(id), nullptr);
      switch (random() % 6) {
        case 0:
          node.run(static_cast<int>(random() % 3));
          node.open();
          break;
        case 1:
          node.checkpoint();
          break;
        case 2:
          node.get(7, 1);
          break;
        case 3:
          node.center->on_peer_lost(kRouter);
          break;
        default:
          Values expected;
          for (const auto& [key, value] : model) expected.push_back(value);
          ASSERT_EQ(match_values(node), expected);
      }
    }
    node.center->on_peer_lost(kRouter);
    node.run(50);
    EXPECT_EQ(node.status(1).ready(), model.size());
    EXPECT_EQ(node.drain().size(), model.size());
  }
}

}  // namespace
}  // namespace segue::node
