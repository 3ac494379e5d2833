#pragma once

#include <gtest/gtest.h>

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/base/sharding.h"
#include "common/config/config.h"
#include "router/router.h"
#include "segue/v1/client.pb.h"
#include "segue/v1/peer.pb.h"
#include "tests/fakes/capture_logger.h"
#include "tests/fakes/manual_clock.h"

namespace segue::router {

/// Records the frames sent to each client socket.
class FakeClients final : public ClientOutput {
 public:
  struct Sent {
    v1::RouterFrame frame;
    std::string body;
    bool with_bodies = false;
  };

  bool send(std::string_view peer, std::string header, const std::vector<SharedBytes>& bodies,
            bool with_bodies, ZmqSocket::Bound) override {
    if (disconnected.contains(std::string(peer))) return false;
    Sent sent;
    EXPECT_TRUE(sent.frame.ParseFromString(header));
    for (const SharedBytes& chunk : bodies) sent.body += chunk.view();
    sent.with_bodies = with_bodies || !bodies.empty();
    frames[std::string(peer)].push_back(std::move(sent));
    return true;
  }

  std::uint64_t unsent_bytes(std::string_view peer) override {
    ++inspections[std::string(peer)];
    return unsent[std::string(peer)];
  }
  std::uint64_t received_bytes(const std::string& peer) override {
    ++inspections[peer];
    return 0;
  }
  void disconnect(std::string_view peer) override { disconnected.emplace(peer); }

  std::set<std::string> disconnected;
  std::map<std::string, std::uint64_t> unsent;
  std::map<std::string, int> inspections;  // calls of unsent_bytes() and received_bytes()
  std::map<std::string, std::deque<Sent>> frames;
};

/// Records the frames sent to a node.
class FakeNode final : public NodeChannel {
 public:
  struct Sent {
    v1::PeerFrame frame;
    std::string bodies;
  };
  struct Publish {
    v1::ShardPublish publish;
    std::string bodies;
    std::uint64_t catalog_index = 0;
  };

  void send(v1::PeerFrame frame, const std::vector<SharedBytes>& bodies) override {
    if (fail_send) return fail_send();
    if (frame.has_queue_requests()) {
      // The history sends requests on a timer, which would appear among those of every test.
      auto& queued = *frame.mutable_queue_requests()->mutable_requests();
      for (const v1::QueueRequest& request : queued) {
        if (request.has_sample_queues())
          samples.add_replies()->set_request_id(request.request_id());
      }
      const auto is_for_history = [](const v1::QueueRequest& request) {
        return request.has_record_history() || request.has_sample_queues();
      };
      queued.erase(std::remove_if(queued.begin(), queued.end(), is_for_history), queued.end());
      if (queued.empty()) return;
    }
    Sent sent{std::move(frame), {}};
    for (const SharedBytes& chunk : bodies) sent.bodies += chunk.view();
    frames.push_back(std::move(sent));
  }

  void reset(const Status&) override { on_reset(); }

  /// Removes and returns the recorded publishes. The functions below do the same for other frame
  /// types.
  std::vector<Publish> publishes() {
    std::vector<Publish> result;
    for (Sent& sent : take(v1::PeerFrame::kPublishes)) {
      std::size_t offset = 0;
      for (const v1::ShardPublish& publish : sent.frame.publishes().publishes()) {
        result.push_back({publish, sent.bodies.substr(offset, publish.body_bytes()),
                          sent.frame.catalog_index()});
        offset += publish.body_bytes();
      }
      EXPECT_EQ(offset, sent.bodies.size());
    }
    return result;
  }
  std::vector<v1::ConsumerCommand> commands() {
    std::vector<v1::ConsumerCommand> result;
    for (Sent& sent : take(v1::PeerFrame::kConsumers)) {
      for (const auto& one : sent.frame.consumers().commands()) result.push_back(one);
    }
    return result;
  }
  std::vector<v1::PeerSettle> settles() {
    std::vector<v1::PeerSettle> result;
    for (Sent& sent : take(v1::PeerFrame::kSettles)) {
      for (const auto& one : sent.frame.settles().settles()) result.push_back(one);
    }
    return result;
  }
  std::vector<v1::QueueRequest> requests() {
    std::vector<v1::QueueRequest> result;
    for (Sent& sent : take(v1::PeerFrame::kQueueRequests)) {
      for (const auto& one : sent.frame.queue_requests().requests()) result.push_back(one);
    }
    return result;
  }
  std::vector<v1::CatalogRequest> catalog_requests() {
    std::vector<v1::CatalogRequest> result;
    for (Sent& sent : take(v1::PeerFrame::kCatalogRequests)) {
      for (const auto& one : sent.frame.catalog_requests().requests()) result.push_back(one);
    }
    return result;
  }
  std::vector<std::uint64_t> follows() {
    std::vector<std::uint64_t> result;
    for (Sent& sent : take(v1::PeerFrame::kCatalogFollow)) {
      result.push_back(sent.frame.catalog_follow().after_index());
    }
    return result;
  }

  /// Removes and returns the catalog indexes that the router has acknowledged.
  std::vector<std::uint64_t> applied() {
    std::vector<std::uint64_t> result;
    for (Sent& sent : take(v1::PeerFrame::kCatalogApplied)) {
      result.push_back(sent.frame.catalog_applied().index());
    }
    return result;
  }

  v1::QueueReplies samples;  // the unsent replies to the history's requests
  /// If set, send() drops the frame and calls this function instead.
  std::function<void()> fail_send;
  std::function<void()> on_reset = [] { ADD_FAILURE() << "the link was reset"; };
  std::vector<Sent> frames;

 private:
  std::vector<Sent> take(v1::PeerFrame::BodyCase kind) {
    std::vector<Sent> taken;
    std::vector<Sent> kept;
    for (Sent& sent : frames) {
      (sent.frame.body_case() == kind ? taken : kept).push_back(std::move(sent));
    }
    frames = std::move(kept);
    return taken;
  }
};

/// A router with a manual clock and two fake nodes. n1 is the catalog leader and hosts shards 0 and
/// 1; n2 hosts shards 2 and 3.
class RouterFixture : public ::testing::Test {
 protected:
  static constexpr std::uint16_t kShards = 4;

  RouterFixture() { start({}); }

  static ClusterConfig make_config() {
    ClusterConfig result;
    result.cluster = "test";
    result.shards = kShards;
    result.routers.push_back({"r1", "tcp://127.0.0.1:1", "tcp://127.0.0.1:1"});
    result.nodes.push_back({"n1", "tcp://127.0.0.1:2", "", "", 0});
    result.nodes.push_back({"n2", "tcp://127.0.0.1:3", "", "", 0});
    return result;
  }

  void start(const LimitsConfig& limits, std::uint64_t memory_limit = 512 << 20) {
    router.reset();
    config = make_config();
    config.limits = limits;
    config.routers[0].memory_limit = memory_limit;
    clients = FakeClients();
    n1 = FakeNode();
    n2 = FakeNode();
    router = std::make_unique<Router>(config, "r1", clients, clock, random, log);
    router->add_node("n1", "tcp://127.0.0.1:2", n1);
    router->add_node("n2", "tcp://127.0.0.1:3", n2);
    catalog_index = 0;
    next_queue_id = 1;
    next_binding = 1;
    queues.clear();
  }

  // ---- nodes

  void up(const std::string& node, const std::string& blocked = "", bool refuses = false) {
    v1::PeerHelloOk hello;
    hello.set_node_id(node);
    hello.set_incarnation(1);
    hello.set_link_id(node == "n1" ? 101 : 102);
    hello.set_catalog_leader(node == "n1");
    hello.set_publish_window_bytes(window_bytes);
    hello.mutable_state()->set_blocked_reason(blocked);
    hello.mutable_state()->set_refuses_publishes(refuses);
    router->on_node_up(node, hello);
    router->end_iteration();
  }
  void down(const std::string& node) {
    router->on_node_down(node, "test");
    router->end_iteration();
  }
  void from_node(const std::string& node, v1::NodeFrame frame, const std::string& bodies = "") {
    EXPECT_EQ(router->on_node_frame(node, frame, SharedBytes::from(bodies)), Status::ok());
    router->end_iteration();
  }
  void node_state(const std::string& node, const std::string& blocked,
                  std::uint64_t publish_limit_bytes_per_second = 0) {
    v1::NodeFrame frame;
    frame.mutable_state()->set_publish_limit_bytes_per_second(publish_limit_bytes_per_second);
    frame.mutable_state()->set_blocked_reason(blocked);
    frame.mutable_state()->set_leads_catalog(node == "n1");
    from_node(node, frame);
  }
  void confirm(const std::string& node, std::uint64_t batch_id,
               v1::Durability durability = v1::DURABILITY_SYNC) {
    v1::NodeFrame frame;
    v1::ShardConfirm& one = *frame.mutable_confirms()->add_confirms();
    one.set_batch_id(batch_id);
    one.set_durability(durability);
    from_node(node, frame);
  }
  /// Confirms a batch, except for the `refused` messages, which fail with QUEUE_FULL.
  void confirm_part(const std::string& node, std::uint64_t batch_id, std::uint64_t queue,
                    const std::vector<std::uint32_t>& refused) {
    v1::NodeFrame frame;
    v1::ShardConfirm& one = *frame.mutable_confirms()->add_confirms();
    one.set_batch_id(batch_id);
    one.set_durability(v1::DURABILITY_SYNC);
    v1::QueueRefusal& refusal = *one.add_refusals();
    refusal.set_queue_id(queue);
    refusal.mutable_error()->set_code(static_cast<std::uint32_t>(Code::kQueueFull));
    refusal.mutable_error()->set_text("overflow");
    refusal.mutable_messages()->Add(refused.begin(), refused.end());
    from_node(node, frame);
  }
  void refuse(const std::string& node, std::uint64_t batch_id, Code code, const std::string& text) {
    v1::NodeFrame frame;
    v1::ShardConfirm& one = *frame.mutable_confirms()->add_confirms();
    one.set_batch_id(batch_id);
    one.mutable_error()->set_code(static_cast<std::uint32_t>(code));
    one.mutable_error()->set_text(text);
    from_node(node, frame);
  }
  static const char* node_of(std::uint32_t shard) { return shard < 2 ? "n1" : "n2"; }
  FakeNode& node_at(std::uint32_t shard) { return shard < 2 ? n1 : n2; }

  // ---- the catalog

  v1::CatalogEntry& next_entry() {
    entry.Clear();
    entry.set_index(++catalog_index);
    return entry;
  }
  void feed() {
    v1::NodeFrame frame;
    *frame.mutable_catalog_feed()->add_entries() = entry;
    frame.mutable_catalog_feed()->set_freshness(entry_freshness);
    from_node(feeding_node, frame);
    // Remove the router's acknowledgement from n1's recorded frames, so that tests need not skip
    // it.
    if (feeding_node == "n1") last_applied = n1.applied();
  }
  void create_cluster() {
    v1::CatalogEntry& created = next_entry();
    auto& cluster = *created.add_changes()->mutable_cluster_created();
    cluster.set_cluster("test");
    cluster.set_shard_count(kShards);
    for (std::uint32_t shard = 0; shard < kShards; ++shard) {
      auto& assigned = *created.add_changes()->mutable_shard_assigned();
      assigned.set_shard(shard);
      assigned.set_node(node_of(shard));
    }
    feed();
  }
  /// Adds a queue on `shard` to the catalog and returns its id.
  std::uint64_t create_queue(const std::string& name, std::uint32_t shard,
                             const v1::SessionOwner* owner = nullptr) {
    v1::QueueDefinition& queue = *next_entry().add_changes()->mutable_queue_created();
    queue.set_id(next_queue_id++);
    queue.set_vhost("/");
    queue.set_name(name);
    queue.set_shard(shard);
    queue.set_durable(true);
    if (owner != nullptr) {
      queue.set_exclusive(true);
      *queue.mutable_owner() = *owner;
    }
    queues[name] = queue;
    const std::uint64_t id = queue.id();
    feed();
    return id;
  }
  void delete_queue(const std::string& name) {
    next_entry().add_changes()->set_queue_deleted(queues[name].id());
    feed();
  }
  void create_exchange(const std::string& name, const std::string& type, bool internal = false) {
    v1::ExchangeDefinition& exchange = *next_entry().add_changes()->mutable_exchange_created();
    exchange.set_vhost("/");
    exchange.set_name(name);
    exchange.set_type(type);
    exchange.set_internal(internal);
    feed();
  }
  std::uint64_t create_binding(const std::string& exchange, const std::string& queue,
                               const std::string& key) {
    v1::BindingDefinition& binding = *next_entry().add_changes()->mutable_binding_created();
    binding.set_number(next_binding++);
    binding.set_vhost("/");
    binding.set_exchange(exchange);
    binding.set_queue(queue);
    binding.set_routing_key(key);
    const std::uint64_t number = binding.number();
    feed();
    return number;
  }
  void begin() {
    up("n1");
    up("n2");
    create_cluster();
  }

  void advance(Duration by) {
    clock.advance(by);
    router->on_tick();
    router->end_iteration();
    for (FakeNode* node : {&n1, &n2}) {
      v1::NodeFrame frame;
      *frame.mutable_queue_replies() = std::exchange(node->samples, {});
      if (!frame.queue_replies().replies().empty()) from_node(node == &n1 ? "n1" : "n2", frame);
    }
  }

  ManualClock clock;
  SeededRandom random{1};
  NullLogger log;
  ClusterConfig config;
  FakeClients clients;
  FakeNode n1;
  FakeNode n2;
  std::unique_ptr<Router> router;
  std::string feeding_node = "n1";  // the node from which feed() sends catalog entries
  // The state of the leader's catalog, as reported by feed(). WHOLE means up to date.
  v1::CatalogFreshness entry_freshness = v1::CATALOG_FRESHNESS_CURRENT;
  std::uint64_t window_bytes = 64ull << 20;
  // The catalog indexes that the router acknowledged to node n1 in response to the last feed().
  std::vector<std::uint64_t> last_applied;
  v1::CatalogEntry entry;
  std::uint64_t catalog_index = 0;
  std::uint64_t next_queue_id = 1;
  std::uint64_t next_binding = 1;
  std::map<std::string, v1::QueueDefinition> queues;
};

/// A minimal protocol client that calls the router directly.
class TestClient {
 public:
  TestClient(Router& router, FakeClients& clients, std::string peer, std::uint64_t epoch = 77)
      : router_(router), clients_(clients), peer_(std::move(peer)), epoch_(epoch) {}

  /// Sends the frame with the session's epoch and the next sequence number, then ends the router's
  /// loop iteration.
  void send(v1::ClientFrame frame, const std::string& bodies = "") {
    frame.mutable_link()->set_epoch(epoch_);
    frame.mutable_link()->set_sequence(++sequence_);
    send_raw(frame.SerializeAsString(), bodies);
  }
  void send_raw(const std::string& header, const std::string& bodies = "") {
    WireMessage message;
    message.peer = peer_;
    message.header = SharedBytes::from(header);
    if (!bodies.empty()) message.bodies = SharedBytes::from(bodies);
    router_.on_client_message(message);
    router_.end_iteration();
  }

  void hello(const std::string& producer = "", std::uint64_t catalog_index = 0) {
    v1::ClientFrame frame;
    frame.mutable_hello()->set_protocol_version(1);
    frame.mutable_hello()->set_client_name("test");
    frame.mutable_hello()->set_producer_id(producer);
    frame.mutable_hello()->set_catalog_index(catalog_index);
    send(frame);
  }
  /// Sends Hello and expects HelloOk.
  v1::HelloOk open(const std::string& producer = "") {
    hello(producer);
    const auto frame = next();
    EXPECT_TRUE(frame.has_hello_ok()) << frame.DebugString();
    return frame.hello_ok();
  }

  struct Message {
    std::string exchange;
    std::string key;
    std::string body = "body";
    bool mandatory = false;
    std::string expiration = {};
  };
  static v1::ClientFrame publish_frame(std::uint64_t first_seq,
                                       const std::vector<Message>& messages, std::string& bodies) {
    v1::ClientFrame frame;
    v1::Publish& publish = *frame.mutable_publish();
    publish.set_first_seq(first_seq);
    v1::MessageBatch& batch = *publish.mutable_batch();
    std::map<std::string, std::uint32_t> known;
    for (const Message& message : messages) {
      v1::MessageHeader header;
      header.set_exchange(message.exchange);
      header.set_routing_key(message.key);
      header.set_mandatory(message.mandatory);
      if (!message.expiration.empty()) {
        header.mutable_properties()->set_expiration(message.expiration);
      }
      const auto [found, added] = known.emplace(header.SerializeAsString(), batch.headers_size());
      if (added) *batch.add_headers() = header;
      batch.add_header_index(found->second);
      batch.add_sizes(static_cast<std::uint32_t>(message.body.size()));
      bodies += message.body;
    }
    if (batch.headers_size() == 1) batch.clear_header_index();
    return frame;
  }
  void publish(std::uint64_t first_seq, const std::vector<Message>& messages) {
    std::string bodies;
    v1::ClientFrame frame = publish_frame(first_seq, messages, bodies);
    send(frame, bodies);
  }
  /// Publishes to the default exchange.
  void publish_to(const std::string& queue, std::uint64_t first_seq, std::uint32_t count = 1,
                  const std::string& body = "body") {
    publish(first_seq, std::vector<Message>(count, Message{"", queue, body, false}));
  }

  void request(std::uint64_t id, v1::Request request) {
    v1::ClientFrame frame;
    *frame.mutable_request() = std::move(request);
    frame.mutable_request()->set_request_id(id);
    send(frame);
  }

  /// Returns the next frame from the router, or an empty frame if there is none.
  v1::RouterFrame next() {
    auto& inbox = clients_.frames[peer_];
    if (inbox.empty()) return {};
    v1::RouterFrame frame = std::move(inbox.front().frame);
    last_body = std::move(inbox.front().body);
    inbox.pop_front();
    return frame;
  }
  bool quiet() const { return clients_.frames[peer_].empty(); }
  /// Returns the next frame, which must be a Confirm.
  v1::Confirm next_confirm() {
    const auto frame = next();
    EXPECT_TRUE(frame.has_confirm()) << frame.DebugString();
    return frame.confirm();
  }
  v1::Reply next_reply() {
    const auto frame = next();
    EXPECT_TRUE(frame.has_reply()) << frame.DebugString();
    return frame.reply();
  }
  /// Returns the error code of the next frame, which must be a Close.
  std::uint32_t next_close() {
    const auto frame = next();
    EXPECT_TRUE(frame.has_close()) << frame.DebugString();
    return frame.close().code();
  }

  const std::string& peer() const { return peer_; }
  std::string last_body;
  std::uint64_t sequence_ = 0;
  std::uint64_t epoch() const { return epoch_; }

 private:
  Router& router_;
  FakeClients& clients_;
  std::string peer_;
  std::uint64_t epoch_;
};

/// Formats ranges as text, such as "1-3,7".
template <typename Ranges>
std::string text_of(const Ranges& ranges) {
  std::string text;
  for (const v1::Range& range : ranges) {
    if (!text.empty()) text += ",";
    text += std::to_string(range.first());
    if (range.last() != range.first()) text += "-" + std::to_string(range.last());
  }
  return text;
}

inline std::uint32_t number(Code code) {
  return static_cast<std::uint32_t>(code);
}

}  // namespace segue::router
