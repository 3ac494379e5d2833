#pragma once

#include <cstdint>

namespace segue::router {

/// The behaviour in which a client protocol may differ from the native one.
struct Dialect {
  /// Each reply consumer has its own reply queue, instead of one for the session.
  bool reply_queue_per_consumer = false;
  /// Each delivery repeats its header, so headers count towards the consumer's window.
  bool repeats_headers = false;
  /// The protocol reports an expired consumer timeout itself, also for gets. The node pauses the
  /// consumer meanwhile.
  bool reports_timeouts = false;
  /// The argument x-consumer-timeout applies only to queues, and not to consumers.
  bool timeout_only_on_queues = false;
  /// Earlier unroutable messages are confirmed before a mandatory one is returned.
  bool confirms_before_return = false;
  /// The client can replace its token, so the session stays open when that expires.
  bool replaces_tokens = false;
  /// Only an impersonator may publish with the user_id of another user, as in RabbitMQ. Otherwise
  /// an administrator may, too.
  bool strict_user_id = false;
  /// The router composes all requests of the session, and keeps the client's state in internal
  /// queues and bindings. The session needs no permission for those.
  bool uses_internal_queues = false;
  /// RabbitMQ has a second session queue for QoS 0. A permission on that name also applies to the
  /// session's queue.
  bool accepts_qos0_permissions = false;
  /// The client resends a persistent message that a shard has rejected, on its next connection. See
  /// PublishLedger::Options::resends_in_order.
  bool resends_in_order = false;
  /// The sessions are small and mostly idle, so their number may exceed MemoryShares::sessions().
  bool lightweight = false;
  /// The most bytes that each byte of a consumer's tag adds to a delivery. A consumer with a long
  /// tag gets a smaller window, because the nodes do not count those bytes.
  std::uint8_t tag_weight = 0;
};

}  // namespace segue::router
