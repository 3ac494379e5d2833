#pragma once

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cctype>
#include <cstdint>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "node/shards/delivery/awaited_routers.h"
#include "tests/fakes/text_proto.h"
#include "tests/node/shards/host/memory_data_center_fixture.h"

namespace segue::node {

/// A node with queue 1 and two routers, which remember their consumers' deliveries. The first
/// character of a body is its group and its routing key, and also its priority if it is a digit.
/// Every loop iteration checks the node's counts.
class ReclaimFixture : public MemoryDataCenterTest, public PolicySource {
 protected:
  static constexpr PeerId kOther{2};

  /// A router's record of a consumer.
  struct Worker {
    PeerId peer;
    std::uint64_t number;
    v1::Subscribe terms;  // for the next Subscribe, with one run for each delivery

    v1::HeldRun& run(std::uint64_t delivery) {
      return *std::ranges::find(*terms.mutable_reclaim()->mutable_runs(), delivery,
                                &v1::HeldRun::first_number);
    }
    /// Leaves the delivery out of the next report.
    void forget(std::uint64_t delivery) {
      auto& runs = *terms.mutable_reclaim()->mutable_runs();
      runs.erase(std::ranges::find(runs, delivery, &v1::HeldRun::first_number));
    }
  };

  ReclaimFixture() {
    options.routers = 2;
    recounts = true;
    crash();
  }

  /// Declares queue 1. Each argument's value is a FieldValue in text format.
  void create(const std::map<std::string, std::string>& arguments = {}, bool durable = true) {
    define(1, durable);
    for (const auto& [name, value] : arguments)
      (*definitions.back().mutable_arguments())[name] = text_proto<v1::FieldValue>(value);
    center->add_queue(definitions.back());
    resume_routers();
  }
  void create_strict() {
    create({{"x-message-groups", "bool_value: true"}, {"x-strict-order", "bool_value: true"}});
  }
  /// Publishes one batch. Messages that are not `confirmed` may never be logged.
  void put(const std::vector<std::string>& bodies, bool confirmed = true) {
    v1::ShardPublish message = publish_of(bodies, {1});
    v1::MessageBatch batch;
    for (const std::string& body : bodies) {
      batch.add_header_index(static_cast<std::uint32_t>(batch.headers_size()));
      batch.add_sizes(static_cast<std::uint32_t>(body.size()));
      v1::MessageHeader& header = *batch.add_headers();
      header.set_routing_key(body.substr(0, 1));
      header.mutable_properties()->set_group_id(body.substr(0, 1));
      if (std::isdigit(body[0]) != 0)
        header.mutable_properties()->set_priority(static_cast<std::uint32_t>(body[0] - '0'));
    }
    message.set_batch(batch.SerializeAsString());
    message.set_batch_id(++last_batch);
    message.set_resumes(true);
    message.set_skips_sync(!confirmed);
    message.set_is_unconfirmed(!confirmed);
    center->on_publish(kRouter, message, joined(bodies));
    run();
  }
  /// Cancels the message with this sequence number, even if a consumer holds it.
  void cancel_job(std::uint64_t sequence) {
    v1::QueueRequest message = text_proto<v1::QueueRequest>("queue_id: 1 browse { delayed: true }");
    const std::uint64_t generation = request(message).reply.browse().generation();
    *message.mutable_take_messages() = text_proto<v1::TakeMessages>(
        fmt::format("lane: 1 generation: {0} action: ACTION_PURGE includes_running: true "
                    "positions {{ first: {1} last: {1} }}",
                    generation, sequence));
    EXPECT_EQ(request(message).reply.take_messages().running(), 1u);
    run();
  }
  void run() {
    for (int i = 0; i < 12; ++i) run_iteration();
  }
  void pass(Duration time) {
    tick(time);
    run();
  }
  /// Returns the counts of queue 1 as "READY+UNACKED".
  std::string counts() {
    run();
    const v1::QueueDescription queue = status(1);
    return fmt::format("{}+{}", queue.ready(), queue.unacked());
  }

  // ---- failures

  void connect(PeerId peer) {
    center->on_peer_up(peer, {.kind = v1::PEER_KIND_ROUTER,
                              .id = fmt::format("r{}", peer.value),
                              .incarnation = 1,
                              .link_id = peer.value});
  }
  void resume_routers() {
    for (const PeerId peer : {kRouter, kOther}) center->on_consumers_resumed(peer);
    run();
  }
  void break_link(PeerId peer = kRouter) {
    center->on_peer_lost(peer, LinkEnding::kClosed);
    run();
  }
  /// Restarts the node from its log. Both routers connect, but have yet to report.
  void crash() {
    options.incarnation += 1000;
    open();
    for (const PeerId peer : {kRouter, kOther}) connect(peer);
  }
  /// Shuts the node down in order. crash() then starts it from its checkpoint.
  void stop() {
    bool done = false;
    center->begin_shutdown([&] { done = true; });
    for (int i = 0; i < 100 && !done; ++i) run_iteration();
    ASSERT_TRUE(done);
  }
  void restart() {
    stop();
    crash();
  }
  void checkpoint() {
    disk.wanted_checkpoints = {ShardId{kShard}};
    pass(Duration::zero());
  }
  /// Saves and restores the shard's consumers as a move does, and lets the routers `peers` join.
  void move_shard(const std::vector<PeerId>& peers) {
    center->follow_policies(*this);
    center->shards().begin_export(ShardId{kShard}, [](const storage::ReplayedRecord&) {});
    const v1::ShardHandover handover = *center->shards().seal(ShardId{kShard}, {1, 1});
    run();
    ASSERT_TRUE(center->shards().lead(ShardId{kShard}, 0, &handover).is_ok());
    for (const PeerId peer : peers) {
      for (const char* step : {"STEP_JOIN", "STEP_RESUME"}) {
        center->on_queue_request(
            peer, text_proto<v1::QueueRequest>(
                      fmt::format("request_id: {} shard: {} attach {{ step: {} link_id: {} }}",
                                  ++last_request, kShard, step, peer.value)));
      }
    }
    run();
  }

  // ---- consumers

  /// Subscribes a new consumer. `terms` is a Subscribe in text format.
  Worker start(PeerId peer, const std::string& terms = "") {
    Worker worker{peer, ++last_consumer_, text_proto<v1::Subscribe>("queue_id: 1 " + terms)};
    send_subscribe(worker);
    worker.terms.set_subscribed_ms(clock.wall_ms());
    return worker;
  }
  void send_subscribe(const Worker& worker) {
    v1::ConsumerCommand command;
    command.set_consumer(worker.number);
    *command.mutable_subscribe() = worker.terms;
    center->on_consumer_command(worker.peer, command);
  }
  /// Subscribes again, and returns answer().
  std::string reclaim(Worker& worker) {
    send_subscribe(worker);
    return answer(worker);
  }
  /// Applies the node's Reclaimed, and returns its delivery numbers, or "no answer".
  std::string answer(Worker& worker) {
    run();
    const auto found = std::ranges::find_if(output->events, [&](const auto& sent) {
      return is_for(worker, sent) && sent.second.has_reclaimed();
    });
    if (found == output->events.end()) return "no answer";
    const v1::Reclaimed reclaimed = found->second.reclaimed();
    output->events.erase(found);
    worker.terms.clear_reclaim();
    worker.terms.mutable_reclaim()->set_generation(reclaimed.generation());
    std::vector<std::uint64_t> numbers;
    for (const v1::HeldRun& run : reclaimed.runs()) {
      for (std::uint32_t i = 0; i < run.count(); ++i) {
        v1::HeldRun& one = *worker.terms.mutable_reclaim()->add_runs() = run;
        one.set_first_number(numbers.emplace_back(run.first_number() + i));
        one.set_first_sequence(run.first_sequence() + i);
        one.set_count(1);
      }
    }
    return fmt::to_string(fmt::join(numbers, " "));
  }
  /// Records a delivery's positions, and checks that its numbers continue.
  static void record(Worker& worker, const v1::NodeDelivery& delivery) {
    EXPECT_EQ(delivery.first_number(), worker.terms.delivered() + 1);
    worker.terms.set_delivered(delivery.first_number() + delivery.count() - 1);
    worker.terms.mutable_reclaim()->set_generation(delivery.generation());
    std::uint64_t lane = delivery.lane();
    std::uint64_t sequence = delivery.first_sequence();
    int jump = 0;
    for (std::uint32_t i = 0; i < delivery.count(); ++i) {
      if (jump < delivery.jumps_size() && delivery.jumps(jump) == i) {
        lane = delivery.jumps(jump + 1);
        sequence = delivery.jumps(jump + 2);
        jump += 3;
      }
      v1::HeldRun& run = *worker.terms.mutable_reclaim()->add_runs();
      run.set_first_number(delivery.first_number() + i);
      run.set_count(1);
      run.set_lane(lane);
      run.set_first_sequence(sequence++);
      if (!delivery.keys().empty()) run.set_key(delivery.keys(static_cast<int>(i)));
    }
  }
  /// Records the consumer's new deliveries, and returns their bodies. A redelivery ends with "*",
  /// and then with its delivery count unless that is 0.
  std::string receive(Worker& worker) {
    run();
    for (const RecordingOutput::Delivered& one : output->deliveries) {
      if (one.peer == worker.peer && one.delivery.consumer() == worker.number)
        record(worker, one.delivery);
    }
    std::vector<std::string> bodies;
    for (const SeenMessage& message : take(worker.number, worker.peer)) {
      bodies.push_back(message.body + (message.redelivered ? "*" : ""));
      if (message.delivery_count > 0) bodies.back() += std::to_string(message.delivery_count);
    }
    return fmt::to_string(fmt::join(bodies, " "));
  }
  /// Settles deliveries, and expects the node to confirm that without an error.
  void finish(const Worker& worker, std::uint64_t first, std::uint64_t last,
              v1::Outcome outcome = v1::OUTCOME_ACK) {
    settle(worker.number, first, last, outcome, ++last_request, worker.peer);
    pass(std::chrono::milliseconds(10));
    ASSERT_NE(settle_ok(last_request), nullptr);
    EXPECT_EQ(settle_ok(last_request)->error().text(), "");
  }
  /// Returns the consumer's latest event of this kind, or an empty event.
  v1::ConsumerEvent event_of(const Worker& worker, v1::ConsumerEvent::KindCase kind) const {
    v1::ConsumerEvent latest;
    for (const auto& sent : output->events) {
      if (is_for(worker, sent) && sent.second.kind_case() == kind) latest = sent.second;
    }
    return latest;
  }

 private:
  static bool is_for(const Worker& worker, const std::pair<PeerId, v1::ConsumerEvent>& sent) {
    return sent.first == worker.peer && sent.second.consumer() == worker.number;
  }
  void add_shard(ShardId) override {
    for (const auto& definition : definitions) center->add_queue(definition);
  }
  void remove_shard(ShardId) override {}
  bool has_stale_queues() const override { return false; }
  void catch_up(QueueId) override {}
  void describe(QueueId, v1::QueueDescription&) const override {}

  std::uint64_t last_consumer_ = 0;
};

}  // namespace segue::node
