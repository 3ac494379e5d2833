#include <gtest/gtest.h>
#include <rapidcheck.h>

#include <deque>
#include <map>
#include <set>

#include "tests/router/router_fixture.h"

namespace segue::router {
namespace {

using std::chrono::seconds;

// Models a node's publish handling. Processes batches in arrival order, deduplicates per queue,
// refuses publishes while blocked, and holds its replies until the test takes them.
class NodeModel {
 public:
  explicit NodeModel(FakeNode& channel) : channel_(channel) {}

  void collect() {
    for (auto& sent : channel_.publishes()) incoming_.push_back(std::move(sent));
  }
  bool blocked = false;
  bool up = true;

  /// Processes the next batch and queues its reply for take_reply().
  void handle() {
    if (incoming_.empty()) return;
    const FakeNode::Publish next = std::move(incoming_.front());
    incoming_.pop_front();
    v1::ShardConfirm confirm;
    confirm.set_batch_id(next.publish.batch_id());
    // After one refusal, a real node refuses the shard's later publishes too, to preserve their
    // order. The router sets `resumes` on its first resend to end the refusals.
    if (next.publish.resumes()) refusing_.erase(next.publish.shard());
    if (blocked || refusing_.contains(next.publish.shard())) {
      refusing_.insert(next.publish.shard());
      confirm.mutable_error()->set_code(static_cast<std::uint32_t>(Code::kShardBlocked));
      confirm.mutable_error()->set_text("memory");
    } else {
      enqueue(next);
      confirm.set_durability(v1::DURABILITY_SYNC);
    }
    replies_.push_back(std::move(confirm));
  }
  bool take_reply(v1::ShardConfirm& reply) {
    if (replies_.empty()) return false;
    reply = std::move(replies_.front());
    replies_.pop_front();
    return true;
  }
  /// Simulates a link reset, which loses unprocessed batches and unsent replies.
  void reset() {
    channel_.frames.clear();
    incoming_.clear();
    replies_.clear();
    refusing_.clear();
  }

  // The sequence numbers of the messages that each queue received, in order. Keyed by queue id.
  std::map<std::uint64_t, std::vector<std::uint64_t>> queues;

 private:
  void enqueue(const FakeNode::Publish& sent) {
    v1::MessageBatch batch;
    RC_ASSERT(batch.ParseFromString(sent.publish.batch()));
    std::size_t offset = 0;
    for (int i = 0; i < batch.sizes_size(); ++i) {
      const std::uint64_t seq = sent.publish.seqs().empty()
                                    ? sent.publish.first_seq() + static_cast<std::uint64_t>(i)
                                    : sent.publish.seqs(i);
      // Each body contains its sequence number, which exposes mixed-up bodies.
      RC_ASSERT(sent.bodies.substr(offset, batch.sizes(i)) == "seq" + std::to_string(seq));
      offset += batch.sizes(i);
      for (const auto& target : sent.publish.targets()) {
        const auto& messages = target.messages();
        const bool targeted =
            messages.empty() || std::find(messages.begin(), messages.end(),
                                          static_cast<std::uint32_t>(i)) != messages.end();
        if (targeted && known_[target.queue_id()].insert(seq).second) {
          queues[target.queue_id()].push_back(seq);
        }
      }
    }
  }

  FakeNode& channel_;
  std::deque<FakeNode::Publish> incoming_;
  std::deque<v1::ShardConfirm> replies_;
  std::set<std::uint32_t> refusing_;
  std::map<std::uint64_t, std::set<std::uint64_t>> known_;
};

class PublishModel : public RouterFixture {
 public:
  void TestBody() override {}

  void run(const std::vector<std::pair<std::uint8_t, std::uint8_t>>& steps) {
    begin();
    for (std::uint32_t shard = 0; shard < kShards; ++shard) {
      create_queue("q" + std::to_string(shard), shard);
      create_queue("p" + std::to_string(shard), shard);
    }
    create_exchange("all", "fanout");
    create_exchange("some", "topic");
    for (const char* queue : {"q0", "p0", "q2", "q3"}) create_binding("all", queue, "");
    create_binding("some", "q1", "a.*");
    create_binding("some", "q3", "*.b");
    create_binding("some", "p3", "a.b");
    client.emplace(*router, clients, "c1");
    client->open("producer");
    for (const auto& [op, argument] : steps) step(op, argument);
    recover_and_drain();
    check();
  }

 private:
  NodeModel& node(std::uint8_t argument) { return argument % 2 == 0 ? model1 : model2; }
  static const char* name(std::uint8_t argument) { return argument % 2 == 0 ? "n1" : "n2"; }

  void step(std::uint8_t op, std::uint8_t argument) {
    switch (op % 10) {
      case 0:
      case 1:
      case 2:
        publish(argument);
        break;
      case 3:
      case 4:
        for (int i = 0; i <= argument % 4; ++i) node(argument / 4).handle();
        break;
      case 5:
      case 6:
        reply(argument);
        break;
      case 7:
        toggle_link(argument);
        break;
      case 8:
        toggle_blocked(argument);
        break;
      default:
        elapse(std::chrono::milliseconds(20 * argument));
        break;
    }
    model1.collect();
    model2.collect();
    read();
  }

  void publish(std::uint8_t argument) {
    static const std::vector<std::pair<std::string, std::string>> kRoutes = {
        {"", "q0"},      {"", "q1"},      {"", "q2"},      {"", "p0"},
        {"all", "x"},    {"some", "a.b"}, {"some", "c.b"}, {"some", ""},
        {"missing", ""}, {"", "p3"},      {"all", "x"},    {"amq.topic", ""}};
    std::vector<TestClient::Message> messages;
    const std::uint64_t first = next_seq;
    const int count = 1 + argument % 5;
    for (int i = 0; i < count; ++i) {
      const auto& [exchange, key] = kRoutes[(argument / 3 + (argument % 2) * i) % kRoutes.size()];
      messages.push_back({exchange, key, "seq" + std::to_string(next_seq), false});
      expected[next_seq] = targets(exchange, key);
      ++next_seq;
    }
    client->publish(first, messages);
  }
  std::set<std::string> targets(const std::string& exchange, const std::string& key) const {
    if (exchange.empty()) return {key};
    if (exchange == "all") return {"q0", "p0", "q2", "q3"};
    if (exchange == "some" && key == "a.b") return {"q1", "q3", "p3"};
    if (exchange == "some" && key == "c.b") return {"q3"};
    return {};
  }

  void reply(std::uint8_t argument) {
    NodeModel& model = node(argument);
    v1::NodeFrame frame;
    for (int i = 0; i <= argument / 2 % 4; ++i) {
      v1::ShardConfirm one;
      if (!model.take_reply(one)) break;
      *frame.mutable_confirms()->add_confirms() = one;
    }
    if (frame.has_confirms()) from_node(name(argument), frame);
  }
  void toggle_link(std::uint8_t argument) {
    NodeModel& model = node(argument);
    model.collect();
    if (model.up) {
      for (int i = 0; i < argument / 2 % 4; ++i) model.handle();
      model.reset();
      down(name(argument));
      model.reset();
    } else {
      up(name(argument), model.blocked ? "memory" : "");
    }
    model.up = !model.up;
  }
  void toggle_blocked(std::uint8_t argument) {
    NodeModel& model = node(argument);
    model.blocked = !model.blocked;
    // Half the time, do not notify the router, so that only refused publishes reveal a blocked
    // node.
    if (model.up && argument / 2 % 2 == 0)
      node_state(name(argument), model.blocked ? "memory" : "");
  }
  void elapse(Duration time) {
    v1::ClientFrame heartbeat;
    heartbeat.mutable_heartbeat();
    client->send(heartbeat);
    advance(time);
  }

  void read() {
    for (v1::RouterFrame frame = client->next(); frame.has_link(); frame = client->next()) {
      RC_ASSERT(!frame.has_close());
      if (!frame.has_confirm()) continue;
      for (const v1::Range& range : frame.confirm().confirmed()) {
        for (std::uint64_t seq = range.first(); seq <= range.last(); ++seq) {
          RC_ASSERT(completed.insert(seq).second);
          confirmed.insert(seq);
        }
      }
      for (const v1::Rejected& rejected : frame.confirm().rejected()) {
        for (std::uint64_t seq = rejected.seqs().first(); seq <= rejected.seqs().last(); ++seq) {
          RC_ASSERT(completed.insert(seq).second);
        }
      }
    }
  }
  // Reconnects and unblocks both nodes, then runs until every publish has a result.
  void recover_and_drain() {
    for (const std::uint8_t which : {0, 1}) {
      NodeModel& model = node(which);
      model.blocked = false;
      if (!model.up) toggle_link(which);
      node_state(name(which), "");
    }
    for (int round = 0; round < 100 && completed.size() < expected.size(); ++round) {
      for (const std::uint8_t which : {0, 1}) {
        for (int i = 0; i < 50; ++i) {
          node(which).collect();
          node(which).handle();
          reply(which);
        }
      }
      elapse(std::chrono::milliseconds(100));
      read();
    }
  }

  void check() {
    RC_ASSERT(completed.size() == expected.size());
    std::map<std::string, std::vector<std::uint64_t>> contents;
    for (NodeModel* model : {&model1, &model2}) {
      for (const auto& [id, seqs] : model->queues) {
        for (const auto& [queue_name, definition] : queues) {
          if (definition.id() == id) contents[queue_name] = seqs;
        }
      }
    }
    for (const auto& [queue, seqs] : contents) {
      RC_ASSERT(std::is_sorted(seqs.begin(), seqs.end()));
      for (const std::uint64_t seq : seqs) RC_ASSERT(expected[seq].contains(queue));
    }
    for (const std::uint64_t seq : confirmed) {
      for (const std::string& queue : expected[seq]) {
        const auto& seqs = contents[queue];
        RC_ASSERT(std::binary_search(seqs.begin(), seqs.end(), seq));
      }
    }
    RC_ASSERT(router->retained_count() == 0u);
  }

  NodeModel model1{n1};
  NodeModel model2{n2};
  std::optional<TestClient> client;
  std::uint64_t next_seq = 1;
  std::map<std::uint64_t, std::set<std::string>> expected;
  std::set<std::uint64_t> completed;
  std::set<std::uint64_t> confirmed;
};

// Under any sequence of link resets and refusals: each message gets exactly one result, a confirmed
// message is in each target queue exactly once, and queues keep publish order.
TEST(PublishModelTest, RepliesOnceAndKeepsOrderAcrossResetsAndRefusals) {
  const auto held = rc::check([] {
    const auto steps = *rc::gen::resize(
        200, rc::gen::container<std::vector<std::pair<std::uint8_t, std::uint8_t>>>(rc::gen::pair(
                 rc::gen::arbitrary<std::uint8_t>(), rc::gen::arbitrary<std::uint8_t>())));
    PublishModel().run(steps);
  });
  EXPECT_TRUE(held);
}

}  // namespace
}  // namespace segue::router
