#pragma once

#include <cstdint>

namespace segue::router {

/// Divides a router's memory limit among the things that clients can grow. The shares overlap,
/// because MemoryGovernor takes from the sessions whatever the rest of the process uses.
struct MemoryShares {
  std::uint64_t limit = 0;

  /// The most and the least that all sessions together may hold in publishes, output and consumers.
  std::uint64_t max_session_bytes() const { return limit / 2; }
  std::uint64_t min_session_bytes() const { return limit / 8; }
  /// The most that they may hold while reserved deliveries and uploads exceed that budget.
  std::uint64_t peak_session_bytes() const { return limit - limit / 4; }
  /// The size below which the whole process is kept. The remainder absorbs bursts.
  std::uint64_t process_bytes() const { return limit - limit / 8; }
  /// The memory for all pending requests.
  std::uint64_t request_bytes() const { return limit / 8; }
  /// The memory for routing and splitting one batch.
  std::uint64_t fan_out_bytes() const { return limit / 4; }
  /// The memory for the rings of consistent-hash exchanges.
  std::uint64_t hash_ring_bytes() const { return limit / 8; }
  /// The memory for the messages that one AMQP transaction holds until its commit.
  std::uint64_t transaction_bytes() const { return limit / 4; }
  /// The memory for the management API's requests and responses.
  std::uint64_t api_bytes() const { return limit / 4; }
  /// The memory for the wills of MQTT clients that have disconnected.
  std::uint64_t will_bytes() const { return limit / 8; }
  /// The memory for the messages with MQTT's QoS 0 that wait without their sessions.
  std::uint64_t held_publish_bytes() const { return limit / 8; }
  /// The number of MQTT connections whose epochs are remembered after they have ended. Each takes
  /// about 128 bytes.
  std::uint64_t ended_connections() const { return limit / (32 << 10); }
  /// The body of one HTTP request.
  std::uint64_t upload_bytes() const { return limit / 16; }
  /// The password hashes that may be computed at once. Each takes 19 MiB.
  std::uint64_t password_hashes() const { return limit / (128 << 20); }
  /// The memory for all unfinished TLS handshakes.
  std::uint64_t handshake_bytes() const { return limit / 8; }
  /// The Protobuf fields in one frame. A parsed field takes up to about 100 bytes.
  std::uint64_t frame_fields() const { return limit / 512; }
  /// The number of subscriptions to partitions. Each takes less than 1 KiB.
  std::uint64_t partition_subscriptions() const { return limit / (3 << 10); }
  /// The number of sessions that always fit. A connection takes 40 KiB at first, and about 85 KiB
  /// once it has been busy.
  std::uint64_t sessions() const { return limit / (128 << 10); }
  /// Lightweight sessions (see Dialect) may exceed sessions(). These two limit
  /// the memory outside the sessions' budget. Above the first, no further such session is admitted.
  /// Above the second, some are closed. The catalog stops growing between the two.
  std::uint64_t lightweight_admission_bytes() const { return limit / 16 * 11; }
  std::uint64_t lightweight_shedding_bytes() const { return limit / 16 * 13; }
};

}  // namespace segue::router
