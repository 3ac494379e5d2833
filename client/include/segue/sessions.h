#pragma once

#include <cstdint>
#include <string>

#include "segue/value.h"

namespace segue::client {

/// A client's session with a router.
struct SessionDescription {
  /// Unique within the router. See ServerInfo::session_id.
  std::uint64_t id = 0;
  std::string client_name;
  /// Empty if the cluster had no users when the session opened.
  std::string user;
  std::string vhost;
  /// The client's IP address, or "local" for an IPC connection.
  std::string address;
  std::string protocol;
  Timestamp opened{};
  std::uint32_t consumers = 0;
  /// Publishes that are not yet confirmed or rejected.
  std::uint64_t unconfirmed = 0;
  /// Messages that the session has published and that were sent to its consumers.
  std::uint64_t published = 0;
  std::uint64_t delivered = 0;
};

struct ConsumerDescription {
  /// Unique within the router.
  std::uint64_t id = 0;
  SessionDescription session;
  /// The queue, which is in the session's virtual host.
  std::string queue;
  /// 0 means unlimited.
  std::uint32_t prefetch_count = 0;
  bool no_ack = false;
  bool exclusive = false;
  std::int32_t priority = 0;
  /// False while the queue's node is unavailable, and after the client has cancelled the consumer.
  bool active = false;
  std::uint64_t delivered = 0;
  std::uint64_t unacked = 0;
};

}  // namespace segue::client
