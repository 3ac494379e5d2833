#include "cli/connection/stall_tracker.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <utility>

#include "cli/connection/endpoint.h"
#include "cli/terminal/table_output.h"

namespace segue::cli {

void StallTracker::begin(Wait& wait, std::string line, TimePoint now) {
  if (!wait.since) wait.since = now;
  wait.waiting = std::move(line);
  wait.recovered.clear();
}

void StallTracker::end(Wait& wait, std::string line) {
  if (!wait.since) return;
  wait.since.reset();
  wait.waiting.clear();
  wait.recovered = std::move(line);
}

void StallTracker::take(Wait& wait, TimePoint now, std::vector<std::string>& lines) {
  if (wait.since && now - *wait.since >= kReportThreshold && wait.reported != wait.waiting) {
    wait.reported = wait.waiting;
    lines.push_back("segue: waiting: " + wait.waiting);
  }
  if (!wait.recovered.empty()) {
    if (!wait.reported.empty()) lines.push_back("segue: resumed: " + wait.recovered);
    wait.recovered.clear();
    wait.reported.clear();
  }
}

void StallTracker::on_attempt_failed(const std::string& router, const std::string& why,
                                     TimePoint now) {
  const std::lock_guard lock(mutex_);
  failed_[router] = why;
  if (failed_.size() < routers_.size()) return;
  // Report the outage once, even if the reason changes between attempts.
  if (router_.waiting.empty()) {
    const std::string hint = wrong_port_hint(routers_);
    begin(router_,
          fmt::format("no router answers at {} ({}), trying again",
                      printable(fmt::to_string(fmt::join(routers_, ", "))),
                      hint.empty() ? printable(why) : hint),
          now);
  }
}

std::string StallTracker::connection_errors() {
  const std::lock_guard lock(mutex_);
  if (failed_.empty()) return {};
  const std::string& first = failed_.begin()->second;
  const auto other = [&](const auto& failure) { return failure.second != first; };
  if (std::none_of(failed_.begin(), failed_.end(), other)) return first;
  std::string text;
  for (const auto& [router, why] : failed_) {
    text += fmt::format("{}{}: {}", text.empty() ? "" : "; ", router, why);
  }
  return text;
}

void StallTracker::on_connected() {
  const std::lock_guard lock(mutex_);
  failed_.clear();
  end(router_, "connected to a router");
}

void StallTracker::on_lost() {
  const std::lock_guard lock(mutex_);
  failed_.clear();
  // Forget that the lost router was blocking publishes. After the reconnect, the new router reports
  // whether publishes are still blocked.
  end(blocked_, "reconnecting");
}

void StallTracker::on_blocked(const client::BlockedState& blocked, TimePoint now) {
  const std::lock_guard lock(mutex_);
  if (!blocked.blocked) return end(blocked_, "publishes are accepted again");
  std::string line = printable(blocked.reason);
  std::string where;
  if (!blocked.shards.empty()) {
    where = (blocked.shards.size() == 1 ? "shard " : "shards ") + ranges(blocked.shards);
  }
  if (!queue_.empty()) where += (where.empty() ? "" : ", ") + ("queue " + printable(queue_));
  if (!where.empty()) line += fmt::format(" ({})", where);
  line += "; holding publishes until they are accepted";
  if (blocked.timeout.count() > 0) {
    line += ", at most " + human_duration(static_cast<std::uint64_t>(blocked.timeout.count()));
  }
  begin(blocked_, std::move(line), now);
}

void StallTracker::on_queue(const v1::QueueDescription& queue, TimePoint now) {
  const std::lock_guard lock(mutex_);
  if (queue.available())
    return end(node_down_, fmt::format("node {} is back", printable(queue.node())));
  begin(node_down_,
        fmt::format(
            "node {} is down (shard {}, queue {}); its messages are unavailable until it returns",
            printable(queue.node()), queue.shard(), printable(queue.name())),
        now);
}

std::vector<std::string> StallTracker::take(TimePoint now) {
  const std::lock_guard lock(mutex_);
  std::vector<std::string> lines;
  take(router_, now, lines);
  take(blocked_, now, lines);
  take(node_down_, now, lines);
  return lines;
}

}  // namespace segue::cli
