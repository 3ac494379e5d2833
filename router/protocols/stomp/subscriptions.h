#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "router/protocols/stomp/context.h"
#include "router/wire/delivered_batch.h"

namespace segue::router::stomp {

/// A connection's subscriptions, their deliveries and their acknowledgements. Each subscription is
/// a consumer. A function that takes a frame also adds its receipt. Not thread-safe.
class Subscriptions {
 public:
  /// An ACK or a NACK.
  struct Acknowledgement {
    std::uint64_t consumer;
    std::uint64_t tag;
    v1::Outcome outcome;
  };

  explicit Subscriptions(Context& context) : context_(context) {}

  /// Returns PublishOrder::must_wait() for a SUBSCRIBE or an UNSUBSCRIBE.
  bool must_wait(const Frame& frame) const;
  /// Returns kRetryLater if the frame must be repeated after a request.
  Result<Step> subscribe(const Frame& frame);
  Status unsubscribe(const Frame& frame);
  /// Replaces a `reply-to` that stands for one of this connection's queues. Returns kRetryLater if
  /// that must be repeated after a request, which creates the queue.
  Result<Step> resolve_reply_to(std::string& reply_to);

  void on_delivery(const DeliveredBatch& delivery);
  void on_cancelled(const v1::ConsumerCancelled& notice);
  /// Fails unless the frame names a message that awaits its acknowledgement.
  Result<Acknowledgement> read_acknowledgement(const Frame& frame) const;
  /// Does nothing for a message that has been settled since read_acknowledgement().
  void settle(const Acknowledgement& acknowledgement);

  /// Forgets the ended subscriptions, and requeues their unacknowledged messages. Requires that no
  /// transaction holds an Acknowledgement.
  void release_ended();
  /// Requeues all unacknowledged deliveries. Requires stop(), and that no ACK can follow.
  void release_all();
  /// Cancels the consumers of a connection that closes. Their messages can still be settled.
  void stop();
  void clear();

  void describe(v1::ChannelDescription& channel) const;
  std::uint64_t memory_bytes() const;

 private:
  enum class AckMode { kAuto, kCumulative, kIndividual };
  struct Subscription {
    /// As in RabbitMQ, "T_" and the id, or else "Q_" and the destination.
    std::string name;
    AckMode mode = AckMode::kAuto;
    std::optional<std::string> topic = {};
    std::string queue = {};
    /// Added to the consumer's tags, so that message ids differ from those of an earlier
    /// subscription with the same name.
    std::uint64_t tag_offset = 0;
    RangeSet unsettled = {};
    bool cancelling = false;
    bool is_unsubscribed = false;  // the client has ended it
  };
  using Callback = std::function<void()>;

  Result<v1::Request> consume_request(const Frame& frame, AckMode mode);
  /// Starts the consumer, and then calls `done`.
  void consume(Subscription subscription, v1::Request request, const Callback& done,
               const Callback& failed = {});
  /// Declares and binds the queue of a subscription to a topic or an exchange, and consumes it.
  void consume_bound(Subscription subscription, const Destination& destination, v1::Request declare,
                     v1::Request request, Callback done);
  void cancel(std::uint64_t consumer, const Callback& done);
  void end(std::uint64_t consumer);
  void release(std::uint64_t consumer, Subscription& subscription, bool in_order);
  /// Parses a serialized header into `header`, and returns the lines that its messages have in
  /// common.
  std::string convert_header(std::string_view serialized, v1::MessageHeader& header) const;

  Context& context_;
  std::map<std::uint64_t, Subscription> consumers_;            // including the ended ones
  std::map<std::string, std::uint64_t, std::less<>> by_name_;  // without the ended ones
  std::vector<std::uint64_t> ended_;
  std::string direct_reply_name_;  // of the subscription to amq.rabbitmq.reply-to
  /// As in RabbitMQ, a prefetch-count also applies to later subscriptions that have none.
  std::uint32_t prefetch_count_ = 0;
  std::uint64_t deliveries_ = 0;
  std::uint64_t unsettled_ranges_ = 0;
  bool stopped_ = false;
};

}  // namespace segue::router::stomp
