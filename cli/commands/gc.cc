#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "cli/admin/garbage_report.h"
#include "cli/commands/commands.h"
#include "cli/connection/session.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/table_output.h"
#include "client/operator_calls.h"
#include "client/wire/convert.h"

namespace segue::cli {

namespace {

using GarbageAction = v1::CollectGarbage::Action;

constexpr const char* kStatusHelp =
    "Shows garbage collection (GC) on each node. Totals count from the node's start.\n\n"
    "  DEBT           garbage in queues above their GC threshold, which is based on twice\n"
    "                 the live data and gc.min_bytes\n"
    "  QUEUES PAUSED  queues paused individually\n"
    "  COPIED         live data rewritten by compaction\n"
    "  RECLAIMED      space freed by compaction\n"
    "  DROPPED        space freed by deleting segments with no live messages\n"
    "  RATE           copy rate over the last second\n"
    "  STALL          time the node blocked while switching to a compacted segment\n\n"
    "The lines below the table show the scrubber's progress in verifying segment files. With "
    "QUEUE, shows only that queue's node and whether the queue is paused or being collected.\n\n"
    "Examples:\n"
    "  segue gc status\n"
    "  segue gc status --json | jq 'map(.debt_bytes) | add'\n";

constexpr const char* kRunHelp =
    "Writes the messages that are only in the write-ahead log to their segments. Then compacts "
    "every segment that is less than 90 % live, regardless of the usual thresholds, at up to "
    "gc.bytes_per_second. Returns at once, unless --wait is given.\n\n"
    "With QUEUE, runs on the node that leads the queue. Without QUEUE, also covers followers and "
    "partitioned queues, but skips individually paused queues and prints their number.\n\n"
    "Examples:\n"
    "  segue gc run orders --wait\n"
    "  segue gc run\n";

constexpr const char* kPauseHelp =
    "Starts no new compactions until `segue gc resume` or a node restart. Use it to free disk "
    "bandwidth temporarily. Segments with no live messages are still deleted.\n\n"
    "Examples:\n"
    "  segue gc pause\n"
    "  segue gc pause orders\n";

constexpr const char* kResumeHelp =
    "Resumes collection for QUEUE. Without QUEUE, resumes all nodes and all queues.\n\n"
    "Examples:\n"
    "  segue gc resume\n"
    "  segue gc resume orders\n";

constexpr int kGcPollMs = 200;

class GcCommand final : public SessionCommand {
 public:
  GcCommand(GarbageAction action, std::string verb) : action_(action), verb_(std::move(verb)) {}

  Status check(const OptionTable& options) override {
    if (!name_.empty() || !options.argument_given("QUEUE")) return Status::ok();
    // An empty name is probably an unset shell variable, so do not treat it as "all queues".
    return usage_error("the queue's name is empty; omit QUEUE to select all queues");
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(name_, {"QUEUE", "the queue's name (default: all queues)", false,
                               OptionTable::Names::kQueues});
    if (action_ == v1::CollectGarbage::ACTION_RUN) {
      options.flag(wait_, {"wait", 'w', "", "wait until collection has finished"});
    }
    declare_json(options);
  }
  std::string queue() const override { return name_; }

  int run_with(Console& console, client::Connection& connection) override {
    auto nodes = collect_garbage(connection.admin(), action_, name_);
    if (!nodes) return report(console, operation(), nodes.error());
    int code = kExitOk;
    if (wait_ && !failed(*nodes)) code = wait(console, connection, *nodes);
    if (code != kExitOk) return code;
    std::optional<QueueGarbage> queue;
    if (!name_.empty()) {
      const auto state = queue_state(connection);
      if (!state) return report(console, operation(), state.error());
      queue = *state;
    }
    const QueueGarbage* shown = queue ? &*queue : nullptr;
    console.write(json_ ? garbage_json(*nodes, shown) : garbage_text(*nodes, shown));
    if (action_ == v1::CollectGarbage::ACTION_RUN && !queue) report_paused_queues(console, *nodes);
    return failed(*nodes) ? kExitRefused : kExitOk;
  }

 private:
  std::string operation() const {
    return verb_ + (name_.empty() ? "" : fmt::format(" of queue '{}'", name_));
  }
  static bool failed(const std::vector<v1::GarbageDescription>& nodes) {
    return std::ranges::any_of(nodes, &v1::GarbageDescription::has_error);
  }
  client::Result<QueueGarbage> queue_state(client::Connection& connection) const {
    v1::Request request;
    request.mutable_list_segments()->set_queue(name_);
    request.mutable_list_segments()->set_limit(1);
    const auto reply = call(connection.admin(), request);
    if (!reply) return reply.error();
    return QueueGarbage{name_, reply->list_segments_ok().paused(),
                        reply->list_segments_ok().running()};
  }

  static void report_paused_queues(Console& console,
                                   const std::vector<v1::GarbageDescription>& nodes) {
    std::uint64_t paused = 0;
    for (const v1::GarbageDescription& node : nodes) paused += node.paused_queues();
    if (paused == 0) return;
    console.note(fmt::format("segue: note: skipped {}; run `segue gc resume` to resume collection",
                             counted(paused, "paused queue")));
  }

  // Returns true if garbage collection has finished. Stores the latest statistics in `nodes`.
  client::Result<bool> is_done(client::Connection& connection,
                               std::vector<v1::GarbageDescription>& nodes) const {
    bool done = true;
    if (!name_.empty()) {
      const auto state = queue_state(connection);
      if (!state) return state.error();
      done = !state->running;
    }
    // Fetch the statistics last, so that they are final if the collection is done.
    auto now = collect_garbage(connection.admin(), v1::CollectGarbage::ACTION_STATUS, name_);
    if (!now) return now.error();
    nodes = std::move(*now);
    if (!name_.empty()) return done;
    for (const v1::GarbageDescription& node : nodes) {
      if (node.has_error()) return client::from_wire(node.error());
      if (node.running()) return false;
    }
    return done;
  }

  int wait(Console& console, client::Connection& connection,
           std::vector<v1::GarbageDescription>& nodes) {
    while (true) {
      const auto done = is_done(connection, nodes);
      if (!done) {
        console.end_progress();
        return report(console, operation(), done.error());
      }
      if (*done) break;
      std::uint64_t reclaimed = 0;
      for (const v1::GarbageDescription& node : nodes) reclaimed += node.reclaimed_bytes();
      console.progress(human_bytes(reclaimed) + " reclaimed since the nodes started");
      console.wait_readable(-1, kGcPollMs);
      if (console.stop_requested()) return kExitInterrupted;
    }
    console.end_progress();
    return kExitOk;
  }

  const GarbageAction action_;
  const std::string verb_;
  std::string name_;
  bool wait_ = false;
};

CommandEntry entry(const char* path, const char* summary, const char* help, GarbageAction action,
                   const char* verb) {
  return {path, summary, help,
          [action, verb] { return std::make_unique<GcCommand>(action, verb); }};
}

}  // namespace

std::vector<CommandEntry> gc_commands() {
  return {
      entry("gc status", "show garbage collection statistics", kStatusHelp,
            v1::CollectGarbage::ACTION_STATUS, "get the garbage collection status"),
      entry("gc run", "collect garbage now", kRunHelp, v1::CollectGarbage::ACTION_RUN,
            "start garbage collection"),
      entry("gc pause", "pause garbage collection", kPauseHelp, v1::CollectGarbage::ACTION_PAUSE,
            "pause garbage collection"),
      entry("gc resume", "resume garbage collection", kResumeHelp,
            v1::CollectGarbage::ACTION_RESUME, "resume garbage collection"),
  };
}

}  // namespace segue::cli
