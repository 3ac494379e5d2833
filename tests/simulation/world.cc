#include "tests/simulation/world.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdio>

#include "common/base/checksum.h"

namespace segue::simulation {

void World::at(TimePoint time, std::function<void()> event) {
  events_.emplace(std::max(time, now_), std::move(event));
}

void World::run_next() {
  SEGUE_CHECK(!events_.empty());
  const auto next = events_.extract(events_.begin());
  now_ = next.key();
  next.mapped()();
}

Duration World::up_to(Duration limit) {
  const std::uint64_t bound = static_cast<std::uint64_t>(limit.count()) >> below(4);
  return Duration(static_cast<Duration::rep>(below(bound + 1)));
}

void World::trace(std::string_view actor, std::string_view text) {
  fingerprint_ = xxh3_64(text, fingerprint_ + static_cast<std::uint64_t>((now_ - kStart).count()));
  if (!verbose_) return;
  fmt::print("{:.6f} {} {}\n", (now_ - kStart) / 1.0s, actor, text);
  std::fflush(stdout);
}

void World::record(std::string_view event) {
  happened_.emplace(event);
  for (const auto& observer : observers_) observer(event);
}

void World::fail(const std::string& text) {
  if (waived_ && !text.starts_with("no progress")) return;
  trace("FAILURE", text);
  if (failure_.empty()) failure_ = text;
}

}  // namespace segue::simulation
