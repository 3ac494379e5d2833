#pragma once

#include <atomic>
#include <cstdint>
#include <mutex>

#include "common/base/clock.h"

namespace segue::storage {

/// Decides how much of the disk's time a node's background work may take while clients wait for the
/// write-ahead log. See docs/design/garbage-collection.md.
///
/// The budget is a share of the time, so it fits any disk and any kind of work. All background work
/// uses it up, but only deferrable work waits for it, as in SILK (Balmau and others, 2019). The
/// share halves when log writes slow down, and grows slowly otherwise. It never falls below a
/// floor, which rises with the pressure.
///
/// Thread-safe: the log's writer and the background threads report here. `mutex_` is held only
/// for arithmetic.
class DiskBudget {
 public:
  static constexpr double kMinShare = 0.08;
  /// The most that the share grows to by itself. The pauses show how fast the undisturbed log is.
  static constexpr double kMaxShare = 0.5;
  static constexpr double kMaxFloor = 0.8;
  /// Clients count as idle if they have not waited for the log for this long.
  static constexpr Duration kIdleAfter = std::chrono::milliseconds(100);
  static constexpr std::uint64_t kMinStepBytes = 128 << 10;
  static constexpr std::uint64_t kMaxStepBytes = 1 << 20;

  /// Records that a client waits for a write and sync of the log. Clients are not idle until
  /// end_log_write(), however long the disk takes. Requires that log writes do not overlap.
  void begin_log_write();
  /// Records the size and duration of a finished log write. Must follow every begin_log_write(),
  /// even if the write failed, or background work stays paced on an idle node.
  void end_log_write(std::uint64_t bytes, TimePoint began, TimePoint ended);
  /// Call before and after each step of the background thread.
  void begin_step(bool deferrable, TimePoint now);
  void end_step(TimePoint now);
  /// Charges the budget for deferrable work that ran outside the background thread, such as freeing
  /// part of a deleted file.
  void add_deferrable_step(TimePoint began, TimePoint ended);
  /// Sets how urgent the deferrable work is, from 0 for the lowest floor to 1 for the highest.
  void set_pressure(double pressure) { pressure_.store(pressure, std::memory_order_relaxed); }

  /// Returns true if no client has waited for the log for kIdleAfter.
  bool clients_are_idle(TimePoint now) const;
  /// Returns when the next deferrable step may begin, if no other work is waiting. Call again at
  /// that time, because a new or unfinished log write can postpone the step.
  TimePoint allowed_at(TimePoint now) const;
  /// Returns when the floor entitles deferrable work to a step, even ahead of other work.
  TimePoint due_at() const;
  /// Returns how many bytes a step should transfer. A log write and its sync can each wait for a
  /// step, so the size follows that of recent log writes. It is largest while clients are idle.
  std::uint64_t step_bytes() const;

 private:
  double floor() const;
  /// Returns the earliest time at which clients count as idle: kIdleAfter after the last log write
  /// ended, or after `now` if a write is still running. Requires that the caller holds `mutex_`.
  TimePoint idle_at(TimePoint now) const;
  void charge(bool deferrable, TimePoint began, TimePoint ended);
  void adjust(TimePoint now);

  std::atomic<double> pressure_{0};
  mutable std::mutex mutex_;
  double share_ = kMinShare;
  TimePoint allowed_at_{};
  TimePoint due_at_{};
  TimePoint step_began_{};
  bool deferring_ = false;      // a deferrable step is running
  TimePoint deferred_until_{};  // when the last one ended
  bool writing_log_ = false;
  TimePoint last_log_write_{};
  double log_write_bytes_ = 0;  // a moving average
  /// The moving average of the log writes that did not overlap deferrable work. 0 if unknown.
  Duration undisturbed_{};
  // All log writes since `adjusted_at_`.
  Duration log_time_{};
  std::int64_t log_writes_ = 0;
  TimePoint adjusted_at_{};
};

}  // namespace segue::storage
