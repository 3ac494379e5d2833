// Tests a real segue-node over a NodeLink, with the test acting as the router.

#include <gtest/gtest.h>

#include <functional>
#include <memory>
#include <regex>
#include <set>

#include "common/zmq/cluster_protocol.h"
#include "common/zmq/node_link.h"
#include "tests/fakes/capture_logger.h"
#include "tests/fakes/process.h"
#include "tests/fakes/test_cluster.h"

namespace segue {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

/// The router's end of a link to a node. Records the frames that it receives during wait().
class RouterEnd final : public NodeLink::Events {
 public:
  RouterEnd(const std::string& node, const std::string& endpoint)
      : transport_(context_, poller_, endpoint, {}),
        link_(options(node, endpoint), transport_, *this, random_, log_) {}

  NodeLink& link() { return link_; }
  std::vector<std::uint64_t> incarnations;
  std::vector<v1::ShardConfirm> confirms;
  std::vector<v1::CatalogReply> catalog_replies;
  std::vector<v1::QueueReply> queue_replies;
  std::vector<v1::CatalogEntry> entries;
  int feeds = 0;
  std::uint64_t catalog_id = 0;  // the random catalog id that the node last reported

  bool wait(const std::function<bool()>& condition, Duration timeout = seconds(20)) {
    const TimePoint deadline = clock_.now() + timeout;
    while (!condition()) {
      if (clock_.now() >= deadline) return false;
      if (!link_.poll(clock_.now())) poller_.wait(milliseconds(20));
    }
    return true;
  }
  bool wait_up() {
    return wait([this] { return link_.is_up(); });
  }
  bool send(v1::PeerFrame& frame, const std::string& body = "") {
    std::vector<SharedBytes> bodies;
    if (!body.empty()) bodies.push_back(SharedBytes::from(body));
    return link_.send(frame, bodies, clock_.now());
  }

  v1::CatalogOutcome run(const v1::CatalogOperation& operation) {
    v1::PeerFrame frame;
    v1::CatalogRequest* request = frame.mutable_catalog_requests()->add_requests();
    request->set_request_id(++last_request_);
    *request->mutable_operation() = operation;
    const std::size_t before = catalog_replies.size();
    EXPECT_TRUE(send(frame));
    EXPECT_TRUE(wait([&] { return catalog_replies.size() > before; }));
    return catalog_replies.empty() ? v1::CatalogOutcome() : catalog_replies.back().outcome();
  }
  /// Declares a queue and returns its definition. Stores the catalog index in `*index` if given.
  v1::QueueDefinition declare(const std::string& name, std::uint64_t* index = nullptr) {
    v1::CatalogOperation operation;
    operation.mutable_declare_queue()->mutable_queue()->set_vhost("/");
    operation.mutable_declare_queue()->mutable_queue()->set_name(name);
    operation.mutable_declare_queue()->mutable_queue()->set_durable(true);
    const v1::CatalogOutcome outcome = run(operation);
    EXPECT_FALSE(outcome.has_error()) << outcome.error().text();
    if (index != nullptr) *index = outcome.index();
    return outcome.queue();
  }
  v1::ShardConfirm publish(const v1::QueueDefinition& queue, const std::string& body,
                           std::uint64_t catalog_index = 0) {
    v1::MessageBatch batch;
    batch.add_headers()->set_routing_key(queue.name());
    batch.add_sizes(static_cast<std::uint32_t>(body.size()));
    v1::PeerFrame frame;
    frame.set_catalog_index(catalog_index);
    frame.set_catalog_id(catalog_id);
    v1::ShardPublish* publish = frame.mutable_publishes()->add_publishes();
    publish->set_batch_id(++last_batch_);
    publish->set_shard(queue.shard());
    publish->set_first_seq(last_batch_);
    publish->add_targets()->set_queue_id(queue.id());
    publish->set_batch(batch.SerializeAsString());
    publish->set_body_bytes(body.size());
    const std::size_t before = confirms.size();
    EXPECT_TRUE(send(frame, body));
    EXPECT_TRUE(wait([&] { return confirms.size() > before; }));
    return confirms.empty() ? v1::ShardConfirm() : confirms.back();
  }
  v1::QueueReply status(const v1::QueueDefinition& queue) {
    v1::PeerFrame frame;
    v1::QueueRequest* request = frame.mutable_queue_requests()->add_requests();
    request->set_request_id(++last_request_);
    request->set_queue_id(queue.id());
    request->mutable_status();
    const std::size_t before = queue_replies.size();
    EXPECT_TRUE(send(frame));
    EXPECT_TRUE(wait([&] { return queue_replies.size() > before; }));
    return queue_replies.empty() ? v1::QueueReply() : queue_replies.back();
  }

  void on_up(const v1::PeerHelloOk& hello) override { incarnations.push_back(hello.incarnation()); }
  void on_down(const Status&) override {}
  void on_frame(v1::NodeFrame& frame, SharedBytes) override {
    for (const auto& confirm : frame.confirms().confirms()) confirms.push_back(confirm);
    for (const auto& reply : frame.catalog_replies().replies()) catalog_replies.push_back(reply);
    for (const auto& reply : frame.queue_replies().replies()) queue_replies.push_back(reply);
    for (const auto& entry : frame.catalog_feed().entries()) entries.push_back(entry);
    feeds += frame.has_catalog_feed() ? 1 : 0;
    if (frame.has_catalog_feed()) catalog_id = frame.catalog_feed().catalog_id();
  }

 private:
  static NodeLink::Options options(const std::string& node, const std::string& endpoint) {
    NodeLink::Options result;
    result.node_id = node;
    result.endpoint = endpoint;
    result.hello.set_protocol_version(kClusterProtocolVersion);
    result.hello.set_cluster("test");
    result.hello.set_kind(v1::PEER_KIND_ROUTER);
    result.hello.set_id("r1");
    result.hello.set_incarnation(1);
    return result;
  }

  SystemClock clock_;
  SystemRandom random_;
  NullLogger log_;
  ZmqContext context_;
  Poller poller_;
  ZmqLinkTransport transport_;
  NodeLink link_;
  std::uint64_t last_request_ = 0;
  std::uint64_t last_batch_ = 0;
};

class NodeProcess : public testing::Test {
 protected:
  NodeProcess() { write_config(4); }

  void write_config(int shards, const std::string& more = kFastReconnect) {
    config_ =
        dir_.write("cluster.yaml", "cluster: test\nshards: " + std::to_string(shards) +
                                       "\nrouters:\n  - id: r1\n    endpoint: ipc://" +
                                       dir_.path() + "/r1\nnodes:\n" + node("n1") + node("n2") +
                                       kSmallWal + "  data_dir: " + dir_.path() + "/data\n" + more);
  }
  std::string endpoint(const std::string& id) const {
    return "ipc://" + dir_.path() + "/sockets/" + id;
  }
  std::string node(const std::string& id) const {
    return "  - id: " + id + "\n    endpoint: " + endpoint(id) + "\n";
  }
  std::unique_ptr<Process> start(const std::string& id) const {
    return std::make_unique<Process>("segue-node",
                                     std::vector<std::string>{"--config", config_, "--id", id});
  }
  static bool is_ready(Process& process) { return process.wait_for_stderr("event=node_ready"); }
  static std::optional<int> run(const std::vector<std::string>& arguments) {
    return Process("segue-node", arguments).wait();
  }

  TempDir dir_;
  std::string config_;
};

TEST_F(NodeProcess, KeepsConfirmedMessagesThroughSigkill) {
  auto n1 = start("n1");
  auto n2 = start("n2");
  RouterEnd to_n1("n1", endpoint("n1"));
  RouterEnd to_n2("n2", endpoint("n2"));
  ASSERT_TRUE(to_n1.wait_up()) << n1->stderr_text();
  ASSERT_TRUE(to_n2.wait_up()) << n2->stderr_text();

  // Declare enough queues that both nodes get some. There is no need to wait for n2, which delays a
  // publish until it has learned of the queue from the leader.
  std::vector<v1::QueueDefinition> queues;
  std::uint64_t index = 0;
  for (int i = 0; i < 8; ++i) {
    queues.push_back(to_n1.declare("queue-" + std::to_string(i), &index));
  }
  v1::PeerFrame follow;
  follow.mutable_catalog_follow();
  ASSERT_TRUE(to_n2.send(follow));
  ASSERT_TRUE(to_n2.wait([&] { return to_n2.catalog_id != 0; }));
  to_n1.catalog_id = to_n2.catalog_id;
  std::vector<RouterEnd*> owners;
  for (const v1::QueueDefinition& queue : queues) {
    const v1::ShardConfirm first = to_n1.publish(queue, "body", index);
    owners.push_back(first.has_error() ? &to_n2 : &to_n1);
    if (!first.has_error()) continue;
    const v1::ShardConfirm second = to_n2.publish(queue, "body", index);
    EXPECT_FALSE(second.has_error())
        << first.error().text() << "; " << second.error().text() << n1->stderr_text();
  }

  for (auto* process : {&n1, &n2}) (*process)->kill_now();
  n1 = start("n1");
  n2 = start("n2");
  for (RouterEnd* end : {&to_n1, &to_n2}) {
    ASSERT_TRUE(end->wait([&] { return end->incarnations.size() == 2; }));
  }
  EXPECT_NE(to_n1.incarnations[0], to_n1.incarnations[1]);
  for (std::size_t i = 0; i < queues.size(); ++i) {
    EXPECT_EQ(owners[i]->status(queues[i]).queue().ready(), 1u) << queues[i].name();
  }
  EXPECT_EQ(to_n1.declare("queue-3").id(), queues[3].id());
}

TEST_F(NodeProcess, FeedsTheCatalogFromEveryNode) {
  auto n1 = start("n1");
  auto n2 = start("n2");
  RouterEnd to_n1("n1", endpoint("n1"));
  RouterEnd to_n2("n2", endpoint("n2"));
  ASSERT_TRUE(to_n1.wait_up() && to_n2.wait_up());
  v1::PeerFrame follow;
  follow.mutable_catalog_follow();
  ASSERT_TRUE(to_n2.send(follow));
  to_n1.declare("q");
  const auto has_queue = [](const RouterEnd& end) {
    for (const v1::CatalogEntry& entry : end.entries) {
      for (const v1::CatalogChange& change : entry.changes()) {
        if (change.queue_created().name() == "q") return true;
      }
    }
    return false;
  };
  EXPECT_TRUE(to_n2.wait([&] { return has_queue(to_n2); }));
  // n2 is a catalog follower, so it refuses the declare and names the leader.
  v1::CatalogOperation operation;
  operation.mutable_declare_queue()->mutable_queue()->set_name("p");
  const v1::CatalogOutcome refused = to_n2.run(operation);
  EXPECT_EQ(refused.error().code(), static_cast<std::uint32_t>(Code::kCatalogUnavailable));
  EXPECT_NE(refused.error().text().find("n1"), std::string::npos);
}

TEST_F(NodeProcess, StopsCleanlyAndKeepsItsData) {
  auto n1 = start("n1");
  RouterEnd router("n1", endpoint("n1"));
  ASSERT_TRUE(router.wait_up());
  const v1::QueueDefinition queue = router.declare("q");
  const bool on_n1 = !router.publish(queue, "body").has_error();
  EXPECT_EQ(n1->terminate(), 0) << n1->stderr_text();
  EXPECT_NE(n1->stderr_text().find("event=node_stopped"), std::string::npos);
  n1 = start("n1");
  ASSERT_TRUE(router.wait([&] { return router.incarnations.size() == 2; }));
  EXPECT_EQ(router.declare("q").id(), queue.id());
  if (on_n1) {
    EXPECT_EQ(router.status(queue).queue().ready(), 1u);
  }
}

TEST_F(NodeProcess, LogsWalReplayStatistics) {
  auto n1 = start("n1");
  RouterEnd router("n1", endpoint("n1"));
  ASSERT_TRUE(router.wait_up());
  const v1::QueueDefinition queue = router.declare("q");
  ASSERT_FALSE(router.publish(queue, "body").has_error());
  n1->kill_now();
  n1 = start("n1");
  ASSERT_TRUE(is_ready(*n1)) << n1->stderr_text();
  // Startup reads the WAL twice, to verify it and to replay it. The log event reports both times.
  const std::regex event(
      "event=log_replayed log_bytes=[1-9][0-9]+ log_milliseconds=[0-9]+ verify_milliseconds=[0-9]+ "
      "replay_milliseconds=[0-9]+ replayed_records=[1-9][0-9]* replayed_bytes=[1-9][0-9]* "
      "other_milliseconds=[0-9]+");
  EXPECT_TRUE(std::regex_search(n1->stderr_text(), event)) << n1->stderr_text();
}

TEST_F(NodeProcess, PersistsManyPipelinedDeclares) {
  constexpr int kQueues = 10'000;
  constexpr int kPerFrame = 100;
  // Avoid heartbeat timeouts on a loaded machine.
  write_config(4, "timeouts:\n  link_heartbeat: 30s\n");
  auto n1 = start("n1");
  RouterEnd router("n1", endpoint("n1"));
  ASSERT_TRUE(router.wait_up());
  const auto began = std::chrono::steady_clock::now();
  for (int i = 0; i < kQueues; i += kPerFrame) {
    v1::PeerFrame frame;
    for (int j = 0; j < kPerFrame; ++j) {
      v1::CatalogRequest* request = frame.mutable_catalog_requests()->add_requests();
      request->set_request_id(static_cast<std::uint64_t>(i + j + 1));
      v1::QueueDefinition* queue =
          request->mutable_operation()->mutable_declare_queue()->mutable_queue();
      queue->set_name("queue-" + std::to_string(i + j));
      queue->set_durable(true);
    }
    ASSERT_TRUE(router.send(frame));
  }
  ASSERT_TRUE(router.wait([&] { return router.catalog_replies.size() == kQueues; }, seconds(120)))
      << router.catalog_replies.size() << " answers\n"
      << n1->stderr_text();
  const std::chrono::duration<double> took = std::chrono::steady_clock::now() - began;
  RecordProperty("declares_per_second", static_cast<int>(kQueues / took.count()));
  for (const v1::CatalogReply& reply : router.catalog_replies) {
    ASSERT_FALSE(reply.outcome().has_error()) << reply.outcome().error().text();
  }
  n1->kill_now();
  n1 = start("n1");
  auto n2 = start("n2");  // a new catalog is served only after a second node has connected
  ASSERT_TRUE(router.wait([&] { return router.incarnations.size() == 2; }));
  v1::PeerFrame follow;
  follow.mutable_catalog_follow();
  ASSERT_TRUE(router.send(follow));
  std::set<std::string> names;
  std::size_t seen = 0;
  int answered = 0;
  EXPECT_TRUE(router.wait([&] {
    // The node sends the next part of the catalog only after an answer.
    for (; answered < router.feeds; ++answered) {
      v1::PeerFrame answer;
      answer.mutable_catalog_applied();
      EXPECT_TRUE(router.send(answer));
    }
    for (; seen < router.entries.size(); ++seen) {
      for (const v1::CatalogChange& change : router.entries[seen].changes()) {
        if (change.has_queue_created()) names.insert(change.queue_created().name());
      }
    }
    return names.size() == kQueues;
  }));
}

TEST_F(NodeProcess, ASecondProcessOnTheSameDataIsRefused) {
  auto first = start("n1");
  ASSERT_TRUE(is_ready(*first));
  auto second = start("n1");
  EXPECT_EQ(second->wait(), 73);
  EXPECT_TRUE(first->running());
}

TEST_F(NodeProcess, WarnsThatAHigherShardSettingAddsNoShards) {
  auto node = start("n1");
  ASSERT_TRUE(is_ready(*node));
  EXPECT_EQ(node->terminate(), 0);
  write_config(5);
  node = start("n1");
  ASSERT_TRUE(is_ready(*node));
  EXPECT_NE(node->stderr_text().find("event=shards_not_added"), std::string::npos)
      << node->stderr_text();
}

TEST_F(NodeProcess, HostileFramesLeaveTheNodeAndOtherLinksAlone) {
  auto node = start("n1");
  RouterEnd router("n1", endpoint("n1"));
  ASSERT_TRUE(router.wait_up());
  ZmqContext context;
  Poller poller;
  ZmqSocket hostile(context, ZmqSocket::Kind::kDealer, {});
  ASSERT_TRUE(hostile.connect(endpoint("n1")).is_ok());
  SeededRandom random(11);
  for (int i = 0; i < 500; ++i) {
    std::string bytes(random.below(200), '\0');
    for (char& byte : bytes) byte = static_cast<char>(random.next_u64());
    hostile.send("", bytes, {SharedBytes::from("junk")});
  }
  // The frame claims more body bytes than it carries, so the node closes the link and the sender
  // reconnects.
  v1::PeerFrame frame;
  frame.mutable_publishes()->add_publishes()->set_body_bytes(1ull << 60);
  ASSERT_TRUE(router.send(frame, "short"));
  EXPECT_TRUE(router.wait([&] { return router.incarnations.size() == 2; }));
  EXPECT_EQ(router.declare("q").name(), "q");
  EXPECT_TRUE(node->running());
}

TEST_F(NodeProcess, ChecksItsArgumentsAndConfiguration) {
  EXPECT_EQ(run({"--help"}), 0);
  EXPECT_EQ(run({"--what"}), 64);
  EXPECT_EQ(run({"--config", config_}), 64);
  EXPECT_EQ(run({"--config", config_, "--id", "n1", "--log-level", "loud"}), 64);
  EXPECT_EQ(run({"--config", config_, "--id", "n9"}), 78);
  EXPECT_EQ(run({"--config", dir_.path() + "/missing.yaml", "--id", "n1"}), 78);
  EXPECT_EQ(run({"--config", config_, "--check"}), 0);
  const std::string wrong = dir_.write("wrong.yaml", "cluster: test\nshard: 3\n");
  Process process("segue-node", {"--config", wrong, "--check"});
  EXPECT_EQ(process.wait(), 78);
  EXPECT_NE(process.stderr_text().find("wrong.yaml:2:"), std::string::npos);
}

}  // namespace
}  // namespace segue
