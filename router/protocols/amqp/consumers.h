#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "router/protocols/amqp/context.h"
#include "router/wire/delivered_batch.h"
#include "router/wire/delivery_tags.h"

namespace segue::router::amqp {

/// The consumers of one channel. The session core enforces their prefetch limits. Not thread-safe.
class Consumers {
 public:
  /// The references must outlive this object.
  Consumers(Context& context, ChannelNumber channel, DeliveryTags& tags)
      : context_(context), channel_(channel), tags_(tags) {}
  ~Consumers() { context_.services.requesters.erase(reply_address_); }
  Consumers(const Consumers&) = delete;
  Consumers& operator=(const Consumers&) = delete;

  /// Implements basic.qos.
  void set_prefetch(std::uint32_t count, bool global);
  /// Returns the request that implements basic.consume, or the error that prevents it.
  Status make_request(const Method& consume, const std::string& queue, v1::Request& request);
  /// Registers the consumer that the request has started, and returns its tag.
  const std::string& on_started(const Method& consume, const std::string& queue,
                                const v1::ConsumeOk& started);
  /// Returns the address of the direct reply-to consumer, or an empty string if there is none.
  const std::string& reply_address() const { return reply_address_; }

  /// Writes a message that was published to reply_address() in `vhost`. Returns false if it must
  /// pass through the reply queue, as all later ones then must, to stay in order. Set
  /// `follows_publishes` if the sender's channel has unconfirmed publishes, which the message must
  /// not overtake.
  bool take_reply(std::string_view vhost, std::string_view serialized_header,
                  const v1::MessageHeader& header, std::string_view body, bool follows_publishes);

  /// These cancel consumers. They return kDone once that is complete. Otherwise the channel becomes
  /// runnable later, and must call again.
  ///
  /// After cancel(), the successor of a single active consumer starts at once. After cancel_all(),
  /// it waits for the requeued deliveries.
  Step cancel(std::string_view tag);
  Step cancel_all();
  /// Returns the scope of cancel(), which is valid until the consumers change.
  OperationScope scope_of_cancel(std::string_view tag) const;
  /// Handles a cancellation by the broker.
  void on_cancelled(std::uint64_t number);
  /// Stops writing to the client, because the broker has closed the channel.
  void mute() { muted_ = true; }

  void on_delivery(const DeliveredBatch& delivery);

  std::uint64_t memory_bytes() const { return sizeof(Consumer) * 4 * consumers_.size(); }
  /// Sets the number of consumers and the prefetch limits in `channel`.
  void describe(v1::ChannelDescription& channel) const;

 private:
  struct Consumer {
    std::string tag;
    std::string queue;
    bool no_ack;
    bool reports_count;  // adds x-delivery-count, as a quorum queue does
    bool cancelling = false;
  };

  void write(const DeliveredBatch& delivery);
  void start_cancel(std::uint64_t number, bool hand_over);
  void remove(std::uint64_t number);

  Context& context_;
  const ChannelNumber channel_;
  DeliveryTags& tags_;
  std::uint32_t own_limit_ = 0;  // for the consumers that start from now on; 0 means none
  std::uint32_t shared_limit_ = 0;
  std::map<std::uint64_t, Consumer> consumers_;  // by number
  std::map<std::string, std::uint64_t, std::less<>> numbers_;
  std::string starting_tag_;  // of the consumer whose request is under way
  std::uint64_t reply_consumer_ = 0;
  std::string reply_address_;
  std::size_t requests_ = 0;
  bool muted_ = false;
};

/// Returns true if redeliveries from the queue have the header x-delivery-count.
bool reports_delivery_count(const Context& context, const std::string& queue);

/// Returns true if the queue exists and is a stream.
bool names_stream(const Context& context, std::string_view queue);

}  // namespace segue::router::amqp
