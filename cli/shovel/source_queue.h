#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "cli/shovel/amqp_link.h"
#include "cli/shovel/destination_queue.h"
#include "cli/shovel/shovel_output.h"
#include "common/base/clock.h"

namespace segue::cli {

/// One queue that a shovel empties.
struct ShovelRoute {
  std::string queue;
  AmqpTarget target;
  /// Fetches the messages with basic.get. An auto-delete queue needs this, or the end of the
  /// shovel's consumer would delete it together with its remaining messages. If unset, the shovel
  /// asks the broker.
  std::optional<bool> pulls = {};
  /// Set for a stream: the offset of the next message to copy.
  std::optional<std::int64_t> offset = {};
  /// If set, the message at `offset` was copied earlier, and its body had this hash. Another body
  /// shows that the stream was deleted and declared again, so that the offset means nothing.
  std::optional<std::uint64_t> copied_hash = {};
  /// If true, the source is Segue, and remembers a stream's offset under the consumer tag.
  bool stores_position = false;
  /// Messages of a stream with this AmqpMessage::origin() are not copied.
  std::string skipped_origin = {};
  std::string consumer_tag = "segue-shovel";
  std::uint16_t window = 1000;  // the most unacknowledged messages
  /// If false, the queue is only counted.
  bool takes_messages = true;
  /// If set, takes no messages while the queue has more than this many other consumers.
  std::optional<std::uint32_t> tolerated_consumers = {};
  /// True for RabbitMQ's quorum queues, which count a cancelled consumer until it has settled its
  /// deliveries, and for a moment longer.
  bool counts_cancelled_consumer = false;
  /// How often the source redelivers a message before it discards it, if it has such a limit.
  std::int64_t delivery_limit = 20;
  /// If set, limits the backlog in the queue that `target` names.
  std::optional<DestinationLimits> limits = {};
};

struct ShovelProgress {
  std::string queue;
  std::uint64_t moved = 0;    // confirmed by the destination, and acknowledged at the source
  std::uint64_t refused = 0;  // held unacknowledged, so that they stay at the source
  /// The source's ready messages at the last count.
  std::optional<std::uint64_t> ready = {};
  /// The consumers beyond the tolerated ones. No count includes their unacknowledged messages.
  std::uint32_t other_consumers = 0;
  std::string problem = {};  // why messages are not being moved
};

/// The consuming half of a shovel, for one queue on its own channel. Acknowledges a message only
/// after the destination has confirmed it. Not thread-safe.
///
/// To slow down, it delays its acknowledgements, and then cancels its consumer. It thus takes only
/// messages that it can pass on, because a requeue would count towards a delivery limit.
class SourceQueue {
 public:
  /// Uses `channel` on both connections. `output` must outlive this object.
  SourceQueue(ShovelRoute route, AmqpLink::Channel channel, ShovelOutput& output)
      : route_(std::move(route)),
        channel_(channel),
        output_(output),
        destination_(channel),
        progress_{route_.queue} {}

  /// Changes the route's settings, but keeps its offset and its method of fetching. A route with
  /// another queue requires is_reusable().
  void set_route(ShovelRoute route);
  /// Stops taking messages and counting, until the next set_route().
  void retire();
  bool is_reusable() const;

  /// Starts to consume on `link`, which must stay valid until the next call. Null means that the
  /// connection is lost.
  void set_link(AmqpLink* link);
  DestinationQueue& destination() { return destination_; }
  void on_event(AmqpLink::Event& event, TimePoint now);
  void on_outcome(ShovelOutput::Message message, ShovelOutput::Outcome outcome,
                  const std::string& reason);
  /// Sends the acknowledgements that on_outcome() has collected, and starts or stops consuming.
  void flush(TimePoint now);
  /// Counts the queue again, but an idle one only after `idle_interval`. With `retries`, also sends
  /// the refused messages again and reopens a closed channel. Call about once per second.
  void on_tick(TimePoint now, bool retries, Duration idle_interval);
  /// Frees the bodies of the messages that the destination has refused for their own sake. They
  /// stay at the source, and are not retried.
  void free_refused();
  /// Stops taking messages. Once all have their outcome, counts the queue a last time. Call
  /// repeatedly until is_stopped().
  void stop();

  /// Returns true once the backlog that the queue had at the start has been taken, or cannot be.
  bool is_drained() const;
  bool is_stopped() const { return state_ == State::kStopped || state_ == State::kClosed; }
  bool takes_messages() const { return route_.takes_messages; }
  bool is_retired() const { return retired_; }
  const ShovelProgress& progress() const { return progress_; }
  std::size_t refused_bytes() const { return refused_bytes_; }

 private:
  enum class State { kClosed, kOpening, kProbing, kMoving, kSettling, kCounting, kStopped };

  void on_counted(std::uint64_t ready, std::uint32_t consumers, TimePoint now);
  void on_closed(AmqpLink::Event& event);
  bool is_yielding() const { return route_.tolerated_consumers && progress_.other_consumers > 0; }
  bool is_recovering() const { return recovery_ticks_ > 0; }
  bool wants_messages() const;
  /// Returns how many messages may be unacknowledged without overfilling the destination.
  std::uint64_t room() const;
  void acknowledge(TimePoint now);
  void update_subscription(TimePoint now);
  void take(AmqpLink::Event& delivery, TimePoint now);
  void forward(ShovelOutput::Message message);
  void retry_all();
  /// Returns the number of messages that have no outcome yet.
  std::size_t in_flight() const { return unacked_.size() - refused_.size() - confirmed_.size(); }
  void keep_refused(ShovelOutput::Message message);
  void count();
  void pull();
  /// Returns how many refused messages the source would discard at its delivery limit, if they
  /// were requeued `requeues` more times.
  std::uint64_t count_discarded_after(std::int64_t requeues) const;
  void forget_deliveries();
  void forget_channel();

  ShovelRoute route_;
  const AmqpLink::Channel channel_;
  ShovelOutput& output_;
  DestinationQueue destination_;
  AmqpLink* link_ = nullptr;
  State state_ = State::kClosed;
  ShovelProgress progress_;
  /// Maps delivery tags, including those of `refused_`, to their offsets in a stream.
  std::map<std::uint64_t, std::optional<std::int64_t>> unacked_;
  std::deque<std::uint64_t> confirmed_;  // the tags that wait for their acknowledgement
  std::size_t slots_ = 0;                // the size that the subscription lets `unacked_` reach
  std::vector<ShovelOutput::Message> refused_;
  std::size_t refused_bytes_ = 0;
  /// How many more messages make up the first backlog. Unset until the queue has been counted.
  std::optional<std::uint64_t> backlog_;
  TimePoint active_at_{};  // when a message last arrived or awaited its outcome
  TimePoint counted_at_{};
  TimePoint flowing_at_{};  // like `active_at_`, but independent of the counts
  TimePoint acked_at_{};
  TimePoint had_room_at_{};
  Duration idle_interval_{};  // from on_tick()
  int awaited_counts_ = 0;
  int recovery_ticks_ = 0;  // on_tick() calls left before subscribing again after a reconnect
  bool retired_ = false;
  bool subscribed_ = false;
  bool cancelling_ = false;
  bool took_since_count_ = false;
  bool awaits_get_ = false;
  bool found_empty_ = false;  // the last basic.get had no message
  /// The destination is full, so later messages wait behind the refused ones to keep their order.
  bool blocked_ = false;
  /// The size of the first blocked message, if it waits for room under the destination's byte
  /// limit.
  std::optional<std::uint64_t> awaited_bytes_;
  bool retry_succeeded_ = false;
  bool is_full_ = false;  // the destination has had no room for some time
  bool failed_ = false;   // the broker has closed the channel
  /// A message that cannot be moved has returned to the source. The queue is left alone, because
  /// each further redelivery would bring that message closer to a delivery limit.
  bool abandoned_ = false;
};

}  // namespace segue::cli
