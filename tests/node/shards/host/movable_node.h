#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "tests/node/shards/host/memory_data_center_fixture.h"

namespace segue::node {

/// A node with one shard, which tests move to other such nodes by hand.
class MovableNode final : public MemoryDataCenterTest, public PolicySource {
 public:
  static constexpr ShardId kId{kShard};

  ShardHost& host() { return center->shards(); }
  ShardStatus shard_status() { return *host().status(kId); }
  void run(int iterations = 12) {
    for (int i = 0; i < iterations; ++i) run_iteration();
  }
  void declare_with(std::uint64_t id, bool durable,
                    const std::map<std::string, std::int64_t>& numbers,
                    const std::map<std::string, std::string>& texts = {}) {
    define(id, durable);
    auto& arguments = *definitions.back().mutable_arguments();
    for (const auto& [name, value] : numbers) arguments[name].set_int_value(value);
    for (const auto& [name, value] : texts) arguments[name].set_string_value(value);
    center->add_queue(definitions.back());
  }
  /// Publishes the body "m<seq>" as an idempotent producer. Returns the batch id.
  std::uint64_t send(std::uint64_t seq, const std::vector<std::uint64_t>& queues,
                     const v1::Properties& properties = {}) {
    v1::ShardPublish message = publish_of(numbered(1, seq), queues);
    v1::MessageBatch batch;
    EXPECT_TRUE(batch.ParseFromString(message.batch()));
    *batch.mutable_headers(0)->mutable_properties() = properties;
    message.set_batch(batch.SerializeAsString());
    message.set_batch_id(++last_batch);
    message.set_producer_id("producer");
    message.set_first_seq(seq);
    message.set_resumes(true);
    center->on_publish(kRouter, message, joined(numbered(1, seq)));
    return last_batch;
  }
  void checkpoint() {
    disk.wanted_checkpoints = {kId};
    tick(Duration::zero());
    run();
  }

  /// Replaces this node's data with a copy of `source`, and follows its log.
  void follow(MovableNode& source) {
    source.host().begin_export(
        kId, [this](storage::ReplayedRecord entry) { entries.push_back(std::move(entry)); });
    source.run();
    source.checkpoint();
    entries.clear();
    disk = source.disk;
    definitions = source.definitions;
    options.incarnation = source.options.incarnation + 1000;
    recover();
    if (knows_catalog) center->end_of_catalog_load();
  }
  void catch_up() {
    for (; !entries.empty(); entries.pop_front()) {
      const Status appended = host().append(entries.front());
      ASSERT_TRUE(appended.is_ok()) << appended.to_string();
      run_iteration();
    }
  }
  v1::ShardHandover seal() {
    v1::ShardHandover handover = host().seal(kId, {7, 9}).value();
    run_iteration();
    return handover;
  }
  void lead(std::uint64_t epoch, const v1::ShardHandover* handover) {
    center->follow_policies(*this);
    ASSERT_TRUE(host().lead(kId, epoch, handover).is_ok());
    run();
  }
  void take_over(MovableNode& source) {
    const v1::ShardHandover handover = source.seal();
    catch_up();
    lead(shard_status().epoch + 1, &handover);
  }

  /// The leader's committed entries that this node has yet to append.
  std::deque<storage::ReplayedRecord> entries;

 private:
  void TestBody() override {}
  void add_shard(ShardId) override {
    for (const v1::QueueDefinition& definition : definitions) center->add_queue(definition);
  }
  void remove_shard(ShardId) override {}
  bool has_stale_queues() const override { return false; }
  void catch_up(QueueId) override {}
  void describe(QueueId, v1::QueueDescription&) const override {}
};

}  // namespace segue::node
