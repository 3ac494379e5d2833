#pragma once

#include <cstdint>
#include <map>

#include "router/protocols/amqp/channel.h"

namespace segue::router::amqp {

/// The channels of one connection. Passes each frame and each session event to its channel. Not
/// thread-safe.
class ChannelTable {
 public:
  explicit ChannelTable(Context& context) : context_(context) {}

  /// Requires a channel number other than 0.
  void on_frame(const Frame& frame);
  void on_delivery(const DeliveredBatch& batch);
  /// Ignores frames that concern the whole connection.
  void on_session_frame(const v1::RouterFrame& frame, const SharedBytes& bodies);
  /// Runs the runnable channels, until none is left or the connection's turn ends.
  void run();
  /// Calls Channel::stop_consuming() on every channel.
  void stop_consuming(bool input_ended);
  /// Destroys all channels. Requires that the session has been dropped.
  void clear();

  /// Returns true if no command and no publish is outstanding.
  bool idle() const;
  /// Returns true if Channel::may_defer_settlements() is true for any channel.
  bool may_defer_settlements() const;
  std::size_t size() const { return channels_.size(); }
  bool contains(ChannelNumber number) const { return channels_.contains(number); }
  std::uint64_t memory_bytes() const;
  /// Adds the open channels to the channel_details of `session`.
  void describe(v1::SessionDescription& session) const;

 private:
  /// Returns null if the consumer has ended.
  Consumers* consumers_of(std::uint64_t consumer);
  /// Closes the channel of a delivery that was not acknowledged in time.
  void on_timed_out(const v1::ConsumerCancelled& notice);

  Context& context_;
  std::map<ChannelNumber, Channel> channels_;
};

}  // namespace segue::router::amqp
