#pragma once

#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "tests/node/shards/host/memory_data_center_fixture.h"

namespace segue::node {

/// Simulates several MemoryDataCenters on fake disks that exchange dead letters. The test controls
/// frame delivery, link failures and crashes. Node N owns shard N.
class DeadLetterWorld {
 public:
  /// Records a node's output to its peers.
  class Output final : public PeerOutput {
   public:
    void confirm(PeerId peer, v1::ShardConfirm confirm) override {
      confirms.emplace_back(peer, std::move(confirm));
    }
    void deliver(PeerId, v1::NodeDelivery, std::vector<SharedBytes>) override {}
    void consumer_event(PeerId, v1::ConsumerEvent event) override {
      if (event.settle_ok().has_error()) ADD_FAILURE() << event.settle_ok().error().text();
      if (event.has_settle_ok()) settled.insert(event.settle_ok().confirm_id());
    }
    void queue_reply(PeerId, v1::QueueReply reply, std::vector<SharedBytes> bodies) override {
      std::string all;
      for (const SharedBytes& body : bodies) all.append(body.view());
      const std::uint64_t id = reply.request_id();
      replies[id] = {std::move(reply), std::move(all)};
    }
    void catalog_reply(PeerId, v1::CatalogReply) override {}
    void catalog_feed(PeerId, v1::CatalogFeed) override {}

    std::vector<std::pair<PeerId, v1::ShardConfirm>> confirms;
    std::set<std::uint64_t> settled;
    std::map<std::uint64_t, std::pair<v1::QueueReply, std::string>> replies;
  };

  /// A message returned by get().
  struct Got {
    std::string body;
    v1::MessageHeader header;
    std::uint64_t number = 0;
    std::uint32_t delivery_count = 0;
  };

  explicit DeadLetterWorld(std::uint32_t nodes) {
    for (std::uint32_t i = 0; i < nodes; ++i) {
      nodes_.push_back(std::make_unique<Node>(*this, i));
      open(i);
    }
  }

  // ---- Queues

  struct Terms {
    bool durable = true;
    std::map<std::string, v1::FieldValue> arguments = {};
    std::string vhost = {};
  };
  static v1::FieldValue text(const std::string& value) {
    v1::FieldValue field;
    field.set_string_value(value);
    return field;
  }
  static v1::FieldValue number(std::int64_t value) {
    v1::FieldValue field;
    field.set_int_value(value);
    return field;
  }
  void declare(std::uint64_t id, std::uint32_t node, const Terms& terms) {
    v1::QueueDefinition definition;
    definition.set_id(id);
    definition.set_name("q" + std::to_string(id));
    definition.set_shard(node);
    definition.set_vhost(terms.vhost);
    definition.set_durable(terms.durable);
    for (const auto& [name, value] : terms.arguments) {
      (*definition.mutable_arguments())[name] = value;
    }
    definitions_[id] = definition;
    nodes_[node]->center->add_queue(definition);
  }
  void remove(std::uint64_t id) {
    node_of(id).center->remove_queue(QueueId{id});
    definitions_.erase(id);
  }
  /// Routes the messages whose exchange and routing key, concatenated, equal `address` to `queues`.
  /// Requires ascending ids.
  void set_route(const std::string& address, std::vector<std::uint64_t> queues) {
    routes_[address] = std::move(queues);
  }

  // ---- Client operations

  std::uint64_t publish(const std::string& body, std::uint64_t queue,
                        const v1::MessageHeader& header = {}) {
    v1::ShardPublish message;
    message.set_batch_id(++last_batch_);
    message.set_shard(definitions_.at(queue).shard());
    message.set_resumes(true);
    message.add_targets()->set_queue_id(queue);
    v1::MessageBatch batch;
    *batch.add_headers() = header;
    batch.add_sizes(static_cast<std::uint32_t>(body.size()));
    message.set_batch(batch.SerializeAsString());
    message.set_body_bytes(body.size());
    node_of(queue).center->on_publish(kRouter, message, SharedBytes::from(body));
    return last_batch_;
  }
  bool confirmed(std::uint64_t queue, std::uint64_t batch) const {
    const auto& confirms = node_of(queue).output->confirms;
    return std::any_of(confirms.begin(), confirms.end(), [&](const auto& confirm) {
      return confirm.first == kRouter && confirm.second.batch_id() == batch &&
             !confirm.second.has_error();
    });
  }
  /// Gets the next ready message. Returns nullopt if the queue is empty or the reply is still
  /// pending.
  std::optional<Got> get(std::uint64_t queue, bool no_ack = false) {
    v1::QueueRequest message;
    message.set_queue_id(queue);
    message.set_request_id(++last_request_);
    message.mutable_get()->set_consumer(kGets);
    message.mutable_get()->set_no_ack(no_ack);
    Node& node = node_of(queue);
    node.center->on_queue_request(kRouter, message);
    for (int i = 0; i < 20 && !node.output->replies.contains(last_request_); ++i)
      run_iteration(node);
    if (!node.output->replies.contains(last_request_)) return std::nullopt;
    const auto& [reply, body] = node.output->replies.at(last_request_);
    if (!reply.has_delivery()) return std::nullopt;
    v1::DeliveryBatch batch;
    EXPECT_TRUE(batch.ParseFromString(reply.delivery().batch()));
    Got got{body, batch.messages().headers(0), reply.delivery().first_number(), 0};
    if (!batch.delivery_count().empty()) got.delivery_count = batch.delivery_count(0);
    return got;
  }
  /// Settles one delivery. Returns the id with which the node will confirm the settlement.
  std::uint64_t settle(std::uint64_t queue, std::uint64_t number, v1::Outcome outcome) {
    v1::PeerSettle message;
    message.set_consumer(kGets);
    message.set_confirm_id(++last_confirm_);
    v1::SettledTags& tags = *message.add_settled();
    tags.mutable_tags()->set_first(number);
    tags.mutable_tags()->set_last(number);
    tags.set_outcome(outcome);
    node_of(queue).center->on_settle(kRouter, message);
    return last_confirm_;
  }
  bool settled(std::uint64_t queue, std::uint64_t confirm_id) const {
    return node_of(queue).output->settled.contains(confirm_id);
  }
  v1::QueueDescription status(std::uint64_t queue) {
    v1::QueueRequest message;
    message.set_queue_id(queue);
    message.set_request_id(++last_request_);
    message.mutable_status();
    node_of(queue).center->on_queue_request(kRouter, message);
    return node_of(queue).output->replies.at(last_request_).first.queue();
  }
  std::uint64_t purge(std::uint64_t queue) {
    v1::QueueRequest message;
    message.set_queue_id(queue);
    message.set_request_id(++last_request_);
    message.mutable_purge();
    node_of(queue).center->on_queue_request(kRouter, message);
    for (int i = 0; i < 5; ++i) run_iteration(node_of(queue));
    return node_of(queue).output->replies.at(last_request_).first.purged();
  }
  /// Consumes all ready messages and returns their bodies in order.
  std::vector<std::string> drain(std::uint64_t queue) {
    std::vector<std::string> bodies;
    while (auto got = get(queue, true)) bodies.push_back(got->body);
    return bodies;
  }

  // ---- Scheduling and fault injection

  void run_iteration(std::uint32_t node) { run_iteration(*nodes_[node]); }
  void tick(std::uint32_t node) {
    nodes_[node]->center->on_tick(clock.now(), clock.wall_ms());
    run_iteration(node);
  }
  /// Delivers one batch of dead letters over the link. Returns false if none is pending.
  bool carry(std::uint32_t from, std::uint32_t to) {
    Wire& wire = nodes_[from]->wires[to];
    if (wire.letters.empty()) return false;
    auto [publish, bodies] = std::move(wire.letters.front());
    wire.letters.pop_front();
    if (full.contains(publish.targets(0).queue_id())) {
      wire.open.erase(publish.batch_id());
      v1::ShardConfirm refused;
      refused.set_batch_id(publish.batch_id());
      refused.add_refusals();
      nodes_[from]->center->dead_letter_listener().on_full(refused);
      return true;
    }
    nodes_[to]->center->on_publish(wire.peer, publish, std::move(bodies));
    return true;
  }
  /// Returns the batches that carry() has not delivered yet.
  const auto& in_transit(std::uint32_t from, std::uint32_t to) {
    return nodes_[from]->wires[to].letters;
  }
  /// Delivers the confirms of node `to` to the nodes that sent the dead letters.
  void answer(std::uint32_t to) {
    auto& confirms = nodes_[to]->output->confirms;
    std::vector<std::pair<PeerId, v1::ShardConfirm>> users;
    for (auto& [peer, confirm] : std::exchange(confirms, {})) {
      Node* from = sender(peer, to);
      if (peer == kRouter) {
        users.emplace_back(peer, confirm);
      } else if (from != nullptr && from->wires[to].open.erase(confirm.batch_id()) > 0) {
        DeadLetterListener& listener = from->center->dead_letter_listener();
        if (confirm.has_error()) {
          listener.on_refused(confirm.batch_id(), confirm.error().text());
        } else if (confirm.refusals_size() > 0) {
          listener.on_full(confirm);
        } else {
          listener.on_stored(confirm.batch_id());
        }
      }
    }
    confirms = std::move(users);
  }
  void break_link(std::uint32_t from, std::uint32_t to) {
    Wire& wire = nodes_[from]->wires[to];
    wire.up = false;
    wire.letters.clear();
    nodes_[to]->center->on_peer_lost(std::exchange(wire.peer, PeerId{++last_peer_}));
    for (const std::uint64_t batch : std::exchange(wire.open, {})) {
      nodes_[from]->center->dead_letter_listener().on_lost(batch);
    }
  }
  void restore_link(std::uint32_t from, std::uint32_t to) {
    Wire& wire = nodes_[from]->wires[to];
    if (std::exchange(wire.up, true)) return;
    nodes_[from]->center->dead_letter_listener().on_reachable();
  }
  /// Restarts the node, discarding its volatile state and breaking its links.
  void crash(std::uint32_t node) {
    for (std::uint32_t i = 0; i < nodes_.size(); ++i) {
      if (i != node) break_link(i, node);
    }
    for (auto& [to, wire] : nodes_[node]->wires) {
      if (to != node) nodes_[to]->center->on_peer_lost(wire.peer);
    }
    nodes_[node]->wires.clear();
    open(node);
  }
  /// Restores all links and runs every node long enough to become idle.
  void run_until_idle(int rounds = 60) {
    for (int round = 0; round < rounds; ++round) {
      clock.advance(std::chrono::milliseconds(200));
      for (std::uint32_t i = 0; i < nodes_.size(); ++i) {
        for (std::uint32_t j = 0; j < nodes_.size(); ++j) restore_link(i, j);
      }
      for (std::uint32_t i = 0; i < nodes_.size(); ++i) {
        nodes_[i]->disk.commit();
        tick(i);
        nodes_[i]->disk.commit();
        nodes_[i]->disk.finish();
        run_iteration(i);
      }
      for (std::uint32_t i = 0; i < nodes_.size(); ++i) {
        for (std::uint32_t j = 0; j < nodes_.size(); ++j) {
          while (!silent.contains(j) && carry(i, j)) {
          }
        }
        run_iteration(i);
      }
      for (std::uint32_t i = 0; i < nodes_.size(); ++i) {
        nodes_[i]->disk.commit();
        run_iteration(i);
        answer(i);
      }
    }
  }

  storage::FakeDiskDataCenter& disk(std::uint32_t node) { return nodes_[node]->disk; }
  MemoryDataCenter& center(std::uint32_t node) { return *nodes_[node]->center; }

  std::set<std::uint64_t> full;    // ids of queues that pretend to be full and refuse dead letters
  std::set<std::uint32_t> silent;  // nodes to which run_until_idle() delivers nothing
  /// Routing one of these keys takes the budget of kExpensiveSteps loop iterations.
  std::set<std::string> expensive;
  static constexpr int kExpensiveSteps = 5;
  MemoryDataCenter::Options options;
  ManualClock clock;
  CaptureLogger logger;

 private:
  static constexpr std::uint64_t kGets = 7;

  struct Wire {
    bool up = true;
    // Identifies this connection at the receiving node. Each reconnect gets a new id.
    PeerId peer;
    std::deque<std::pair<v1::ShardPublish, SharedBytes>> letters;
    std::set<std::uint64_t> open;  // ids of unconfirmed batches
  };
  struct Node {
    Node(DeadLetterWorld& its_world, std::uint32_t its_number)
        : transport(its_world, *this), number(its_number) {}

    storage::FakeDiskDataCenter disk;
    std::unique_ptr<Output> output;
    std::unique_ptr<MemoryDataCenter> center;
    std::map<std::uint32_t, Wire> wires;

    class Transport final : public DeadLetterTransport {
     public:
      Transport(DeadLetterWorld& world, Node& node) : world_(world), node_(node) {}

      Step route(std::string_view, const v1::MessageHeader& header, RouteWalk&,
                 RoutingBudget& budget, std::vector<DeadLetterTarget>& targets,
                 CatalogIndex& version) override {
        if (world_.expensive.contains(header.routing_key())) {
          while (!budget.exhausted()) budget.spend(1000);
          if (++steps_ % kExpensiveSteps != 0) return Step::kRetryLater;
        }
        targets.clear();
        for (const std::uint64_t id : world_.routes_[header.exchange() + header.routing_key()]) {
          const auto found = world_.definitions_.find(id);
          if (found == world_.definitions_.end()) continue;
          const auto shard = static_cast<std::uint16_t>(found->second.shard());
          targets.push_back({QueueId{id}, ShardId{shard}});
        }
        version = CatalogIndex();
        return Step::kDone;
      }
      bool reachable(ShardId shard) override { return world_.wire(node_, shard.value).up; }
      void publish(v1::ShardPublish publish, std::vector<SharedBytes> bodies,
                   CatalogIndex) override {
        std::string all;
        for (const SharedBytes& body : bodies) all.append(body.view());
        Wire& wire = world_.wire(node_, publish.shard());
        ASSERT_TRUE(wire.open.insert(publish.batch_id()).second);
        wire.letters.emplace_back(std::move(publish), SharedBytes::from(std::move(all)));
      }

     private:
      DeadLetterWorld& world_;
      Node& node_;
      int steps_ = 0;
    };

    Transport transport;
    const std::uint32_t number;
  };

  Node& node_of(std::uint64_t queue) const { return *nodes_[definitions_.at(queue).shard()]; }
  Wire& wire(Node& node, std::uint32_t to) {
    Wire& wire = node.wires[to];
    if (wire.peer == PeerId{}) wire.peer = PeerId{++last_peer_};
    return wire;
  }
  Node* sender(PeerId peer, std::uint32_t to) {
    for (const auto& node : nodes_) {
      const auto found = node->wires.find(to);
      if (found != node->wires.end() && found->second.peer == peer) return node.get();
    }
    return nullptr;
  }
  void run_iteration(Node& node) {
    node.center->end_iteration(clock.now(), clock.wall_ms());
    node.disk.flush();
    for (const storage::Committed& committed : node.disk.poll()) {
      node.center->on_committed(committed.shard, committed.up_to);
    }
  }
  void open(std::uint32_t number) {
    Node& node = *nodes_[number];
    options.incarnation = ++last_incarnation_;
    node.output = std::make_unique<Output>();
    node.center =
        std::make_unique<MemoryDataCenter>(options, *node.output, logger.logger(), [](QueueId) {});
    std::vector<storage::Committed> ends;
    const Status status = node.disk.restart(
        [&](storage::DiskDataCenter& disk, const std::vector<storage::RecoveredShard>& shards) {
          return node.center->restore(disk, shards);
        },
        [&](const storage::ReplayedRecord& record) { return node.center->replay(record); }, &ends);
    ASSERT_TRUE(status.is_ok()) << status.to_string();
    node.center->start(ends, clock.now(), clock.wall_ms());
    serve_shard(*node.center, number);
    for (const auto& [id, definition] : definitions_) {
      if (definition.shard() == number) node.center->add_queue(definition);
    }
    node.center->forward_dead_letters(node.transport);
    node.center->end_of_catalog_load();
  }

  std::vector<std::unique_ptr<Node>> nodes_;
  std::map<std::uint64_t, v1::QueueDefinition> definitions_;
  std::map<std::string, std::vector<std::uint64_t>> routes_;
  std::uint64_t last_batch_ = 0;
  std::uint64_t last_request_ = 0;
  std::uint64_t last_confirm_ = 0;
  std::uint64_t last_peer_ = 1000;
  std::uint64_t last_incarnation_ = 0;
};

}  // namespace segue::node
