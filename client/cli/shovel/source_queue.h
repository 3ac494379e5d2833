#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "client/cli/shovel/amqp_link.h"
#include "client/cli/shovel/shovel_output.h"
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
  /// Takes no messages while the queue has another consumer.
  bool yields = false;
  /// Set for a stream: the offset of the next message to copy.
  std::optional<std::int64_t> offset = {};
};

struct ShovelProgress {
  std::string queue;
  std::uint64_t moved = 0;    // confirmed by the destination, and acknowledged at the source
  std::uint64_t refused = 0;  // held unacknowledged, so that they stay at the source
  /// The source's ready messages at the last count.
  std::optional<std::uint64_t> ready = {};
  std::uint32_t other_consumers = 0;  // whose unacknowledged messages no count includes
  std::string problem = {};           // why messages are not being moved
};

/// The consuming half of a shovel, for one queue on its own channel. Acknowledges a message only
/// after the destination has confirmed it. Not thread-safe.
class SourceQueue {
 public:
  /// At most `window` messages are unacknowledged. `output` must outlive this object.
  SourceQueue(ShovelRoute route, AmqpLink::Channel channel, std::uint16_t window,
              ShovelOutput& output)
      : route_(std::move(route)),
        channel_(channel),
        window_(window),
        output_(output),
        progress_{route_.queue} {}

  /// Starts to consume on `link`, which must stay valid until the next call. Null means that the
  /// connection is lost.
  void set_link(AmqpLink* link);
  void on_event(AmqpLink::Event& event, TimePoint now);
  void on_outcome(ShovelOutput::Message message, ShovelOutput::Outcome outcome,
                  const std::string& reason);
  /// Sends the acknowledgements that on_outcome() has collected.
  void flush();
  /// Counts the queue again. With `retries`, also sends the refused messages again and reopens a
  /// closed channel. Call about once per second.
  void on_tick(TimePoint now, bool retries);
  /// Stops taking messages. Once all have their outcome, counts the queue a last time. Call
  /// repeatedly until is_stopped().
  void stop();

  /// Returns true once the backlog that the queue had at the start has been taken, or cannot be.
  bool is_drained() const;
  bool is_stopped() const { return state_ == State::kStopped || state_ == State::kClosed; }
  const ShovelProgress& progress() const { return progress_; }
  std::size_t refused_bytes() const { return refused_bytes_; }

 private:
  enum class State { kClosed, kOpening, kProbing, kMoving, kSettling, kCounting, kStopped };

  void on_counted(std::uint64_t ready, std::uint32_t consumers, TimePoint now);
  void on_closed(AmqpLink::Event& event);
  bool is_yielding() const { return route_.yields && progress_.other_consumers > 0; }
  bool is_recovering() const { return recovery_ticks_ > 0; }
  void update_subscription();
  void take(AmqpLink::Event& delivery, TimePoint now);
  void hold(ShovelOutput::Message message);
  void count();
  void pull();
  void forget_deliveries();

  ShovelRoute route_;
  const AmqpLink::Channel channel_;
  const std::uint16_t window_;
  ShovelOutput& output_;
  AmqpLink* link_ = nullptr;
  State state_ = State::kClosed;
  ShovelProgress progress_;
  /// Maps delivery tags, including those of `refused_`, to their offsets in a stream.
  std::map<std::uint64_t, std::optional<std::int64_t>> unacked_;
  std::uint64_t ack_through_ = 0;  // the tag of the next cumulative acknowledgement, or 0
  std::vector<ShovelOutput::Message> refused_;
  std::size_t refused_bytes_ = 0;
  /// How many more messages make up the first backlog. Unset until the queue has been counted.
  std::optional<std::uint64_t> backlog_;
  TimePoint active_at_{};  // when a message last arrived or awaited its outcome
  TimePoint counted_at_{};
  TimePoint flowing_at_{};  // like `active_at_`, but independent of the counts
  int awaited_counts_ = 0;
  int recovery_ticks_ = 0;  // on_tick() calls left before subscribing again after a reconnect
  bool subscribed_ = false;
  bool cancelling_ = false;
  bool took_since_count_ = false;
  bool awaits_get_ = false;
  bool found_empty_ = false;  // the last basic.get had no message
  /// The destination is full, so later messages wait behind the refused ones to keep their order.
  bool blocked_ = false;
  bool failed_ = false;  // the broker has closed the channel
  /// The broker has closed the channel while it held refused messages. It stays closed, because
  /// each further redelivery would bring those messages closer to a delivery limit.
  bool abandoned_ = false;
};

}  // namespace segue::cli
