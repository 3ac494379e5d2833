#pragma once

#include <string>

#include "common/process/logging.h"
#include "tests/simulation/world.h"

namespace segue::simulation {

/// A simulated machine that runs one event loop. As in a real process, the loop runs only when its
/// timer is due or something wakes it, so a lost wake-up shows as a delay.
class Host : public Clock {
 public:
  /// `world` must not run events after the host is destroyed.
  Host(World& world, std::string id);

  static std::string endpoint_of(const std::string& name) { return "tcp://" + name + ":1"; }
  const std::string& endpoint() const { return endpoint_; }
  const std::string& id() const { return id_; }
  /// Returns false while the process is dead.
  virtual bool is_up() const { return true; }
  /// Runs the loop after `delay`, or earlier.
  void wake(Duration delay = 0ns);
  /// Suspends the loop, as SIGSTOP would.
  void pause(Duration duration) { paused_until_ = world_.now() + duration; }

  /// The monotonic clock has its own origin and runs up to 2 % fast.
  TimePoint now() const override;
  std::int64_t wall_ms() const override;
  void set_wall_clock_error(Duration error) { wall_error_ = error; }

 protected:
  /// Runs one loop iteration. Returns how long the loop may sleep.
  virtual Duration iterate() = 0;

  World& world_;
  /// Writes to the world's history, and records each event name.
  Logger log_;

 private:
  void run();

  const std::string id_;
  const std::string endpoint_ = endpoint_of(id_);
  const Duration::rep drift_per_mille_;
  Duration wall_error_{};
  TimePoint wake_at_ = TimePoint::max();
  TimePoint paused_until_{};
  std::uint64_t iterations_ = 0;
  TimePoint counted_at_{};
};

}  // namespace segue::simulation
