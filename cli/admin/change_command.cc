#include "cli/admin/change_command.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>

#include "cli/admin/change_report.h"
#include "cli/admin/move_progress.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/table_output.h"

namespace segue::cli {

namespace {

constexpr int kChangePollMs = 100;
constexpr int kChangeRetryMs = 500;
// The interval between progress lines if standard error is not a terminal.
constexpr std::chrono::seconds kProgressNoteInterval{5};
// Even without --wait, a new node gets this long to connect, so that the next command can use it.
constexpr std::chrono::seconds kNewNodeGrace{3};

bool is_caused_by_outage(const client::Error& error) {
  using enum client::ErrorCode;
  return error.code == kTimeout || error.code == kDisconnected || error.code == kConnectionForced ||
         error.code == kCatalogUnavailable || error.code == kShardUnavailable;
}

/// Warns of `quarantine` files on the nodes `ids`, which are leaving the cluster.
void warn_of_quarantine(Console& console, const v1::ClusterStatusOk& cluster,
                        const google::protobuf::RepeatedPtrField<std::string>& ids) {
  for (const v1::NodeDescription& node : cluster.nodes()) {
    if (std::ranges::count(ids, node.id()) == 0) continue;
    if (node.connected() && node.quarantined() == 0) continue;
    console.note(fmt::format(
        "segue: warning: node {} {} in the file `quarantine`, which does not move with the shards. "
        "Copy that file before you delete the node's data directory",
        printable(node.id()),
        node.connected() ? "has " + counted(node.quarantined(), "damaged message")
                         : "is down and may have damaged messages"));
  }
}

}  // namespace

void ChangeCommand::declare_move_options(OptionTable& options, std::string cancel_help) {
  options.flag(wait_, {"wait", 'w', "", "show progress until the work has finished"});
  options.size(rate_,
               {"rate", 0, "SIZE",
                "bytes per second for each move, or 0 for no limit (default: the setting "
                "moves.bytes_per_second)"},
               0, 1ull << 40);
  options.flag(cancel_, {"cancel", 0, "", std::move(cancel_help)});
  declare_json(options);
}

Status ChangeCommand::check(const OptionTable& /*options*/) {
  if (cancel_ && (wait_ || plan_ || rate_)) {
    return usage_error("--cancel cannot be combined with --wait, --dry-run or --rate");
  }
  if (plan_ && wait_) return usage_error("--dry-run changes nothing, so omit --wait");
  return Status::ok();
}

int ChangeCommand::run_with(Console& console, client::Connection& connection) {
  client::Admin& admin = connection.admin();
  const auto cluster = cluster_status(admin);
  if (!cluster) return report(console, action_, cluster.error());
  if (const auto prepared = prepare(*cluster); !prepared)
    return report(console, action_, prepared.error());
  change_.set_dry_run(plan_);
  if (rate_) change_.set_bytes_per_second(*rate_);
  const auto plan = submit(console, admin, change_);
  console.end_progress();
  if (!plan && console.stop_requested()) return kExitInterrupted;
  if (!plan) return report(console, action_, plan.error());
  moves_ = moves_of(*plan);
  if (!json_) console.write(change_text(change_, *plan));
  console.flush();
  warn_of_quarantine(console, *cluster, change_.remove());
  if (!wait_) warn_of_quarantine(console, *cluster, change_.drain());

  int code = kExitOk;
  if (wait_) {
    code = wait_and_finish(console, admin);
  } else if (plan_) {
    if (!json_) console.write("This is a plan; nothing was changed.\n");
  } else if (!moves_.empty()) {
    if (!json_) console.write("The moves run in the background; see `segue shard list`.\n");
  } else if (!change_.add().empty()) {
    code = follow(console, admin, std::chrono::steady_clock::now() + kNewNodeGrace);
  }
  if (json_) console.write(change_json(change_, *plan, state(code)));
  return code;
}

client::Result<v1::ClusterChangeOk> ChangeCommand::submit(Console& console, client::Admin& admin,
                                                          const v1::ClusterChange& change) {
  while (true) {
    auto plan = change_cluster(admin, change);
    if (plan || !wait_ || !is_caused_by_outage(plan.error())) return plan;
    show_progress(console, "waiting: " + printable(plan.error().text));
    console.wait_readable(-1, kChangeRetryMs);
    if (console.stop_requested()) return plan;
  }
}

const char* ChangeCommand::state(int exit_code) const {
  if (exit_code == kExitRefused) return "failed";
  if (plan_) return "planned";
  if (cancel_) return "cancelled";
  const bool immediate = moves_.empty() && change_.drain().empty();
  return immediate || (wait_ && exit_code == kExitOk) ? "done" : "started";
}

int ChangeCommand::wait_and_finish(Console& console, client::Admin& admin) {
  const int code = follow(console, admin, std::chrono::steady_clock::time_point::max());
  if (code != kExitOk) return code;
  if (remove_drained_ && !change_.drain().empty()) {
    v1::ClusterChange removal;
    *removal.mutable_remove() = change_.drain();
    if (const auto removed = submit(console, admin, removal); !removed)
      return report(console, action_, removed.error());
    if (!json_) console.write(change_text(removal, {}));
    change_.MergeFrom(removal);
    change_.clear_drain();
  }
  if (!json_) console.write("Done.\n");
  return kExitOk;
}

int ChangeCommand::follow(Console& console, client::Admin& admin,
                          std::chrono::steady_clock::time_point deadline) {
  next_note_ = std::chrono::steady_clock::now() + std::chrono::seconds(1);
  std::uint64_t newest_index = 0;
  bool progress_printed = false;
  for (; !console.stop_requested(); console.wait_readable(-1, kChangePollMs)) {
    if (std::chrono::steady_clock::now() >= deadline) {
      console.note("segue: note: the new node has not connected yet; check `segue node list`");
      return kExitOk;
    }
    const auto cluster = shard_status(admin);
    if (!cluster && !is_caused_by_outage(cluster.error()))
      return report(console, "follow the progress", cluster.error());
    // After a reconnect, the router may know less than its predecessor.
    if (!cluster || cluster->catalog_index() < newest_index) continue;
    newest_index = cluster->catalog_index();
    const MoveProgress progress = progress_of(change_, moves_, *cluster);
    if (progress.running) {
      progress_printed |= show_progress(console, progress.text());
      continue;
    }
    console.end_progress();
    if (progress_printed && progress.moves > 0) console.note(progress.text());
    // Use the latest counts, because a node can find damage while it drains.
    if (wait_) warn_of_quarantine(console, *cluster, change_.drain());
    for (const std::string& failure : progress.failures)
      console.note("segue: " + printable(failure));
    return progress.failures.empty() ? kExitOk : kExitRefused;
  }
  console.note(
      "segue: stopped waiting, but the cluster continues; repeat the command to wait again");
  return kExitInterrupted;
}

bool ChangeCommand::show_progress(Console& console, const std::string& line) {
  if (console.error_is_terminal()) {
    console.progress(line);
    return false;
  }
  const auto now = std::chrono::steady_clock::now();
  if (now < next_note_) return false;
  next_note_ = now + kProgressNoteInterval;
  console.note(line);
  return true;
}

}  // namespace segue::cli
