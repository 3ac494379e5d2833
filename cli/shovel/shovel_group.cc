#include "cli/shovel/shovel_group.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <thread>

#include "cli/args/options.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/table_output.h"

namespace segue::cli {

namespace {

constexpr std::chrono::milliseconds kGroupPollInterval{50};
// A log file gets a line of progress this often.
constexpr int kSecondsPerProgressLine = 10;

std::string label_value(const std::string& text) {
  std::string escaped;
  for (const char letter : text) {
    if (letter == '\\' || letter == '"' || letter == '\n') escaped += '\\';
    escaped += letter == '\n' ? 'n' : letter;
  }
  return escaped;
}

}  // namespace

void ShovelGroup::set_routes(Shovel::Options options) {
  options.log = [this](const std::string& line) { console_.note("segue: " + line); };
  std::map<std::string, ShovelRoute> wanted;
  for (const ShovelRoute& route : options.routes) wanted[route.queue] = route;
  // A queue stays with its shovel, which may hold its messages.
  std::map<Member*, std::vector<ShovelRoute>> assigned;
  for (Member& member : members_) {
    if (member.vhost != options.source.path) continue;
    std::vector<ShovelRoute>& routes = assigned[&member];
    for (const std::string& queue : std::exchange(member.queues, {})) {
      if (auto kept = wanted.extract(queue)) routes.push_back(std::move(kept.mapped()));
    }
  }
  const auto fill = [&](std::vector<ShovelRoute>& routes) {
    while (!wanted.empty() && routes.size() < Shovel::kMaxRoutes)
      routes.push_back(std::move(wanted.extract(wanted.begin()).mapped()));
  };
  for (auto& [member, routes] : assigned) {
    fill(routes);
    member->shovel.set_routes(routes);
  }
  while (!wanted.empty()) {
    options.routes.clear();
    fill(options.routes);
    assigned[&members_.emplace_back(options)] = options.routes;
  }
  for (const auto& [member, routes] : assigned) {
    for (const ShovelRoute& route : routes) member->queues.insert(route.queue);
  }
}

void ShovelGroup::wait(const std::function<void()>& on_second) {
  const SystemClock clock;
  TimePoint next_second = clock.now();
  std::uint64_t moved_before = 0;
  std::uint64_t moved_at_last_line = 0;
  for (int seconds = 0;; std::this_thread::sleep_for(kGroupPollInterval)) {
    // A shovel can be blocked in a write. Exiting is safe, because the source keeps its messages.
    if (console_.stop_again()) std::_Exit(kExitInterrupted);
    bool finished = true;
    std::uint64_t moved = 0;
    std::uint64_t ready = 0;
    for (Member& member : members_) {
      if (console_.stop_requested()) member.shovel.stop();
      const Shovel::Report report = member.shovel.report();
      finished &= report.finished;
      ready += report.waiting;
      moved += report.moved;
    }
    if (finished && (!members_.empty() || !on_second || console_.stop_requested())) break;
    if (clock.now() < next_second || console_.stop_requested()) continue;
    next_second = clock.now() + std::chrono::seconds(1);
    const std::string line =
        fmt::format("{} moved, {} per second, {} waiting at the source", counted(moved, "message"),
                    grouped(moved - std::exchange(moved_before, moved)), grouped(ready));
    console_.progress(line);
    if (++seconds % kSecondsPerProgressLine == 0 && !console_.error_is_terminal() &&
        std::exchange(moved_at_last_line, moved) != moved) {
      console_.note("segue: " + line);
    }
    if (on_second) on_second();
  }
  console_.end_progress();
}

ShovelGroup::Results ShovelGroup::results() const {
  Results results;
  for (const Member& member : members_) {
    for (const ShovelProgress& queue : member.shovel.report().queues)
      results[{member.vhost, queue.queue}] = queue;
  }
  return results;
}

Status ShovelGroup::failure() const {
  for (const Member& member : members_) {
    const Status status = member.shovel.report().failure;
    if (status) continue;
    return Status(status.code(), fmt::format("cannot move the messages of virtual host {}: {}",
                                             in_quotes(member.vhost), status.message()));
  }
  return {};
}

int ShovelGroup::print_results(const Results& results) const {
  int exit_code = kExitOk;
  if (const Status status = failure(); !status) {
    console_.note("segue: " + status.message());
    exit_code = status.code() == Code::kAccessRefused ? kExitRefused : kExitUnavailable;
  }
  constexpr auto kRight = Table::Align::kRight;
  Table table({{"VHOST"}, {"QUEUE"}, {"MOVED", kRight}, {"LEFT", kRight}, {"PROBLEM"}});
  std::uint64_t moved = 0;
  std::uint64_t left = 0;
  bool has_refusals = false;
  for (const auto& [key, queue] : results) {
    moved += queue.moved;
    left += queue.ready ? *queue.ready + queue.refused : 0;
    has_refusals |= queue.ready && queue.refused > 0;
    if (!queue.problem.empty() && exit_code == kExitOk) exit_code = kExitRefused;
    table.add({key.first, queue.queue, grouped(queue.moved),
               queue.ready ? grouped(*queue.ready + queue.refused) : "-", queue.problem});
  }
  console_.write(table.text());
  console_.write(fmt::format("{} moved, {} counted as left at the source\n",
                             counted(moved, "message"), grouped(left)));
  if (has_refusals) {
    console_.note(
        "segue: warning: each run counts as a delivery of the refused messages, and a quorum queue "
        "discards them at its delivery limit; remove the cause before you run the command again");
  }
  return exit_code;
}

std::string ShovelGroup::metrics() const {
  std::string moved = "# TYPE segue_shovel_moved_messages_total counter\n";
  std::string refused = "# TYPE segue_shovel_refused_messages gauge\n";
  std::string ready = "# TYPE segue_shovel_source_ready_messages gauge\n";
  std::string up = "# TYPE segue_shovel_up gauge\n";
  std::string failures = "# TYPE segue_shovel_connection_failures_total counter\n";
  for (const Member& member : members_) {
    const Shovel::Report report = member.shovel.report();
    const bool connected =
        report.source_connected && report.destination_connected && !report.finished;
    for (const ShovelProgress& queue : report.queues) {
      const std::string labels = fmt::format(R"({{vhost="{}",queue="{}"}})",
                                             label_value(member.vhost), label_value(queue.queue));
      moved += fmt::format("segue_shovel_moved_messages_total{} {}\n", labels, queue.moved);
      refused += fmt::format("segue_shovel_refused_messages{} {}\n", labels, queue.refused);
      if (queue.ready)
        ready += fmt::format("segue_shovel_source_ready_messages{} {}\n", labels, *queue.ready);
      up += fmt::format("segue_shovel_up{} {:d}\n", labels, connected && queue.problem.empty());
      failures += fmt::format("segue_shovel_connection_failures_total{} {}\n", labels,
                              report.connection_failures);
    }
  }
  return moved + refused + ready + up + failures;
}

Status check_not_circular(const Shovel::Options& options) {
  if (options.source.authority() != options.destination.authority() ||
      options.source.path != options.destination.path)
    return {};
  for (const ShovelRoute& route : options.routes) {
    const AmqpTarget& target = route.target;
    if (!target.exchange || (target.exchange->empty() && target.routing_key == route.queue)) {
      return usage_error(
          fmt::format("the messages of queue {} would return to the same queue at {}",
                      in_quotes(route.queue), options.source.authority()));
    }
  }
  return {};
}

}  // namespace segue::cli
