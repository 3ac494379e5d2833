#include <fmt/format.h>

#include <cstdint>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "cli/commands/commands.h"
#include "cli/connection/session.h"
#include "cli/messages/connection_session.h"
#include "cli/messages/export_format.h"
#include "cli/messages/selection_notes.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/table_output.h"
#include "common/base/checksum.h"
#include "common/base/clock.h"
#include "common/base/random.h"
#include "common/selection/queue_remover.h"

namespace segue::cli {

namespace {

constexpr const char* kExportDescription =
    "Writes a queue's messages to standard output, in order, as a checksummed file for `segue "
    "import`. The file keeps bodies, properties, headers, exchanges and routing keys; see "
    "docs/reference/export-format.md. Memory use does not depend on the queue's length.\n\n"
    "By default the queue and its consumers are unaffected. The export covers the messages present "
    "at the start, including unacknowledged ones, and delayed ones with their due times. A message "
    "acknowledged before the export reaches it is omitted, and some newer ones may be included.\n\n"
    "--remove removes each message after it has been written and synced, so a crash loses nothing. "
    "It refuses a pipe without --allow-pipe, and leaves alone the "
    "messages that a consumer holds. `segue import` reports an "
    "unfinished file as truncated but imports its complete blocks.\n\n"
    "Exits with 1 if messages were skipped because they are corrupt on disk, or if --remove could "
    "not remove an exported message.\n\n"
    "Examples:\n"
    "  segue export orders > orders.segue\n"
    "  segue export orders --remove --filter key=customer-42 > customer-42.segue\n"
    "  segue export orders | segue import --router other-cluster:5680\n";

class ExportCommand final : public SessionCommand {
 public:
  Status check(const OptionTable& /*options*/) override {
    SEGUE_RETURN_IF_ERROR(filter_.add(filters_));
    return remove_ ? filter_.check_values() : Status();
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(queue_, {"QUEUE", "the queue's name", true, OptionTable::Names::kQueues});
    options.flag(remove_, {"remove", 0, "", "remove exported messages from the queue"});
    options.flag(allows_pipe_, {"allow-pipe", 0, "",
                                "let --remove write to a pipe, whose reader may lose messages"});
    options.flag(force_, {"force", 0, "", kForceHelp});
    options.number(count_, {"count", 'n', "N", "export at most N messages"}, 0, UINT64_MAX);
    options.list(filters_, {"filter", 'f', "EXPR", "select only matching messages (repeatable)"});
  }
  std::string queue() const override { return queue_; }

  int run_with(Console& console, client::Connection& connection) override {
    if (console.output_is_terminal()) {
      console.note("segue: cannot write binary data to a terminal; use segue export QUEUE > FILE");
      return kExitUsage;
    }
    if (remove_ && !allows_pipe_ && console.output_is_pipe()) {
      return fail(console,
                  "--remove would lose the messages if the pipe's reader fails; write to a file, "
                  "use `segue move` or `segue shovel`, or add --allow-pipe",
                  kExitUsage);
    }
    ConnectionSession session(console, connection);
    const Result<v1::QueueDescription> queue = check_source(session);
    if (!queue && console.stop_requested()) return kExitInterrupted;
    if (!queue) return failed(console, session.error_of(queue.status()));
    if (!console.write_bytes(
            writer_.header({queue_, SystemClock().wall_ms(), SystemRandom().next_u64()})))
      return output_failed(console);
    QueueRemover remover(session, queue_, filter_, /*is_dry_run=*/false);
    const Status status = write_all(console, session, remover, queue->delayed() > 0);
    console.end_progress();
    if (console.output_closed()) return output_failed(console);
    const bool is_complete = status && !console.stop_requested();
    // With --remove the exported messages no longer exist in the queue, so write the end marker
    // even after an interrupt to leave a valid export file.
    if (is_complete || remove_) {
      if (!console.write_bytes(writer_.end(skipped_.corrupt)) || !console.sync())
        return output_failed(console);
      print_summary(console, remover.counts());
    }
    if (!status) return failed(console, session.error_of(status));
    if (!is_complete) return kExitInterrupted;
    return skipped_.corrupt + remover.counts().unknown > 0 ? kExitRefused : kExitOk;
  }

 private:
  int failed(Console& console, const client::Error& error) const {
    return report(console, fmt::format("export '{}'", queue_), error);
  }

  /// Finds the reasons for a refusal before any output is written, so that the file stays empty.
  Result<v1::QueueDescription> check_source(MessageSession& session) const {
    SEGUE_ASSIGN_OR_RETURN(queue, session.describe(queue_));
    if (!queue.available()) return Status(Code::kShardUnavailable, "its node does not answer");
    if (remove_ && queue.has_stream())
      return Status(Code::kPreconditionFailed, "it is a stream, which keeps its messages");
    QueueScan first(session,
                    {.queue = queue_, .filter = filter_, .needs_bodies = false, .page_bytes = 1});
    SEGUE_RETURN_IF_ERROR(first.next(1).status());
    if (remove_ && !force_) SEGUE_RETURN_IF_ERROR(check_reach(session, queue_, filter_));
    return queue;
  }

  Status write_all(Console& console, MessageSession& session, QueueRemover& remover,
                   bool has_delayed) {
    QueueScan ready(session, {.queue = queue_, .filter = filter_});
    SEGUE_RETURN_IF_ERROR(write_matches(console, ready, remover));
    if (!has_delayed) return {};
    // The delayed messages follow the ready ones, because some may be due by the time of the
    // import. This scan then goes on to those that have become due during the first one.
    QueueScan rest(session, {.queue = queue_,
                             .filter = filter_,
                             .start = {.is_in_delayed = true},
                             .skipped = ready.ends()});
    return write_matches(console, rest, remover);
  }

  Status write_matches(Console& console, QueueScan& scan, QueueRemover& remover) {
    while (scan.has_more() && writer_.totals().messages < count_ && !console.stop_requested()) {
      SEGUE_ASSIGN_OR_RETURN(matches, scan.next(count_ - writer_.totals().messages));
      if (remove_) SEGUE_RETURN_IF_ERROR(remover.reserve(matches).status());
      const bool is_written = write_block(console, matches);
      if (!is_written) matches.messages.clear();
      SEGUE_RETURN_IF_ERROR(remover.remove(std::move(matches)));
      if (!is_written) return {Code::kIoError, "cannot write the export"};
      show_scan_progress(console, writer_.totals().messages, "exported", scan);
    }
    skipped_.corrupt += scan.unmatchable().corrupt;
    skipped_.without_key += scan.unmatchable().without_key;
    return {};
  }

  /// Remembers a delayed message, and returns true when it is found again after it has become due.
  bool was_exported_as_delayed(const FoundMessage& found) {
    constexpr std::int64_t kSoonMs = 3'600'000;
    constexpr std::size_t kMaxRemembered = 1'000'000;
    const v1::Properties& properties = found.message.header.properties();
    if (properties.delay_ms() == 0 && properties.deliver_at_ms() == 0) return false;
    const std::uint64_t hash =
        xxh3_64(found.message.body.view(), xxh3_64(found.message.header.ShortDebugString()));
    const std::int64_t now_ms = SystemClock().wall_ms();
    if (found.due_ms != 0) {
      if (found.due_ms < now_ms + kSoonMs && due_soon_.size() < kMaxRemembered)
        due_soon_.emplace(hash, found.due_ms);
      return false;
    }
    const auto earliest = due_soon_.lower_bound({hash, 0});
    if (earliest == due_soon_.end() || earliest->first != hash || earliest->second > now_ms)
      return false;
    due_soon_.erase(earliest);
    return true;
  }

  /// Returns false on a write error.
  bool write_block(Console& console, const Matches& matches) {
    MessageBatchBuilder builder;
    for (const FoundMessage& found : matches.messages) {
      if (!remove_ && was_exported_as_delayed(found)) continue;
      v1::MessageHeader header = found.message.header;
      header.clear_is_moved();
      header.clear_died_in();
      if (header.has_properties()) {
        header.mutable_properties()->set_delay_ms(0);
        header.mutable_properties()->set_deliver_at_ms(found.due_ms);
      }
      builder.add(header.SerializeAsString(), found.message.body);
    }
    if (builder.empty()) return true;
    if (matches.start.is_in_delayed) delayed_ += matches.messages.size();
    return console.write_bytes(writer_.block(builder.take())) && (!remove_ || console.sync());
  }

  void print_summary(Console& console, const QueueRemover::Counts& removed) const {
    const ExportTotals& totals = writer_.totals();
    console.note(
        fmt::format("segue: exported {} of '{}', {}{}", counted(totals.messages, "message"),
                    printable(queue_), human_bytes(totals.body_bytes),
                    delayed_ == 0 ? "" : fmt::format(", including {} delayed", grouped(delayed_))));
    note_skipped(console, removed.held, skipped_);
    note_messages(console, removed.unknown,
                  "exported, but possibly also delivered or still in the queue");
  }

  std::string queue_;
  bool remove_ = false;
  bool allows_pipe_ = false;
  bool force_ = false;
  std::uint64_t count_ = UINT64_MAX;
  std::vector<std::string> filters_;
  MessageFilter filter_;
  ExportWriter writer_;
  std::uint64_t delayed_ = 0;
  Unmatchable skipped_;
  /// The hashes and due times of exported messages that may become due before the export ends.
  std::multiset<std::pair<std::uint64_t, std::int64_t>> due_soon_;
};

}  // namespace

CommandEntry export_command() {
  return {"export", "export a queue's messages to a file or pipe",
          fmt::format("{}\n{}", kExportDescription, kFilterHelp), make_command<ExportCommand>};
}

}  // namespace segue::cli
