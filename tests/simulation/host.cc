#include "tests/simulation/host.h"

#include <algorithm>
#include <utility>

namespace segue::simulation {

namespace {

constexpr std::int64_t kWallClockOriginMs = 1'800'000'000'000;
/// About half the rate of a loop that never sleeps.
constexpr std::uint64_t kMaxIterationsPerSecond = 4000;

class HistorySink final : public LogSink {
 public:
  HistorySink(World& world, std::string host) : world_(world), host_(std::move(host)) {}
  void write(const LogEvent& event) override {
    const std::string line = format_text(event);
    world_.trace(host_, line.substr(line.find(' ') + 1));
    world_.record(event.name);
  }

 private:
  World& world_;
  const std::string host_;
};

}  // namespace

Host::Host(World& world, std::string id)
    : world_(world),
      log_(std::make_unique<HistorySink>(world, id), *this, {LogLevel::kInfo, 0}),
      id_(std::move(id)),
      drift_per_mille_(static_cast<Duration::rep>(world.below(21))) {}

void Host::wake(Duration delay) {
  const TimePoint time = std::max(world_.now() + delay, paused_until_);
  if (time >= wake_at_) return;
  wake_at_ = time;
  world_.at(time, [this] { run(); });
}

void Host::run() {
  if (wake_at_ != world_.now()) return;  // an earlier wake-up replaced this one
  wake_at_ = TimePoint::max();
  if (world_.now() < paused_until_) return wake();
  if (++iterations_ % kMaxIterationsPerSecond == 0 &&
      world_.now() - std::exchange(counted_at_, world_.now()) < 1s) {
    world_.fail("busy loop: on " + id_);
  }
  const Duration idle = iterate();
  // An iteration takes time, during which input accumulates.
  pause(20us + world_.up_to(400us));
  wake(idle);
}

TimePoint Host::now() const {
  return world_.now() + world_.now().time_since_epoch() / 1000 * drift_per_mille_;
}

std::int64_t Host::wall_ms() const {
  return kWallClockOriginMs + (world_.now().time_since_epoch() + wall_error_) / 1ms;
}

}  // namespace segue::simulation
