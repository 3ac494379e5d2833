#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

#include "common/process/logging.h"
#include "router/base/memory_shares.h"
#include "router/delivery/delivery_path.h"
#include "router/flow/overload_policy.h"
#include "router/flow/upload_memory.h"
#include "router/publish/bulk_window.h"
#include "router/publish/publish_path.h"
#include "router/session/session_table.h"

namespace segue::router {

/// Keeps the memory that sessions hold within what the rest of the process leaves free.
///
/// It sizes the pools for deliveries, uploads and waiting publishers, and the windows of the
/// publishers, which also follow BulkWindow. It closes the sessions that choose_sessions_to_close()
/// names. Not thread-safe.
class MemoryGovernor {
 public:
  /// See OverloadLimits for `block_timeout`. The references must outlive this object.
  MemoryGovernor(MemoryShares shares, Duration block_timeout, SessionTable& sessions,
                 const DeliveryPath& deliveries, DeliveryMemory& delivery_memory,
                 UploadMemory& upload_memory, PublishPath& publishes, const LoopTime& time,
                 Logger& log)
      : shares_(shares),
        block_timeout_(block_timeout),
        sessions_(sessions),
        deliveries_(deliveries),
        delivery_memory_(delivery_memory),
        upload_memory_(upload_memory),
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
    if (input_bytes_ > shares_.unmeasured_input_bytes()) review();
  }
  /// Calls review(). With many active sessions and little input, does so only on some ticks.
  void on_tick();
  /// Returns about how much the session holds of the memory for which deliveries wait.
  std::uint64_t awaited_bytes_of(const Session& session) const;
  /// Returns how long the oldest delivery or upload has waited for memory, or 0.
  Duration longest_wait() const;
  /// Returns true if that is an upload.
  bool upload_waits_longest() const {
    return upload_memory_.longest_wait() > delivery_memory_.longest_wait();
  }
  const UploadMemory& uploads() const { return upload_memory_; }
  /// Returns true if so little is left for sessions that the catalog must not grow.
  bool exhausted() const { return budget_ == shares_.min_session_bytes(); }
  /// Returns true if lightweight sessions may be opened beyond MemoryShares::sessions().
  bool has_room_for_lightweight() const {
    return other_bytes_ <= shares_.lightweight_admission_bytes();
  }
  std::uint64_t limit() const { return shares_.limit; }
  /// Returns the memory that was charged to all sessions at the last review.
  std::uint64_t charged_bytes() const { return charged_bytes_; }
  /// Returns the number of sessions closed for lack of memory since the router started.
  std::uint64_t shed_sessions() const { return shed_sessions_; }

 private:
  /// The progress of a session that holds memory for which deliveries wait.
  struct Reader {
    std::uint64_t position;  // see ReadPosition::bytes
    TimePoint since;
    TimePoint checked_at;
  };

  /// Measures the sessions that are not idle, and acts on the result.
  void review();
  /// Returns the memory that the session holds, except for Session::shared_bytes().
  std::uint64_t own_bytes_of(const Session& session) const;
  /// Charges a session whose client has left to the pool of HeldPublishes. Returns false if that
  /// has no room.
  bool hold(const Session& session, std::uint64_t bytes);
  /// Returns true if the session's publishes without confirms may be waiting.
  bool is_waiting(const Session& session) const {
    return session.ledger()->may_block() && session.ledger()->is_waiting(time_.now);
  }
  /// Adjusts the windows of the sessions that publish, and notes which are full.
  void send_windows(const std::vector<Session*>& publishers);
  /// Returns the memory that the sessions may hold before the largest are closed.
  std::uint64_t ceiling() const;
  /// Closes sessions, if necessary. `has_blocked` is true if any publisher is blocked or has left.
  void enforce_limits(std::uint64_t excess_sessions, bool has_blocked);
  /// Returns how many lightweight sessions must go to free the memory that no session reports, such
  /// as the buffers of TLS.
  std::uint64_t count_excess_sessions() const;
  SessionLoad load_of(Session& session) const;
  /// Records the session's SessionOutput::read_position(). Returns true if the client has neither
  /// read nor consumed anything for too long, while deliveries have waited for its memory.
  bool has_stopped_reading(const Session& session, ReadPosition position);
  void carry_out(const Closure& closure);

  const MemoryShares shares_;
  const Duration block_timeout_;
  SessionTable& sessions_;
  const DeliveryPath& deliveries_;
  DeliveryMemory& delivery_memory_;
  UploadMemory& upload_memory_;
  PublishPath& publishes_;
  const LoopTime& time_;
  Logger& log_;
  BulkWindow bulk_window_;
  std::uint64_t budget_ = shares_.max_session_bytes();
  std::uint64_t max_sessions_ = UINT64_MAX;
  std::uint64_t charged_bytes_ = 0;
  std::uint64_t waiting_bytes_ = 0;    // the part of those in the sessions whose publishes wait
  std::uint64_t blockable_bytes_ = 0;  // the same, plus the publishes that could wait
  std::optional<std::uint64_t> measured_;
  std::uint64_t other_bytes_ = 0;  // the last measurement, without `charged_bytes_`
  std::uint64_t input_bytes_ = 0;  // since the last review
  std::uint64_t ticks_ = 0;        // since the last review
  std::uint64_t shed_sessions_ = 0;
  std::unordered_map<SessionId, Reservation> held_sessions_;
  std::unordered_map<SessionId, Reader> readers_;
  /// When a reader of each virtual host was last closed for a stall, unless that was long ago.
  std::map<std::string, TimePoint> last_stalls_;
  TimePoint next_stall_check_{};
};

}  // namespace segue::router
