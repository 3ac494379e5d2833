#pragma once

#include <cstdint>
#include <list>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "router/protocols/mqtt/delivery/backlog.h"
#include "router/protocols/mqtt/delivery/in_flight.h"
#include "router/protocols/mqtt/delivery/retained_reader.h"
#include "router/protocols/mqtt/session/session_queue.h"
#include "router/protocols/mqtt/session/subscription_table.h"
#include "router/wire/delivered_batch.h"

namespace segue::router::mqtt {

/// Sends retained messages and the deliveries of a connection's consumers as PUBLISH packets. A
/// delivery waits here, unsettled, while the client or its socket cannot take it. The consumers'
/// prefetch limits bound these deliveries. Not thread-safe.
class Deliveries {
 public:
  struct Parts {
    const SessionQueue& queue;
    SubscriptionTable& subscriptions;
    RetainedReader& retained;
    Backlog& backlog;
    InFlight& in_flight;
    SessionRecord& record;
  };

  Deliveries(Context& context, const Parts& parts) : context_(context), parts_(parts) {}

  void add(DeliveredBatch batch);
  /// Sends as many messages as possible.
  void send();
  /// Returns true if send() must wait until the socket has taken some output.
  bool output_is_full() const;
  /// Returns true if no message waits to be sent.
  bool empty() const { return unsent_.empty() && !parts_.retained.has_messages(); }
  /// Returns the unsent deliveries to their queues.
  void release_all();
  /// Adds the filters whose retained messages may not have reached the client.
  void describe(v1::MqttSessionRecord& record) const;
  /// Adds the messages that were dropped.
  void describe(v1::MqttConnection& connection) const;
  std::uint64_t memory_bytes() const { return unsent_bytes_ + parts_.retained.memory_bytes(); }

 private:
  struct Unsent {
    DeliveredBatch batch;
    std::uint32_t next = 0;  // the index of the first unsent message
  };
  struct Outgoing {
    const Message& message;
    BodyView payload;
    InFlight::Source source;
    std::uint8_t qos;
    bool retain;
    bool duplicate;
    std::string_view id_properties;
  };

  /// Converts a header, and charges the work to the connection's turn.
  const Message& convert(std::string_view header);
  /// These return kRetryLater if a message must wait.
  Step send_scans();
  /// Sends the deliveries that precede a Backlog mark.
  Step send_backlog(std::uint64_t mark);
  Step send_retained(RetainedReader::Scan& scan);
  /// Stops at the Backlog mark `until`, if there is one.
  Step send_batch(Unsent& unsent, std::optional<std::uint64_t> until = {});
  Step send_message(const Unsent& unsent, const Subscription* shared);
  Step write(const Outgoing& outgoing);
  /// Returns the packet with a topic alias, if the client accepts one and the packet still fits.
  /// `properties` receives the storage for its properties.
  PacketWriter::Delivery with_alias(const PacketWriter::Delivery& packet, std::string& properties);
  /// Lifts the consumer's prefetch limit above the Receive Maximum, which QoS 0 ignores.
  void widen_prefetch(std::uint64_t consumer);
  /// Undoes that for all consumers. A message that cannot be sent would hold delivery memory.
  void narrow_prefetch();
  void set_prefetch(std::uint64_t consumer, std::uint32_t count);
  void settle(const InFlight::Source& source, v1::Outcome outcome);
  void count_discard(std::uint64_t& metric, const char* reason);
  /// Reports to the running traces that the next message is dropped. Its node sees only an ack.
  void trace_discard(const Unsent& unsent, const char* reason) const;
  void release_first();

  Context& context_;
  const Parts parts_;
  std::list<Unsent> unsent_;
  std::uint64_t unsent_bytes_ = 0;
  std::set<std::uint64_t> widened_;  // see widen_prefetch()
  std::uint64_t discarded_ = 0;
  const char* discard_reason_ = "";  // of the latest dropped message
  std::map<std::string, std::uint16_t, std::less<>> topic_aliases_;
  /// The filters whose retained messages may be unacknowledged. Cleared once all are acknowledged.
  std::set<std::string> retained_filters_;
};

}  // namespace segue::router::mqtt
