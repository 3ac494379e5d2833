#include "client/cli/shovel/shovel_group.h"

#include <fmt/core.h>

#include <algorithm>
#include <cstdlib>
#include <thread>

#include "client/cli/args/options.h"
#include "client/cli/terminal/exit_codes.h"
#include "client/cli/terminal/table_output.h"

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

void ShovelGroup::start(Shovel::Options options) {
  options.log = [this](const std::string& line) { console_.note("segue: " + line); };
  const std::vector<ShovelRoute> routes = std::move(options.routes);
  for (auto first = routes.begin(); first != routes.end();) {
    const auto last = first + std::min<std::ptrdiff_t>(routes.end() - first, Shovel::kMaxRoutes);
    options.routes.assign(std::exchange(first, last), last);
    members_.emplace_back(options);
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
      for (const ShovelProgress& queue : report.queues) {
        moved += queue.moved;
        ready += queue.ready.value_or(0);
      }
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

int ShovelGroup::print_results(bool must_be_unused) const {
  constexpr auto kRight = Table::Align::kRight;
  Table table({{"VHOST"}, {"QUEUE"}, {"MOVED", kRight}, {"LEFT", kRight}, {"PROBLEM"}});
  int exit_code = kExitOk;
  std::uint64_t moved = 0;
  std::uint64_t left = 0;
  bool has_refusals = false;
  for (const Member& member : members_) {
    const Shovel::Report report = member.shovel.report();
    if (!report.failure) {
      console_.note(fmt::format("segue: cannot move the messages of virtual host {}: {}",
                                in_quotes(member.vhost), report.failure.message()));
      exit_code = report.failure.code() == Code::kAccessRefused ? kExitRefused : kExitUnavailable;
    }
    for (ShovelProgress queue : report.queues) {
      if (must_be_unused && queue.other_consumers > 0 && queue.problem.empty()) {
        queue.problem = fmt::format(
            "has {} at the source, whose unacknowledged messages are not counted; switch the "
            "consumers, and run the command again",
            counted(queue.other_consumers, "consumer"));
      }
      moved += queue.moved;
      left += queue.ready ? *queue.ready + queue.refused : 0;
      has_refusals |= queue.ready && queue.refused > 0;
      if (!queue.problem.empty() && exit_code == kExitOk) exit_code = kExitRefused;
      table.add({member.vhost, queue.queue, grouped(queue.moved),
                 queue.ready ? grouped(*queue.ready + queue.refused) : "-", queue.problem});
    }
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
