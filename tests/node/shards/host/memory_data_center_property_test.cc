// Checks MemoryDataCenter's delivery guarantees under random operations, disk timing, crashes and
// checkpoints.
#include <algorithm>
#include <map>
#include <set>
#include <utility>

#include <iostream>

#include "common/base/random.h"
#include "tests/fakes/environment.h"
#include "tests/node/shards/host/memory_data_center_fixture.h"

namespace segue::node {
namespace {

class MemoryDataCenterProperty : public MemoryDataCenterTest {
 protected:
  static constexpr std::uint64_t kQueues = 4;
  static constexpr std::uint64_t kTransientQueue = 3;
  static constexpr std::uint64_t kPriorityQueue = 4;
  static constexpr std::uint64_t kPriorities = 4;

  /// The state of one message, as observed by clients.
  struct Promise {
    std::uint64_t batch = 0;
    bool confirmed = false;
    bool settle_sent = false;
    bool settled = false;      // the settle was confirmed
    bool may_be_lost = false;  // was in a transient queue when the node restarted
    bool gone = false;         // must not reappear: a restart wiped it from a transient queue
    int deliveries = 0;
    int ended_without_ack = 0;
    bool out = false;  // currently delivered and unsettled
    std::int64_t retry_at_ms = 0;
    bool retry_confirmed = false;
  };
  struct Batch {
    std::uint64_t queue = 0;
    std::uint64_t first_seq = 0;
    std::vector<std::string> bodies;
    bool confirmed = false;
  };
  struct Out {
    std::uint64_t queue = 0;
    std::string body;
  };
  using ConsumerKey = std::pair<std::uint64_t, std::uint64_t>;  // peer, consumer
  struct LiveConsumer {
    std::uint64_t queue = 0;
    bool no_ack = false;
    bool cancelled = false;
    std::map<std::uint64_t, Out> out;  // unsettled deliveries, keyed by delivery number
  };

  std::uint64_t pick(std::uint64_t bound) { return random_->below(bound); }

  void start(std::uint64_t seed) {
    random_ = std::make_unique<SeededRandom>(seed);
    disk = storage::FakeDiskDataCenter();
    disk.commit_on_flush = false;
    disk.finish_on_poll = false;
    definitions.clear();
    promises_.clear();
    batches_.clear();
    consumers_.clear();
    waiting_settles_.clear();
    waiting_retries_.clear();
    last_fresh_.clear();
    published_.clear();
    next_seq_ = 1;
    large_ = seed % 2 == 0;
    reserves_ = seed % 5 < 2;
    options.memory_limit = 2 << 20;
    options.free_disk_limit = 0;
    options.checkpoint_wal_bytes = seed % 3 == 0 ? 4000 : 100'000;
    open();
    for (std::uint64_t queue = 1; queue <= kQueues; ++queue) {
      v1::QueueDefinition& definition = definitions.emplace_back(
          define(queue, queue != kTransientQueue, false, queue == 2 ? 5 : kShard));
      if (queue == kPriorityQueue) {
        (*definition.mutable_arguments())["x-max-priority"].set_int_value(kPriorities - 1);
      }
      definitions.erase(definitions.end() - 2);
      center->add_queue(definitions.back());
    }
    session_ = 1;
  }

  // ---- Operations

  std::string new_body(std::uint64_t queue) {
    std::string body = std::to_string(queue) + ":" + std::to_string(++published_[queue]) + ":";
    if (queue == kPriorityQueue) body += std::to_string(pick(kPriorities)) + ":";
    body.resize(body.size() + pick(large_ ? 20'000 : 20), 'x');
    return body;
  }

  void do_publish() {
    // Like a router, resend refused batches before new ones.
    if (std::exchange(refused_, false)) send_again();
    Batch batch;
    batch.queue = 1 + pick(kQueues);
    batch.first_seq = next_seq_;
    // Occasionally publish a very large batch. The node writes a log record for at most 10,000
    // deliveries at a time, so such a batch needs several records.
    const std::uint64_t count = !large_ && pick(60) == 0 ? 1 + pick(12'000) : 1 + pick(8);
    for (std::uint64_t i = 0; i < count; ++i) batch.bodies.push_back(new_body(batch.queue));
    next_seq_ += count;
    send(batch);
  }

  void send(const Batch& batch) {
    v1::ShardPublish message =
        publish_of(batch.bodies, {batch.queue}, batch.queue == 2 ? 5 : kShard);
    if (batch.queue == kPriorityQueue) set_priorities(batch, message);
    message.set_batch_id(++last_batch);
    message.set_producer_id("producer");
    message.set_producer_epoch(session_);
    message.set_first_seq(batch.first_seq);
    std::uint64_t settled_below = next_seq_;
    for (const auto& [id, other] : batches_) {
      if (!other.confirmed) settled_below = std::min(settled_below, other.first_seq);
    }
    message.set_settled_below(std::min(settled_below, batch.first_seq));
    message.set_resumes(resuming_.erase(message.shard()) > 0);
    for (const std::string& body : batch.bodies) promises_[body].batch = last_batch;
    batches_[last_batch] = batch;
    center->on_publish(kRouter, message, joined(batch.bodies));
  }

  static void set_priorities(const Batch& batch, v1::ShardPublish& message) {
    v1::MessageBatch messages;
    EXPECT_TRUE(messages.ParseFromString(message.batch()));
    messages.clear_headers();
    for (std::uint32_t priority = 0; priority < kPriorities; ++priority) {
      messages.add_headers()->mutable_properties()->set_priority(priority);
    }
    for (const std::string& body : batch.bodies) {
      messages.add_header_index(static_cast<std::uint32_t>(priority_of(body)));
    }
    message.set_batch(messages.SerializeAsString());
  }

  /// Resends all unconfirmed batches in order, as a router does after a link reset.
  void send_again() {
    ++session_;
    resuming_ = {kShard, 5};
    std::map<std::uint64_t, Batch> again;
    for (auto& [id, batch] : batches_) {
      if (!batch.confirmed) again[batch.first_seq] = batch;
    }
    std::erase_if(batches_, [](const auto& entry) { return !entry.second.confirmed; });
    for (const auto& [seq, batch] : again) send(batch);
  }

  void do_subscribe() {
    const ConsumerKey key{1 + pick(2), 1 + pick(5)};
    if (consumers_.contains(key)) return;
    LiveConsumer consumer;
    consumer.queue = 1 + pick(kQueues);
    consumer.no_ack = pick(6) == 0;
    Terms terms;
    terms.prefetch = static_cast<std::uint32_t>(pick(6));
    terms.no_ack = consumer.no_ack;
    terms.priority = static_cast<std::int32_t>(pick(2));
    terms.prefetch_bytes = pick(3) == 0 ? 5000 : 0;
    subscribe(key.second, consumer.queue, terms, PeerId{key.first});
    consumers_[key] = consumer;
  }

  void do_unsubscribe() {
    if (consumers_.empty()) return;
    auto at = std::next(consumers_.begin(), static_cast<long>(pick(consumers_.size())));
    const bool requeue = pick(2) == 0;
    unsubscribe(at->first.second, requeue, PeerId{at->first.first});
    if (requeue) end_without_ack(at->second);
    at->second.cancelled = true;
    if (at->second.out.empty()) consumers_.erase(at);
  }

  void end_without_ack(LiveConsumer& consumer) {
    for (const auto& [number, out] : consumer.out) {
      ++promises_[out.body].ended_without_ack;
      promises_[out.body].out = false;
    }
    consumer.out.clear();
  }

  void do_lose_peer() {
    const std::uint64_t peer = 1 + pick(2);
    center->on_peer_lost(PeerId{peer});
    for (auto at = consumers_.begin(); at != consumers_.end();) {
      if (at->first.first != peer) {
        ++at;
        continue;
      }
      end_without_ack(at->second);
      at = consumers_.erase(at);
    }
  }

  void do_settle() {
    if (consumers_.empty()) return;
    auto at = std::next(consumers_.begin(), static_cast<long>(pick(consumers_.size())));
    LiveConsumer& consumer = at->second;
    if (consumer.out.empty()) return;
    auto first = std::next(consumer.out.begin(), static_cast<long>(pick(consumer.out.size())));
    const std::uint64_t low = first->first;
    const std::uint64_t high = low + (pick(4) == 0 ? pick(12'000) : pick(4));
    const auto outcome = static_cast<v1::Outcome>(1 + pick(3));
    const std::uint64_t confirm = pick(2) == 0 ? ++last_confirm_ : 0;
    const std::uint64_t backoff_ms =
        outcome == v1::OUTCOME_REQUEUE && pick(2) == 0 ? 1 + pick(4000) : 0;
    settle(at->first.second, low, high, outcome, confirm, PeerId{at->first.first}, backoff_ms);
    std::vector<std::string> bodies;
    for (auto out = first; out != consumer.out.end() && out->first <= high;) {
      Promise& promise = promises_[out->second.body];
      promise.out = false;
      if (outcome == v1::OUTCOME_REQUEUE) {
        ++promise.ended_without_ack;
        promise.retry_at_ms =
            backoff_ms > 0 ? clock.wall_ms() + static_cast<std::int64_t>(backoff_ms) : 0;
        promise.retry_confirmed = false;
      } else {
        promise.settle_sent = true;
      }
      bodies.push_back(out->second.body);
      out = consumer.out.erase(out);
    }
    if (confirm != 0 && outcome == v1::OUTCOME_REQUEUE) {
      waiting_retries_[confirm] = bodies;
    } else if (confirm != 0) {
      waiting_settles_[confirm] = bodies;
    }
    if (consumer.cancelled && consumer.out.empty()) consumers_.erase(at);
  }

  void do_get() {
    const std::uint64_t queue = 1 + pick(kQueues);
    v1::QueueRequest message;
    message.set_queue_id(queue);
    message.set_request_id(++last_request);
    message.mutable_get()->set_consumer(90);
    message.mutable_get()->set_no_ack(true);
    center->on_queue_request(kRouter, message);
    gets_[last_request] = queue;
  }

  void do_purge() {
    const std::uint64_t queue = 1 + pick(kQueues);
    v1::QueueRequest message;
    message.set_queue_id(queue);
    message.set_request_id(++last_request);
    message.mutable_purge();
    center->on_queue_request(kRouter, message);
    allow_removal(queue);
  }

  /// Reserves or removes a few of the newer messages, or only ends a reservation.
  void do_take() {
    const std::uint64_t queue = 1 + pick(kQueues);
    const std::uint64_t first = 1 + published_[queue] - pick(published_[queue] / 2 + 1);
    const bool removes = pick(8) == 0;
    send_take(queue, removes ? v1::TakeMessages::ACTION_REMOVE : v1::TakeMessages::ACTION_RESERVE,
              1 + pick(2), {first, first + pick(12) - 1});
    if (removes) allow_removal(queue);
  }

  /// The model does not know which messages a purge removes. Allows any message of this queue to
  /// disappear unless a consumer holds it.
  void allow_removal(std::uint64_t queue) {
    for (auto& [body, promise] : promises_) {
      if (queue_of(body) == queue && !promise.out) promise.settle_sent = true;
    }
  }

  void do_restart() {
    for (auto& [body, promise] : promises_) {
      promise.out = false;
      if (!promise.retry_confirmed) promise.retry_at_ms = 0;
      if (queue_of(body) != kTransientQueue) continue;
      promise.may_be_lost = true;
      promise.gone = promise.gone || promise.confirmed;
    }
    consumers_.clear();
    waiting_settles_.clear();
    waiting_retries_.clear();
    gets_.clear();
    open();
    send_again();
  }

  static std::uint64_t queue_of(const std::string& body) { return body[0] - '0'; }
  static std::uint64_t priority_of(const std::string& body) {
    return queue_of(body) == kPriorityQueue ? std::stoull(body.substr(body.find(':', 2) + 1)) : 0;
  }
  /// Returns a key for the message's queue and priority, within which order is guaranteed.
  static std::uint64_t lane_key(const std::string& body) {
    return queue_of(body) * 10 + priority_of(body);
  }
  static std::uint64_t number_of(const std::string& body) { return std::stoull(body.substr(2)); }

  // ---- Output checks

  void check_message(const SeenMessage& message, std::uint64_t queue, bool no_ack) {
    const auto at = promises_.find(message.body);
    ASSERT_NE(at, promises_.end()) << "a message that nobody sent";
    Promise& promise = at->second;
    ASSERT_EQ(queue_of(message.body), queue);
    ASSERT_FALSE(promise.settled) << message.body.substr(0, 8) << " was durably settled";
    ASSERT_FALSE(promise.out) << message.body.substr(0, 8) << " is with another consumer";
    ASSERT_FALSE(promise.gone);
    ASSERT_GE(clock.wall_ms(), promise.retry_at_ms) << "delivered during its retry backoff";
    promise.retry_at_ms = 0;
    ASSERT_TRUE(message.redelivered || promise.deliveries == 0)
        << message.body.substr(0, 8) << " was delivered before and is not flagged";
    ASSERT_LE(message.delivery_count, static_cast<std::uint32_t>(promise.ended_without_ack));
    if (!message.redelivered && !reserves_) {
      // Deliveries to different consumers within one loop iteration have no defined order.
      const std::uint64_t lane = lane_key(message.body);
      ASSERT_GT(number_of(message.body), last_fresh_[lane]) << "not in order";
      iteration_fresh_[lane] = std::max(iteration_fresh_[lane], number_of(message.body));
    }
    ++promise.deliveries;
    promise.out = !no_ack;
    if (no_ack) promise.settle_sent = true;
  }

  void check_output() {
    for (const v1::ShardConfirm& confirm : output->confirms) {
      const auto batch = batches_.find(confirm.batch_id());
      if (confirm.has_error()) refused_ = true;
      if (batch == batches_.end() || confirm.has_error()) continue;
      batch->second.confirmed = true;
      for (const std::string& body : batch->second.bodies) promises_[body].confirmed = true;
    }
    output->confirms.clear();
    for (auto& delivered : std::exchange(output->deliveries, {})) {
      const auto at = consumers_.find({delivered.peer.value, delivered.delivery.consumer()});
      ASSERT_NE(at, consumers_.end());
      std::map<std::uint64_t, std::uint64_t> before;
      for (const SeenMessage& message : delivered.messages) {
        std::uint64_t& last = before[lane_key(message.body)];
        ASSERT_TRUE(reserves_ || number_of(message.body) > last) << "not in order";
        last = number_of(message.body);
        check_message(message, at->second.queue, at->second.no_ack);
        if (HasFatalFailure()) return;
        if (!at->second.no_ack) {
          ASSERT_TRUE(
              at->second.out.emplace(message.number, Out{at->second.queue, message.body}).second);
        }
      }
    }
    for (const auto& [peer, event] : output->events) {
      if (!event.has_settle_ok()) continue;
      for (const std::string& body : waiting_settles_[event.settle_ok().confirm_id()]) {
        promises_[body].settled = true;
      }
      for (const std::string& body : waiting_retries_[event.settle_ok().confirm_id()]) {
        promises_[body].retry_confirmed = true;
      }
    }
    output->events.clear();
    for (const auto& replied : output->replies) {
      for (const SeenMessage& message : replied.messages) {
        check_message(message, gets_[replied.reply.request_id()], true);
      }
    }
    output->replies.clear();
    for (const auto& [lane, last] : std::exchange(iteration_fresh_, {})) {
      last_fresh_[lane] = std::max(last_fresh_[lane], last);
    }
  }

  void step() {
    switch (pick(16)) {
      case 0:
      case 1:
      case 2:
        return do_publish();
      case 3:
        if (reserves_) return do_take();
        return do_publish();
      case 4:
      case 5:
        return do_subscribe();
      case 6:
        return do_unsubscribe();
      case 7:
      case 8:
      case 9:
      case 10:
        return do_settle();
      case 11:
        if (pick(8) == 0) return do_lose_peer();
        return do_get();
      case 12:
        if (pick(10) == 0) return do_purge();
        return send_again();
      case 13:
        return tick();
      case 14:
        if (pick(6) == 0) do_restart();
        return;
      default:
        disk.store_result = pick(8) == 0 ? Status(Code::kNoSpace, "full") : Status();
        return;
    }
  }

  /// Checks that the virtual host's byte counter equals the sum over its queues.
  void check_bytes() {
    v1::QueueRequest message;
    message.mutable_vhost_bytes()->add_vhosts("");
    message.mutable_vhost_bytes()->add_vhosts("other");
    const v1::QueueReply reply = request(message).reply;
    ASSERT_EQ(reply.vhost_bytes().bytes_size(), 2);
    std::uint64_t bytes = 0;
    for (std::uint64_t queue = 1; queue <= kQueues; ++queue) bytes += status(queue).bytes();
    ASSERT_EQ(reply.vhost_bytes().bytes(0), bytes);
    ASSERT_EQ(reply.vhost_bytes().bytes(1), 0u);
  }

  void run_random_iteration() {
    center->end_iteration(clock.now(), clock.wall_ms());
    disk.flush();
    disk.commit(pick(6));
    disk.finish(pick(4));
    for (const storage::Committed& committed : disk.poll()) {
      center->on_committed(committed.shard, committed.up_to);
    }
  }

  std::ptrdiff_t count_unconfirmed_batches() const {
    return std::ranges::count_if(batches_,
                                 [](const auto& batch) { return !batch.second.confirmed; });
  }

  /// Consumes all remaining messages and checks that none was lost, duplicated or reordered.
  void drain() {
    disk.commit_on_flush = true;
    disk.finish_on_poll = true;
    disk.store_result = {};
    disk.commit();
    for (int i = 0; i < 30; ++i) tick(std::chrono::seconds(1));
    check_output();
    ASSERT_EQ(center->state().blocked_reason(), "") << center->state().ShortDebugString();
    // Resending may hit the memory limit, so it can take several rounds. Each must make progress.
    while (const std::ptrdiff_t before = count_unconfirmed_batches()) {
      send_again();
      for (int i = 0; i < 20; ++i) tick();
      check_output();
      if (HasFatalFailure()) return;
      ASSERT_LT(count_unconfirmed_batches(), before) << center->state().ShortDebugString();
    }
    for (std::uint64_t peer : {1u, 2u}) center->on_peer_lost(PeerId{peer});
    for (auto& [key, consumer] : consumers_) end_without_ack(consumer);
    consumers_.clear();
    gets_.clear();
    for (std::uint64_t queue = 1; queue <= kQueues; ++queue) {
      subscribe(queue, queue, {}, PeerId{9});
      consumers_[{9, queue}] = LiveConsumer{queue, false, false, {}};
    }
    for (int i = 0; i < 100; ++i) tick();
    std::map<std::uint64_t, std::uint64_t> last;
    std::uint64_t priority = kPriorities;
    std::set<std::string> remaining;
    for (const auto& delivered : output->deliveries) {
      for (const SeenMessage& message : delivered.messages) {
        ASSERT_TRUE(remaining.insert(message.body).second)
            << "twice: " << message.body.substr(0, 8);
        const std::uint64_t lane = lane_key(message.body);
        ASSERT_GT(number_of(message.body), last[lane]) << "not in order";
        last[lane] = number_of(message.body);
        if (queue_of(message.body) != kPriorityQueue) continue;
        ASSERT_LE(priority_of(message.body), priority);
        priority = priority_of(message.body);
      }
    }
    check_output();
    if (HasFatalFailure()) return;
    for (const auto& [body, promise] : promises_) {
      ASSERT_TRUE(promise.confirmed || promise.may_be_lost)
          << body.substr(0, 8) << ' ' << center->state().ShortDebugString();
      if (promise.settle_sent || promise.may_be_lost) continue;
      ASSERT_TRUE(remaining.contains(body)) << "lost: " << body.substr(0, 8);
    }
    ASSERT_EQ(center->state().ready(), 0u);
    ASSERT_EQ(center->state().unacked(), remaining.size());
  }

  std::unique_ptr<SeededRandom> random_;
  std::map<std::string, Promise> promises_;
  std::map<std::uint64_t, Batch> batches_;
  std::map<ConsumerKey, LiveConsumer> consumers_;
  // The bodies of the messages whose settle or retry is not yet confirmed, keyed by confirm id.
  std::map<std::uint64_t, std::vector<std::string>> waiting_settles_;
  std::map<std::uint64_t, std::vector<std::string>> waiting_retries_;
  std::map<std::uint64_t, std::uint64_t> gets_;  // queue id by request id
  // The highest message number delivered without the redelivered flag, per queue and priority.
  std::map<std::uint64_t, std::uint64_t> last_fresh_;
  std::map<std::uint64_t, std::uint64_t> iteration_fresh_;
  std::map<std::uint64_t, std::uint64_t> published_;  // message count per queue
  std::uint64_t next_seq_ = 1;
  std::uint64_t session_ = 1;
  std::uint64_t last_confirm_ = 0;
  bool large_ = false;
  bool reserves_ = false;  // later messages may then pass reserved ones
  bool refused_ = false;
  // The shards whose next publish sets `resumes`, which asks the node to accept batches again after
  // a refusal.
  std::set<std::uint32_t> resuming_;
};

TEST_F(MemoryDataCenterProperty, KeepsGuaranteesAcrossCrashesAndCheckpoints) {
  recounts = true;
  for (std::uint64_t seed = 1; seed <= (is_soak() ? 150 : 30) * effort(); ++seed) {
    std::cout << "seed " << seed << std::endl;
    SCOPED_TRACE("seed " + std::to_string(seed));
    start(seed);
    for (int i = 0; i < 400 && !HasFatalFailure(); ++i) {
      step();
      if (HasFatalFailure()) return;
      if (pick(3) > 0) run_random_iteration();
      check_output();
      if (i % 4 == 0) check_bytes();
      output->replies.clear();
    }
    if (HasFatalFailure()) return;
    drain();
    if (HasFatalFailure()) return;
  }
}

}  // namespace
}  // namespace segue::node
