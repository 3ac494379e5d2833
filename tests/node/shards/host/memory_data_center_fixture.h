#pragma once

#include <gtest/gtest.h>

#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "node/shards/host/memory_data_center.h"
#include "node/shards/host/shard_host.h"
#include "segue/v1/types.pb.h"
#include "tests/fakes/capture_logger.h"
#include "tests/fakes/fake_disk_data_center.h"
#include "tests/fakes/manual_clock.h"

namespace segue::node {

/// A message as a consumer sees it.
struct SeenMessage {
  std::string body;
  bool redelivered = false;
  std::uint32_t delivery_count = 0;
  std::uint64_t number = 0;
  std::string routing_key;

  bool operator==(const SeenMessage&) const = default;
};

/// Decodes a delivery as a client would. Fails the test if it is malformed.
inline std::vector<SeenMessage> decode_delivery(const v1::NodeDelivery& delivery,
                                                const std::vector<SharedBytes>& bodies) {
  std::string joined;
  for (const SharedBytes& body : bodies) joined.append(body.view());
  EXPECT_EQ(delivery.body_bytes(), joined.size());
  v1::DeliveryBatch batch;
  EXPECT_TRUE(batch.ParseFromString(delivery.batch()));
  EXPECT_EQ(batch.messages().sizes_size(), static_cast<int>(delivery.count()));
  std::vector<SeenMessage> messages;
  std::size_t at = 0;
  for (int i = 0; i < batch.messages().sizes_size(); ++i) {
    const std::size_t size = batch.messages().sizes(i);
    SeenMessage message;
    message.body = joined.substr(at, size);
    at += size;
    message.redelivered = !batch.redelivered().empty() && batch.redelivered(i);
    message.delivery_count = batch.delivery_count().empty() ? 0 : batch.delivery_count(i);
    message.number = delivery.first_number() + static_cast<std::uint64_t>(i);
    const int header = batch.messages().header_index().empty()
                           ? 0
                           : static_cast<int>(batch.messages().header_index(i));
    message.routing_key = batch.messages().headers(header).routing_key();
    messages.push_back(std::move(message));
  }
  return messages;
}

/// Records the output that a MemoryDataCenter sends to peers.
class RecordingOutput final : public PeerOutput {
 public:
  struct Delivered {
    PeerId peer;
    v1::NodeDelivery delivery;
    std::vector<SeenMessage> messages;
  };
  struct Replied {
    v1::QueueReply reply;
    std::vector<SeenMessage> messages;
    std::string bodies;  // all message bodies of the reply, concatenated
  };

  void confirm(PeerId, v1::ShardConfirm confirm) override {
    confirms.push_back(std::move(confirm));
  }
  void deliver(PeerId peer, v1::NodeDelivery delivery, std::vector<SharedBytes> bodies) override {
    auto messages = decode_delivery(delivery, bodies);
    deliveries.push_back({peer, std::move(delivery), std::move(messages)});
  }
  void consumer_event(PeerId peer, v1::ConsumerEvent event) override {
    const bool is_credit =
        event.has_demand() || event.has_returned_credit() || event.has_credit_waits();
    (is_credit ? credit_events : events).emplace_back(peer, std::move(event));
  }
  void queue_reply(PeerId, v1::QueueReply reply, std::vector<SharedBytes> bodies) override {
    std::vector<SeenMessage> messages;
    if (reply.has_delivery() && !reply.has_browse()) {
      messages = decode_delivery(reply.delivery(), bodies);
    }
    std::string joined;
    for (const SharedBytes& body : bodies) joined.append(body.view());
    replies.push_back({std::move(reply), std::move(messages), std::move(joined)});
  }
  void catalog_reply(PeerId, v1::CatalogReply) override { FAIL() << "a catalog reply"; }
  void catalog_feed(PeerId, v1::CatalogFeed) override { FAIL() << "a catalog feed"; }

  /// Returns the messages delivered to a consumer since the last call.
  std::vector<SeenMessage> take(PeerId peer, std::uint64_t consumer) {
    std::vector<SeenMessage> messages;
    std::erase_if(deliveries, [&](Delivered& delivered) {
      if (delivered.peer != peer || delivered.delivery.consumer() != consumer) return false;
      messages.insert(messages.end(), delivered.messages.begin(), delivered.messages.end());
      return true;
    });
    return messages;
  }

  std::vector<v1::ShardConfirm> confirms;
  std::vector<Delivered> deliveries;
  std::vector<std::pair<PeerId, v1::ConsumerEvent>> events;
  std::vector<std::pair<PeerId, v1::ConsumerEvent>> credit_events;  // not among `events`
  std::vector<Replied> replies;
};

inline constexpr PeerId kRouter{1};

/// Makes the shard serve as after a restart, creating it if necessary.
inline void serve_shard(MemoryDataCenter& center, std::uint32_t number) {
  const ShardId shard{static_cast<std::uint16_t>(number)};
  ShardHost& host = center.shards();
  if (!host.status(shard)) SEGUE_CHECK(host.open({shard, {}, {}, {}}).is_ok());
  if (!host.status(shard)->serving) SEGUE_CHECK(host.lead(shard, 0, nullptr).is_ok());
}

/// A MemoryDataCenter on a fake disk, with helpers that send it peer requests.
class MemoryDataCenterTest : public ::testing::Test {
 public:
  static constexpr std::uint32_t kShard = 3;

  MemoryDataCenterTest() { open(); }

  /// Starts the node, or restarts it as after a crash, and adds the queues in `definitions`.
  void open() {
    for (const storage::Committed& end : recover()) serve_shard(*center, end.shard.value);
    for (const auto& definition : definitions) {
      serve_shard(*center, definition.shard());
      center->add_queue(definition);
    }
    if (knows_catalog) center->end_of_catalog_load();
    if (grants_credit) grant_unlimited_credit(kRouter, "");
  }
  /// Restarts the node with all shards as followers. Returns the ends of their logs.
  std::vector<storage::Committed> recover() {
    output = std::make_unique<RecordingOutput>();
    deletions.clear();
    center = std::make_unique<MemoryDataCenter>(options, *output, logger.logger(),
                                                [this](QueueId id) { deletions.push_back(id); });
    std::vector<storage::Committed> ends;
    const Status status = disk.restart(
        [&](storage::DiskDataCenter& opened, const std::vector<storage::RecoveredShard>& shards) {
          return center->restore(opened, shards);
        },
        [&](const storage::ReplayedRecord& record) { return center->replay(record); }, &ends);
    EXPECT_TRUE(status.is_ok()) << status.to_string();
    center->start(ends, clock.now(), clock.wall_ms());
    return ends;
  }

  v1::QueueDefinition define(std::uint64_t id, bool durable = true, bool auto_delete = false,
                             std::uint32_t shard = kShard) {
    v1::QueueDefinition definition;
    definition.set_id(id);
    definition.set_name("q" + std::to_string(id));
    definition.set_shard(shard);
    definition.set_durable(durable);
    definition.set_auto_delete(auto_delete);
    serve_shard(*center, shard);
    definitions.push_back(definition);
    return definition;
  }
  void declare(std::uint64_t id, bool durable = true, bool auto_delete = false,
               std::uint32_t shard = kShard) {
    center->add_queue(define(id, durable, auto_delete, shard));
  }

  /// Runs one loop iteration, as the reactor does.
  void run_iteration() {
    center->end_iteration(clock.now(), clock.wall_ms());
    if (grants_credit && !output->credit_events.empty()) answer_demands();
    disk.flush();
    for (const storage::Committed& committed : disk.poll()) {
      center->on_committed(committed.shard, committed.up_to);
    }
    if (recounts) check_counts();
  }
  void grant_unlimited_credit(PeerId peer, const std::string& vhost) {
    v1::CreditGrant grant;
    grant.set_vhost(vhost);
    grant.set_bytes(1ULL << 50);
    grant.set_session_bytes(1ULL << 50);
    grant.set_unearned_bytes(1ULL << 50);
    center->on_grant(peer, grant);
  }
  /// Answers the node's demands as a router with unlimited memory would, and lets it deliver.
  void answer_demands() {
    for (const auto& [peer, event] : std::exchange(output->credit_events, {})) {
      if (event.demand().bytes() > 0) grant_unlimited_credit(peer, event.demand().vhost());
    }
    center->end_iteration(clock.now(), clock.wall_ms());
  }
  /// Fails the test if the node has cached a wrong count, and then ends the recounts.
  void check_counts() {
    const Status counted = center->check_counts();
    EXPECT_TRUE(counted.is_ok()) << counted.to_string();
    recounts = recounts && counted.is_ok();
  }
  /// Runs enough loop iterations to finish all pending work, without advancing the clock.
  void run_until_idle() {
    for (int i = 0; i < 200; ++i) run_iteration();
  }
  void tick(Duration by = std::chrono::milliseconds(100)) {
    clock.advance(by);
    center->on_tick(clock.now(), clock.wall_ms());
    run_iteration();
  }

  /// Builds a publish request with no producer id.
  static v1::ShardPublish publish_of(const std::vector<std::string>& bodies,
                                     const std::vector<std::uint64_t>& queues,
                                     std::uint32_t shard = kShard) {
    v1::ShardPublish publish;
    publish.set_shard(shard);
    for (const std::uint64_t queue : queues) publish.add_targets()->set_queue_id(queue);
    v1::MessageBatch batch;
    batch.add_headers()->set_routing_key("key");
    std::uint64_t bytes = 0;
    for (const std::string& body : bodies) {
      batch.add_sizes(static_cast<std::uint32_t>(body.size()));
      bytes += body.size();
    }
    publish.set_batch(batch.SerializeAsString());
    publish.set_body_bytes(bytes);
    return publish;
  }
  static SharedBytes joined(const std::vector<std::string>& bodies) {
    std::string all;
    for (const std::string& body : bodies) all += body;
    return SharedBytes::from(std::move(all));
  }
  /// Publishes a batch and returns its id. Sets `resumes`, which makes the node accept batches
  /// again if it refused an earlier one.
  std::uint64_t publish(const std::vector<std::string>& bodies,
                        const std::vector<std::uint64_t>& queues, std::uint32_t shard = kShard) {
    v1::ShardPublish message = publish_of(bodies, queues, shard);
    message.set_batch_id(++last_batch);
    message.set_resumes(true);
    center->on_publish(kRouter, message, joined(bodies));
    return last_batch;
  }
  /// Publishes as an idempotent producer, numbering messages from `first_seq`. Returns the batch
  /// id.
  std::uint64_t publish_as(const std::string& producer, std::uint64_t first_seq,
                           const std::vector<std::string>& bodies, std::uint64_t queue,
                           std::uint64_t session = 1, std::uint64_t settled_below = 0) {
    v1::ShardPublish message = publish_of(bodies, {queue});
    message.set_batch_id(++last_batch);
    message.set_producer_id(producer);
    message.set_producer_epoch(session);
    message.set_first_seq(first_seq);
    message.set_settled_below(settled_below);
    center->on_publish(kRouter, message, joined(bodies));
    return last_batch;
  }
  /// Returns the batch's confirm, or null if it has not arrived.
  const v1::ShardConfirm* confirm_of(std::uint64_t batch) const {
    for (const v1::ShardConfirm& confirm : output->confirms) {
      if (confirm.batch_id() == batch) return &confirm;
    }
    return nullptr;
  }

  struct Terms {
    std::uint32_t prefetch = 0;
    bool no_ack = false;
    std::int32_t priority = 0;
    std::uint64_t prefetch_bytes = 0;
    std::uint64_t window_bytes = 0;
    std::uint64_t session = 0;
  };
  void subscribe(std::uint64_t consumer, std::uint64_t queue, Terms terms, PeerId peer = kRouter) {
    v1::ConsumerCommand command;
    command.set_consumer(consumer);
    v1::Subscribe& subscribe = *command.mutable_subscribe();
    subscribe.set_queue_id(queue);
    subscribe.set_prefetch_count(terms.prefetch);
    subscribe.set_prefetch_bytes(terms.prefetch_bytes);
    subscribe.set_no_ack(terms.no_ack);
    subscribe.set_priority(terms.priority);
    subscribe.set_window_bytes(terms.window_bytes);
    subscribe.set_session(terms.session);
    center->on_consumer_command(peer, command);
  }
  void subscribe(std::uint64_t consumer, std::uint64_t queue) {
    subscribe(consumer, queue, Terms{});
  }
  void unsubscribe(std::uint64_t consumer, bool requeue, PeerId peer = kRouter) {
    v1::ConsumerCommand command;
    command.set_consumer(consumer);
    command.mutable_unsubscribe()->set_requeue(requeue);
    center->on_consumer_command(peer, command);
  }
  void received(std::uint64_t consumer, std::uint64_t number) {
    v1::ConsumerCommand command;
    command.set_consumer(consumer);
    command.set_received(number);
    center->on_consumer_command(kRouter, command);
  }
  void settle(std::uint64_t consumer, std::uint64_t first, std::uint64_t last,
              v1::Outcome outcome = v1::OUTCOME_ACK, std::uint64_t confirm_id = 0,
              PeerId peer = kRouter, std::uint64_t delay_ms = 0) {
    v1::PeerSettle message;
    message.set_consumer(consumer);
    message.set_confirm_id(confirm_id);
    v1::SettledTags& tags = *message.add_settled();
    tags.mutable_tags()->set_first(first);
    tags.mutable_tags()->set_last(last);
    tags.set_outcome(outcome);
    tags.set_delay_ms(delay_ms);
    center->on_settle(peer, message);
  }
  /// Returns the SettleOk with this confirm id, or null if it has not arrived.
  const v1::SettleOk* settle_ok(std::uint64_t confirm_id) const {
    for (const auto& [peer, event] : output->events) {
      if (event.has_settle_ok() && event.settle_ok().confirm_id() == confirm_id) {
        return &event.settle_ok();
      }
    }
    return nullptr;
  }
  RecordingOutput::Replied request(v1::QueueRequest message) {
    message.set_request_id(++last_request);
    center->on_queue_request(kRouter, message);
    return reply_of(last_request);
  }
  /// Runs the loop until the request has a reply, and returns it.
  RecordingOutput::Replied reply_of(std::uint64_t request_id) {
    for (int i = 0; i < 20; ++i) {
      for (const auto& replied : output->replies) {
        if (replied.reply.request_id() == request_id) return replied;
      }
      run_iteration();
    }
    ADD_FAILURE() << "no reply to request " << request_id;
    return {};
  }
  RecordingOutput::Replied get(std::uint64_t consumer, std::uint64_t queue, bool no_ack = false) {
    v1::QueueRequest message;
    message.set_queue_id(queue);
    message.mutable_get()->set_consumer(consumer);
    message.mutable_get()->set_no_ack(no_ack);
    return request(message);
  }
  RecordingOutput::Replied purge(std::uint64_t queue) {
    v1::QueueRequest message;
    message.set_queue_id(queue);
    message.mutable_purge();
    return request(message);
  }
  /// Sends a TakeMessages for the queue's main lane, and returns the id of the request.
  std::uint64_t send_take(std::uint64_t queue, v1::TakeMessages::Action action,
                          std::uint64_t reservation, NumberRange sequences) {
    v1::QueueRequest message;
    message.set_queue_id(queue);
    message.mutable_browse()->set_delayed(true);  // answered at once
    const std::uint64_t generation = request(message).reply.browse().generation();
    v1::TakeMessages& wanted = *message.mutable_take_messages();
    wanted.set_lane(queue);
    wanted.set_generation(generation);
    wanted.set_action(action);
    wanted.set_reservation(reservation);
    if (sequences.first <= sequences.last)
      write_ranges(std::vector{sequences}, wanted.mutable_positions());
    message.set_request_id(++last_request);
    center->on_queue_request(kRouter, message);
    return last_request;
  }
  /// Consumes all ready messages and returns their bodies.
  std::vector<std::string> drain(std::uint64_t queue = 1) {
    std::vector<std::string> bodies;
    for (;;) {
      const auto got = get(900, queue, true);
      if (got.messages.empty()) return bodies;
      bodies.push_back(got.messages[0].body);
    }
  }
  /// Shuts down cleanly and restarts from the checkpoint.
  void reopen() {
    bool done = false;
    center->begin_shutdown([&] { done = true; });
    for (int i = 0; i < 100 && !done; ++i) run_iteration();
    ASSERT_TRUE(done);
    open();
    run_until_idle();
  }
  v1::QueueDescription status(std::uint64_t queue) {
    v1::QueueRequest message;
    message.set_queue_id(queue);
    message.mutable_status();
    return request(message).reply.queue();
  }
  std::vector<SeenMessage> take(std::uint64_t consumer, PeerId peer = kRouter) {
    return output->take(peer, consumer);
  }
  std::vector<std::string> take_bodies(std::uint64_t consumer, PeerId peer = kRouter) {
    std::vector<std::string> bodies;
    for (const SeenMessage& message : take(consumer, peer)) bodies.push_back(message.body);
    return bodies;
  }

  MemoryDataCenter::Options options;
  CaptureLogger logger;
  ManualClock clock;
  storage::FakeDiskDataCenter disk;
  std::vector<v1::QueueDefinition> definitions;
  std::vector<QueueId> deletions;
  /// If false, open() leaves the node waiting for end_of_catalog_load().
  bool knows_catalog = true;
  /// If true, each loop iteration ends with check_counts(). That is slow with many messages.
  bool recounts = false;
  /// If false, the test must answer the demands in RecordingOutput::credit_events.
  bool grants_credit = true;
  std::unique_ptr<RecordingOutput> output;
  std::unique_ptr<MemoryDataCenter> center;
  std::uint64_t last_batch = 0;
  std::uint64_t last_request = 0;
};

/// Returns `count` numbered bodies: "m1", "m2" and so on by default.
inline std::vector<std::string> numbered(std::size_t count, std::size_t first = 1) {
  std::vector<std::string> bodies;
  for (std::size_t i = 0; i < count; ++i) {
    std::string body = "m";
    body += std::to_string(first + i);
    bodies.push_back(std::move(body));
  }
  return bodies;
}

}  // namespace segue::node
