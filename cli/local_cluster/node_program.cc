#include "cli/local_cluster/node_program.h"

#include <fmt/format.h>
#include <signal.h>

#include <optional>
#include <utility>

#include "cli/local_cluster/child_process.h"
#include "cli/local_cluster/local_cluster.h"
#include "cli/terminal/exit_codes.h"

namespace segue::cli {

namespace {

constexpr int kNotStarted = 127;  // the child's exit code when exec fails
constexpr int kPollMs = 50;
constexpr int kKillAfterMs = 2000;

}  // namespace

int run_node_program(Console& console, std::vector<std::string> arguments) {
  ChildProcess::Options options;
  options.program = own_directory() + "/segue-node";
  options.arguments = std::move(arguments);
  auto process = start_server(options);
  if (!process) {
    console.note("segue: " + process.status().message());
    return kExitInputOutput;
  }
  std::optional<ChildProcess::End> end;
  while (!(end = process->wait(kPollMs))) {
    if (!console.stop_requested()) continue;
    process->signal(SIGTERM);
    process->wait(kKillAfterMs);
    return kExitInterrupted;
  }
  if (end->signal == 0 && end->exit_code != kNotStarted) return end->exit_code;
  console.note(fmt::format("segue: {} failed: {}", options.program, end->text()));
  return end->exit_code == kNotStarted ? kExitInputOutput : kExitInternal;
}

}  // namespace segue::cli
