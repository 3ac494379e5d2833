#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

#include "common/process/logging.h"
#include "router/base/memory_shares.h"
#include "router/delivery/delivery_path.h"
#include "router/publish/bulk_window.h"
#include "router/publish/inflight_publishes.h"
#include "router/session/session_table.h"

namespace segue::router {

/// Keeps the memory that sessions hold within what the rest of the process leaves free.
///
/// Publishers are slowed down first, by shrinking their windows. If the budget is exceeded anyway,
/// the sessions that hold the most are closed. The windows also follow BulkWindow. Not thread-safe.
class MemoryGovernor {
 public:
  MemoryGovernor(MemoryShares shares, SessionTable& sessions, const DeliveryPath& deliveries,
                 const DeliveryMemory& delivery_memory, InflightPublishes& publishes,
                 const LoopTime& time, Logger& log)
      : shares_(shares),
        sessions_(sessions),
        deliveries_(deliveries),
        delivery_memory_(delivery_memory),
        publishes_(publishes),
        time_(time),
        log_(log) {}

  /// Sets limits.max_sessions.
  void set_max_sessions(std::uint64_t count) { max_sessions_ = count; }
  /// Records the measured memory use of the whole process.
  void on_measured(std::uint64_t bytes) { measured_ = bytes; }
  /// Counts bytes received from a client or node, and calls review() early under heavy traffic.
  void on_input(std::uint64_t bytes) {
    input_bytes_ += bytes;
    if (input_bytes_ > shares_.limit / 16) review();
  }
  /// Calls review(). With many active sessions and little input, does so only on some ticks.
  void on_tick();
  /// Returns the memory that all sessions together may hold.
  std::uint64_t budget() const { return budget_; }
  /// Returns about how much the session holds of the memory for which deliveries wait.
  std::uint64_t awaited_bytes_of(const Session& session) const;
  /// Returns true if so little is left for sessions that the catalog must not grow.
  bool exhausted() const { return budget_ == shares_.min_session_bytes(); }
  /// Returns true if lightweight sessions may be opened beyond MemoryShares::sessions().
  bool has_room_for_lightweight() const {
    return other_bytes_ <= shares_.lightweight_admission_bytes();
  }
  std::uint64_t limit() const { return shares_.limit; }
  /// Returns the memory that all sessions held at the last review.
  std::uint64_t held_bytes() const { return held_; }
  /// Returns the number of sessions closed for lack of memory since the router started.
  std::uint64_t shed_sessions() const { return shed_sessions_; }

 private:
  /// The progress of a session that holds memory for which deliveries wait.
  struct Reader {
    std::uint64_t position;  // see SessionOutput::read_position()
    TimePoint since;
    TimePoint checked_at;
  };

  /// Closes the sessions that hold much of the memory for which deliveries wait, and have read
  /// nothing for 30 s of that wait.
  void close_stalled_readers();
  /// Records the session's SessionOutput::read_position(). Returns true if the client has neither
  /// read nor consumed anything for too long.
  bool has_stalled(const Session& session, std::uint64_t position);
  /// Adjusts the publish windows, notes which are full, and enforces the budget. Visits the
  /// sessions that are not idle.
  void review();
  /// Returns the memory that the session holds, except for Session::shared_bytes().
  std::uint64_t own_bytes_of(const Session& session) const;
  /// Closes the largest sessions until they have released `excess` bytes. If other sessions share
  /// their bodies, the next review finds the excess again.
  void shed(std::uint64_t excess);
  /// Closes the newest of the publishers that wait for space, until the others have at most half of
  /// the router's sessions and of their memory. Returns the memory of those that are left.
  std::uint64_t limit_blocked(std::vector<Session*> blocked);
  /// Closes the newest of the lightweight sessions beyond MemoryShares::sessions(), to free the
  /// memory that no session reports, such as the buffers of TLS.
  void shed_lightweight();
  void close(Session& session, std::uint64_t bytes, std::string reason);

  const MemoryShares shares_;
  SessionTable& sessions_;
  const DeliveryPath& deliveries_;
  const DeliveryMemory& delivery_memory_;
  InflightPublishes& publishes_;
  const LoopTime& time_;
  Logger& log_;
  BulkWindow bulk_window_;
  std::uint64_t budget_ = shares_.max_session_bytes();
  std::uint64_t max_sessions_ = UINT64_MAX;
  std::uint64_t held_ = 0;
  std::optional<std::uint64_t> measured_;
  std::uint64_t other_bytes_ = 0;  // the last measurement, without `held_`
  std::uint64_t input_bytes_ = 0;  // since the last review
  std::uint64_t ticks_ = 0;        // since the last review
  std::uint64_t shed_sessions_ = 0;
  std::unordered_map<SessionId, Reader> readers_;
  TimePoint next_reader_check_{};
};

}  // namespace segue::router
