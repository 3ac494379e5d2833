#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "common/base/random.h"
#include "common/messages/message_batch.h"
#include "common/process/logging.h"
#include "common/rules/catalog_rules.h"
#include "node/base/status_error.h"
#include "router/router.h"
#include "segue/v1/client.pb.h"

namespace segue::fuzz {

class FakeClock final : public Clock {
 public:
  TimePoint now() const override { return time; }
  std::int64_t wall_ms() const override { return 1'700'000'000'000; }

  TimePoint time{std::chrono::seconds(1000)};
};

class Clients final : public router::ClientOutput {
 public:
  bool send(std::string_view, std::string header, const std::vector<SharedBytes>&, bool,
            ZmqSocket::Bound) override {
    v1::RouterFrame frame;
    SEGUE_CHECK(frame.ParseFromString(header));
    return true;
  }
};

/// A fake node that confirms every publish, and has two messages for every new consumer and one for
/// every get. It gives back every second run of a reclaim. It changes queues, exchanges and
/// bindings by the real rules. To cause timeouts, it ignores other catalog requests, and the
/// declare of a queue whose name ends with "!".
class Node final : public router::NodeChannel {
 public:
  void reset(const Status&) override {}
  void send(v1::PeerFrame frame, const std::vector<SharedBytes>& bodies) override {
    std::uint64_t size = 0;
    for (const SharedBytes& chunk : bodies) size += chunk.size();
    for (const v1::ShardPublish& publish : frame.publishes().publishes()) {
      replies_.emplace_back().mutable_confirms()->add_confirms()->set_batch_id(publish.batch_id());
      SEGUE_CHECK(publish.body_bytes() <= size);
      size -= publish.body_bytes();
      v1::MessageBatch batch;
      SEGUE_CHECK(batch.ParseFromString(publish.batch()));
      header_ = batch.headers(0).SerializeAsString();
    }
    SEGUE_CHECK(size == 0);
    for (const v1::ConsumerCommand& command : frame.consumers().commands()) {
      if (command.has_subscribe()) subscribe(command.consumer(), command.subscribe());
    }
    for (const v1::PeerSettle& settle : frame.settles().settles()) {
      if (settle.confirm_id() == 0) continue;
      add_event(settle.consumer()).mutable_settle_ok()->set_confirm_id(settle.confirm_id());
    }
    for (const v1::QueueRequest& request : frame.queue_requests().requests()) {
      v1::QueueReply& reply = *replies_.emplace_back().mutable_queue_replies()->add_replies();
      reply.set_request_id(request.request_id());
      if (request.has_get()) fill(*reply.mutable_delivery(), request.get().consumer(), 1);
    }
    for (const v1::CatalogRequest& request : frame.catalog_requests().requests()) answer(request);
  }
  /// Appends `entry` to the catalog. The router receives it with the next replies.
  void change_catalog(v1::CatalogEntry entry) {
    entry.set_index(catalog_.index().value + 1);
    SEGUE_CHECK(catalog_.apply(entry));
    *replies_.emplace_back().mutable_catalog_feed()->add_entries() = std::move(entry);
  }
  /// Loses the replies that the router has not received, except for catalog entries.
  void break_link() {
    std::erase_if(replies_, [](const v1::NodeFrame& frame) { return !frame.has_catalog_feed(); });
  }
  bool has_replies() const { return !replies_.empty(); }
  void send_replies(router::Router& router) {
    for (v1::NodeFrame& frame : std::exchange(replies_, {}))
      (void)router.on_node_frame("n1", frame, {});
  }

 private:
  static constexpr std::uint64_t kGeneration = 7;

  v1::ConsumerEvent& add_event(std::uint64_t consumer) {
    v1::ConsumerEvent& event = *replies_.emplace_back().mutable_consumer_events()->add_events();
    event.set_consumer(consumer);
    return event;
  }

  void subscribe(std::uint64_t consumer, const v1::Subscribe& terms) {
    const bool receives = terms.receiver() == v1::Subscribe::RECEIVER_CONSUMER;
    delivered_[consumer] = terms.delivered();
    if (receives) add_event(consumer).mutable_subscribed()->set_subscribed_ms(1);
    if (terms.has_reclaim()) {
      v1::Reclaimed& reclaimed = *add_event(consumer).mutable_reclaimed();
      reclaimed.set_generation(kGeneration);
      for (int i = 0; i < terms.reclaim().runs_size(); i += 2)
        *reclaimed.add_runs() = terms.reclaim().runs(i);
    }
    if (!receives) return;
    fill(*replies_.emplace_back().mutable_deliveries()->add_deliveries(), consumer, 2,
         terms.reports_positions());
  }

  void answer(const v1::CatalogRequest& request) {
    const v1::CatalogOperation& operation = request.operation();
    if (operation.kind_case() > v1::CatalogOperation::kUnbind ||
        operation.declare_queue().queue().name().ends_with('!'))
      return;
    CatalogDecision decision = CatalogRules(random_).decide(catalog_, operation);
    v1::CatalogEntry entry;
    for (v1::CatalogChange& change : decision.changes) *entry.add_changes() = std::move(change);
    if (!entry.changes().empty()) change_catalog(std::move(entry));

    v1::CatalogReply& reply = *replies_.emplace_back().mutable_catalog_replies()->add_replies();
    reply.set_request_id(request.request_id());
    v1::CatalogOutcome& outcome = *reply.mutable_outcome();
    outcome.set_index(catalog_.index().value);
    outcome.set_created(decision.created);
    if (decision.queue.id() != 0) *outcome.mutable_queue() = std::move(decision.queue);
    if (!decision.status)
      *outcome.mutable_error() = node::status_error(decision.status, decision.entity);
  }

  /// The messages are empty, and have the last published header.
  void fill(v1::NodeDelivery& delivery, std::uint64_t consumer, std::uint32_t count,
            bool reports_positions = false) {
    MessageBatchBuilder builder;
    for (std::uint32_t i = 0; i < count; ++i) builder.add(header_, {});
    v1::RawDeliveryBatch batch;
    batch.set_messages(builder.take().batch);
    for (std::uint32_t i = 1; reports_positions && i <= count; ++i) batch.add_offsets(i);
    delivery.set_consumer(consumer);
    delivery.set_first_number(delivered_[consumer] + 1);
    delivered_[consumer] += count;
    delivery.set_lane(1);
    // Leave a gap, so that each batch is a run of its own.
    delivery.set_first_sequence(last_sequence_ + 2);
    last_sequence_ += count + 1;
    delivery.set_generation(kGeneration);
    delivery.set_count(count);
    delivery.set_batch(batch.SerializeAsString());
  }

  std::vector<v1::NodeFrame> replies_;
  std::string header_;
  std::map<std::uint64_t, std::uint64_t> delivered_;  // the last delivery number, by consumer
  std::uint64_t last_sequence_ = 0;
  CatalogState catalog_;
  SeededRandom random_{2};
};

inline v1::CatalogEntry first_catalog_entry() {
  v1::CatalogEntry entry;
  v1::ClusterCreated& cluster = *entry.add_changes()->mutable_cluster_created();
  cluster.set_cluster("fuzz");
  cluster.set_shard_count(2);
  for (std::uint32_t shard = 0; shard < 2; ++shard) {
    v1::ShardPlacement& assigned = *entry.add_changes()->mutable_shard_assigned();
    assigned.set_shard(shard);
    assigned.set_node("n1");
    v1::QueueDefinition& queue = *entry.add_changes()->mutable_queue_created();
    queue.set_id(shard + 1);
    queue.set_vhost("/");
    queue.set_name(shard == 0 ? "a" : "b");
    queue.set_shard(shard);
    v1::BindingDefinition& binding = *entry.add_changes()->mutable_binding_created();
    binding.set_number(shard + 1);
    binding.set_vhost("/");
    binding.set_exchange("amq.topic");
    binding.set_queue(queue.name());
    binding.set_routing_key(shard == 0 ? "#" : "x.*");
  }
  return entry;
}

/// A router with one fake node, which has the queues "a" and "b".
struct FuzzedRouter {
  FuzzedRouter() {
    router.add_node("n1", "", node);
    connect_node();
    node.change_catalog(first_catalog_entry());
    node.send_replies(router);
  }

  static ClusterConfig make_config() {
    ClusterConfig config;
    config.cluster = "fuzz";
    config.shards = 2;
    config.routers.emplace_back().id = "r1";
    return config;
  }

  void connect_node() {
    v1::PeerHelloOk hello;
    hello.set_catalog_leader(true);
    hello.set_publish_window_bytes(1 << 20);
    router.on_node_up("n1", hello);
  }
  /// Replaces the link to the node, so that the router reclaims its consumers' deliveries.
  void break_link() {
    node.break_link();
    router.on_node_down("n1", "the link broke");
    connect_node();
    router.end_iteration();
  }
  /// Lets the node reply, and `elapsed` pass.
  void advance(Duration elapsed) {
    node.send_replies(router);
    clock.time += elapsed;
    router.on_tick();
    router.end_iteration();
  }
  /// Checks that no state remains once the sessions have closed.
  void finish() {
    router.close_sessions();
    // A declare in flight may still create an exclusive queue. The next tick deletes that queue,
    // which needs the node.
    advance(std::chrono::seconds(1));
    node.send_replies(router);
    router.on_node_down("n1", "the end");
    advance(std::chrono::minutes(1));
    SEGUE_CHECK(router.session_count() == 0);
    SEGUE_CHECK(router.retained_count() == 0);
  }

  Clients clients;
  Node node;
  FakeClock clock;
  SeededRandom random{1};
  Logger log{null_log_sink(), clock, {LogLevel::kOff, 0}};
  router::Router router{make_config(), "r1", clients, clock, random, log};
};

}  // namespace segue::fuzz
