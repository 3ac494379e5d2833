#include <fmt/format.h>
#include <fmt/ranges.h>

#include <string>
#include <vector>

#include "cli/commands/commands.h"
#include "cli/connection/session.h"
#include "cli/messages/connection_session.h"
#include "cli/messages/selection_notes.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/table_output.h"
#include "common/json/writer/json_output.h"
#include "common/selection/queue_remover.h"
#include "common/selection/removal_preview.h"

namespace segue::cli {

namespace {

constexpr const char* kPurgeDescription =
    "Removes the messages that are ready or in retry backoff. Messages that a consumer holds are "
    "kept.\n\n"
    "With --filter, removes only the matching messages, and also matching delayed ones. The other "
    "messages are not affected. The command can be interrupted and repeated. "
    "It exits with 1 if a match may remain, for example because a consumer holds it. A negated "
    "filter that matches every message removes nothing without --force.\n\n"
    "--running also cancels the matching jobs that consumers hold. They are never redelivered, and "
    "native clients report that to their handlers. It requires a filter; state=unsettled selects "
    "all running jobs.\n\n"
    "Examples:\n"
    "  segue queue purge orders\n"
    "  segue queue purge orders --filter key=customer-42 --dry-run\n"
    "  segue queue purge renders --filter message-id=job-17 --running\n"
    "  segue queue purge orders-dlq --filter dead-before=7d\n";

class PurgeCommand final : public SessionCommand {
 public:
  Status check(const OptionTable& /*options*/) override {
    SEGUE_RETURN_IF_ERROR(filter_.add(expressions_));
    if (running_ && filter_.empty()) {
      return usage_error(
          "--running requires --filter; to cancel all running jobs, add --filter state=unsettled");
    }
    return filter_.check_values();
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(name_, {"QUEUE", "the queue's name", true, OptionTable::Names::kQueues});
    options.list(expressions_,
                 {"filter", 'f', "EXPR", "remove only matching messages (repeatable)"});
    options.flag(running_, {"running", 0, "", "also cancel the matches that consumers hold"});
    options.flag(dry_run_, {"dry-run", 0, "", "print the number without removing anything"});
    options.flag(force_, {"force", 0, "", kForceHelp});
    declare_json(options);
  }
  std::string queue() const override { return name_; }

  int run_with(Console& console, client::Connection& connection) override {
    check_queue_node(connection);
    if (!filter_.empty()) return purge_selected(console, connection);
    if (dry_run_) return preview(console, connection);
    const auto messages = connection.admin().purge_queue(name_);
    if (!messages) return failed(console, messages.error());
    print(console, {.removed = *messages});
    return kExitOk;
  }

 private:
  int failed(Console& console, const client::Error& error) const {
    return report(console, fmt::format("purge queue '{}'", name_), error);
  }

  int preview(Console& console, client::Connection& connection) const {
    ConnectionSession session(console, connection);
    const auto found = preview_removal(session, name_, QueueRemoval::kPurge);
    if (!found) return failed(console, session.error_of(found.status()));
    if (!found->is_known)
      return failed(console, {client::ErrorCode::kShardUnavailable, name_, "its node is down"});
    if (json_) {
      print(console, {.removed = found->total(), .held = found->kept_unacked});
    } else {
      console.write(fmt::format("{} would be purged from {}\n", found->text(), printable(name_)));
    }
    return kExitOk;
  }

  int purge_selected(Console& console, client::Connection& connection) {
    ConnectionSession session(console, connection);
    const auto queue = session.describe(name_);
    if (!queue) return failed(console, session.error_of(queue.status()));
    if (queue->has_stream()) {
      return failed(console, {client::ErrorCode::kNotImplemented, name_,
                              "it is a stream, which keeps its messages"});
    }
    if (const Status meant = force_ ? Status() : check_reach(session, name_, filter_); !meant) {
      if (console.stop_requested()) return kExitInterrupted;
      return failed(console, session.error_of(meant));
    }
    QueueScan scan(session, {.queue = name_,
                             .filter = filter_,
                             .start = {.is_in_delayed = true},
                             .needs_bodies = false});
    QueueRemover remover(session, name_, filter_, dry_run_,
                         running_ ? QueueRemover::Running::kCancel : QueueRemover::Running::kKeep);
    const QueueRemover::Counts& counts = remover.counts();
    const Status status = act_on_matches(
        console, scan, [&](Matches& matches) { return remover.purge(matches); }, counts.removed,
        dry_run_ ? "found" : "purged");
    if (status || scan.scanned() > 0) print(console, counts);
    note_skipped(console, counts.held, scan.unmatchable());
    if (counts.held > 0 && !running_)
      console.note("segue: add --running to cancel the jobs that consumers hold");
    note_messages(console, counts.unknown, "may or may not have been purged; repeat the command");
    if (!status) return failed(console, session.error_of(status));
    if (scan.has_more()) return kExitInterrupted;
    const std::uint64_t left = dry_run_ ? 0 : counts.held + counts.unknown;
    const Unmatchable& skipped = scan.unmatchable();
    return left + skipped.corrupt + skipped.without_key > 0 ? kExitRefused : kExitOk;
  }

  void print(Console& console, const QueueRemover::Counts& counts) const {
    if (json_) {
      JsonWriter json;
      json.begin_object().field("queue", name_).field("messages", counts.removed);
      if (dry_run_ || !filter_.empty()) {
        json.field("dry_run", dry_run_).field("delayed", counts.delayed);
        json.field("running", counts.running);
        json.field("held", counts.held).field("unknown", counts.unknown);
      }
      console.write(json.end_object().take() + "\n");
    } else {
      std::vector<std::string> parts;
      if (counts.delayed > 0) parts.push_back(grouped(counts.delayed) + " delayed");
      if (running_) parts.push_back(grouped(counts.running) + " running");
      console.write(fmt::format("{} {}purged from {}{}{}\n", counted(counts.removed, "message"),
                                dry_run_ ? "would be " : "", printable(name_),
                                parts.empty() ? "" : ", including ", fmt::join(parts, " and ")));
    }
    console.flush();
  }

  std::string name_;
  std::vector<std::string> expressions_;
  MessageFilter filter_;
  bool running_ = false;
  bool dry_run_ = false;
  bool force_ = false;
};

}  // namespace

CommandEntry purge_command() {
  return {"queue purge", "remove the waiting messages of a queue, or those that match a filter",
          fmt::format("{}\n{}", kPurgeDescription, kFilterHelp), make_command<PurgeCommand>};
}

}  // namespace segue::cli
