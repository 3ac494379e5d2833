#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/clock.h"
#include "common/base/random.h"

namespace segue::simulation {

using namespace std::chrono_literals;

/// The time, events, random numbers and history that all parts of one simulation share.
class World {
 public:
  /// With `verbose`, prints every line passed to trace().
  World(std::uint64_t seed, bool verbose) : random_(seed), verbose_(verbose) {}

  /// Returns the true time, which no simulated server can read.
  TimePoint now() const { return now_; }
  /// Schedules `event`. Events with the same time run in the order of these calls.
  void at(TimePoint time, std::function<void()> event);
  void after(Duration delay, std::function<void()> event) { at(now_ + delay, std::move(event)); }
  /// Advances the time to the next event and runs it. Requires a scheduled event.
  void run_next();

  Random& random() { return random_; }
  std::uint64_t below(std::uint64_t bound) { return random_.below(bound); }
  bool one_in(std::uint64_t count) { return below(count) == 0; }
  /// Returns a duration of at most `limit`. Its order of magnitude is random too.
  Duration up_to(Duration limit);
  template <typename Items>
  auto& pick(Items& items) {
    return *(items.begin() + static_cast<int>(below(static_cast<std::uint64_t>(items.size()))));
  }

  /// Adds a line to the history.
  void trace(std::string_view actor, std::string_view text);
  /// Returns a hash of the history, including its times.
  std::uint64_t fingerprint() const { return fingerprint_; }
  /// Records an occurrence of `event`, so that tests can tell what a run has covered.
  void record(std::string_view event);
  /// Adds a function that is called for every event. It may only schedule work, because the event
  /// can come from the middle of a loop iteration.
  void on_event(std::function<void(std::string_view)> observer) {
    observers_.push_back(std::move(observer));
  }
  void clear_observers() { observers_.clear(); }
  bool happened(const std::string& event) const { return happened_.contains(event); }

  /// Records a violated guarantee. Only the first one is kept.
  void fail(const std::string& text);
  /// Ignores violations from now on, except for a lack of progress. For faults that exceed the
  /// guarantees.
  void waive_guarantees() { waived_ = true; }
  bool has_guarantees() const { return !waived_; }
  const std::string& failure() const { return failure_; }

 private:
  static constexpr TimePoint kStart{1h};

  SeededRandom random_;
  const bool verbose_;
  TimePoint now_ = kStart;
  std::multimap<TimePoint, std::function<void()>> events_;
  std::uint64_t fingerprint_ = 0;
  std::set<std::string> happened_;
  std::vector<std::function<void(std::string_view)>> observers_;
  std::string failure_;
  bool waived_ = false;
};

/// A delay that ends by itself.
class TemporaryDelay {
 public:
  explicit TemporaryDelay(const World& world) : world_(world) {}

  /// Replaces the current delay.
  void set(Duration delay, Duration duration) {
    delay_ = delay;
    until_ = world_.now() + duration;
  }
  Duration get() const { return world_.now() < until_ ? delay_ : 0ns; }

 private:
  const World& world_;
  Duration delay_{};
  TimePoint until_{};
};

}  // namespace segue::simulation
