#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "common/base/clock.h"
#include "router/base/ids.h"

namespace segue::router {

/// What a connection knows about the publishes that block it. See PublishLedger::is_blocked().
struct Blockage {
  /// Since when the client has held deliveries that it cannot settle, because its acknowledgements
  /// wait behind those publishes.
  TimePoint stuck_since = TimePoint::max();
  /// True if the connection has failed, and only its session goes on.
  bool has_failed = false;
  /// True if the client has gone, and has settled no delivery that relies on those publishes.
  bool is_abandoned = false;
};

/// The resources that one session holds.
struct SessionLoad {
  enum class Client : std::uint8_t {
    kConnected,
    kLeft,         // see Session::has_left()
    kLeftAndHeld,  // the same, and the pool of HeldPublishes counts its memory instead of the
                   // budget
  };

  SessionId id;
  std::string_view vhost;
  std::uint64_t own_bytes = 0;
  std::uint64_t shared_bytes = 0;  // see Session::shared_bytes()
  bool is_lightweight = false;     // see Dialect
  /// Set while its publishes block it.
  std::optional<TimePoint> blocked_since = {};
  Blockage blockage = {};
  /// The part of its memory for which deliveries to other sessions wait.
  std::uint64_t awaited_bytes = 0;
  bool has_stopped_reading = false;
  /// True if its upload has stalled while other uploads wait for that memory.
  bool has_stalled_upload = false;
  Client client = Client::kConnected;
};

struct OverloadLimits {
  TimePoint now;
  /// How long a blocked connection may stay stuck, or abandoned without being held.
  Duration block_timeout{};
  /// The limits on all blocked sessions together. Held sessions do not count. The first limit
  /// applies separately to the other sessions whose clients have left.
  std::uint64_t blocked_sessions = UINT64_MAX;
  std::uint64_t blocked_bytes = UINT64_MAX;
  /// The number of lightweight sessions that no longer fit in the process.
  std::uint64_t excess_sessions = 0;
  /// The memory that all sessions hold beyond their budget.
  std::uint64_t excess_bytes = 0;
};

/// A session that must be closed.
struct Closure {
  enum class Reason {
    kCannotSettle,  // ends only the connection, so that the session can still store its publishes
    kAbandoned,
    kStoppedReading,
    kStalledUpload,
    kTooManyBlocked,
    kTooManySessions,
    kUsesTheMost,
  };
  const SessionLoad* session;
  Reason reason;
};

/// Decides which sessions are closed for the resources that they share. Slowing down comes first,
/// so the result is empty unless a session has stalled or a limit is exceeded. A limit applies
/// first to the virtual host that holds the most. The result points into `sessions`.
std::vector<Closure> choose_sessions_to_close(std::span<const SessionLoad> sessions,
                                              const OverloadLimits& limits);

}  // namespace segue::router
