#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <string>
#include <vector>

#include "cli/commands/commands.h"
#include "cli/connection/session.h"
#include "cli/messages/connection_session.h"
#include "cli/messages/selection_notes.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/table_output.h"
#include "common/json/writer/json_output.h"
#include "common/selection/message_mover.h"

namespace segue::cli {

namespace {

constexpr const char* kMoveDescription =
    "Moves the messages currently in SOURCE to a queue or an exchange. By default, redrives dead "
    "letters to the queue that dead-lettered them, as recorded in their x-death headers.\n\n"
    "A message keeps its properties, exchange and routing key, and is not deduplicated. A redrive "
    "restores the route that the message had in its original queue, and removes x-death, "
    "x-first-death-* and x-last-death-*. With --to-queue or --to-exchange these headers are kept "
    "unless --strip-headers is given. See docs/reference/moving-messages.md.\n\n"
    "A message is removed from SOURCE only after its copy is confirmed, so none is lost. If this "
    "command, the router or a node crashes in between, a message can be duplicated; a completed "
    "run reports how many may be affected. Ctrl-C finishes the messages in flight.\n\n"
    "Consumers keep working. Messages that are not moved keep their positions and delivery counts. "
    "Matches that a consumer holds are left alone and counted, but --copy includes them. The "
    "later messages of a held message's key stay too, so that each key keeps its order.\n\n"
    "Exits with 1 if a matching message could not be moved, and with 3 if there was none to "
    "move.\n\n"
    "Examples:\n"
    "  segue move orders-dlq\n"
    "  segue move orders-dlq --filter reason=rejected --count 100 --rate 20 --dry-run\n"
    "  segue move orders-dlq --to-exchange orders --copy\n"
    "  segue move old --to-queue new\n";

class MoveCommand final : public SessionCommand {
 public:
  Status check(const OptionTable& options) override {
    SEGUE_RETURN_IF_ERROR(options_.filter.add(filters_));
    RedrivePlan& plan = options_.plan;
    if (plan.to_queue && plan.to_exchange) return exclude("--to-queue", "--to-exchange");
    if (plan.routing_key && !plan.to_exchange) {
      return usage_error("--routing-key requires --to-exchange");
    }
    const bool elsewhere = plan.to_queue || plan.to_exchange;
    if (elsewhere && options.given("back-to")) {
      return exclude("--back-to", plan.to_queue ? "--to-queue" : "--to-exchange");
    }
    if (keep_ && strip_) return exclude("--keep-headers", "--strip-headers");
    if (plan.to_queue == source_) {
      return usage_error(
          fmt::format("'{}' is both the source and the destination", printable(source_)));
    }
    plan.keep_headers = keep_ || (elsewhere && !strip_);
    plan.back_to_first = back_to_ == "first";
    return Status::ok();
  }

 protected:
  void declare_options(OptionTable& options) override {
    RedrivePlan& plan = options_.plan;
    options.positional(source_, {"SOURCE", "the queue's name", true, OptionTable::Names::kQueues});
    options.text(plan.to_queue, {"to-queue", 'q', "NAME", "move to this queue"});
    options.offer("to-queue", OptionTable::Names::kQueues);
    options.text(plan.to_exchange, {"to-exchange", 'e', "NAME", "publish to this exchange"});
    options.offer("to-exchange", OptionTable::Names::kExchanges);
    options.text(plan.routing_key,
                 {"routing-key", 'k', "KEY",
                  "the routing key for --to-exchange (default: the message's original key)"});
    options.allow_empty({"to-exchange", "routing-key"});
    options.choice(
        back_to_,
        {"back-to", 0, "WHICH",
         "redrive to the first or last queue that dead-lettered the message (default: last)"},
        {"last", "first"});
    options.list(filters_, {"filter", 'f', "EXPR", "select only matching messages (repeatable)"});
    options.number(max_, {"count", 'n', "N", "move at most N messages"}, 1, UINT64_MAX);
    options.custom({"rate", 0, "N", "maximum messages per second, e.g. 50 or 50/s"},
                   [this](std::string_view value) {
                     if (value.ends_with("/s")) value.remove_suffix(2);
                     auto rate = parse_number(value, 1, 1'000'000'000);
                     if (rate) rate_ = *rate;
                     return rate ? Status::ok() : rate.status();
                   });
    options.flag(options_.copy, {"copy", 0, "", "copy the messages and leave SOURCE unchanged"});
    options.flag(options_.dry_run,
                 {"dry-run", 0, "", "print the counts per destination without moving anything"});
    options.flag(options_.force,
                 {"force", 0, "", "also move the later messages of a key that a consumer holds"});
    options.flag(keep_, {"keep-headers", 0, "", "keep the dead-letter headers"});
    options.flag(strip_, {"strip-headers", 0, "", "remove the dead-letter headers"});
    declare_json(options);
  }
  std::string queue() const override { return source_; }

  client::ConnectionOptions connection_options() const override {
    return ConnectionSession::connection_options();
  }
  std::string timeout_help() const override {
    return "to connect and for each reply (does not apply to confirms)";
  }

  int run_with(Console& console, client::Connection& connection) override {
    ConnectionSession session(console, connection);
    const auto source = session.describe(source_);
    if (!source) return failed(console, session.error_of(source.status()));
    if (!source->available()) {
      return failed(console, {client::ErrorCode::kShardUnavailable, source_,
                              fmt::format("its node {} is down", source->node())});
    }
    if (source->has_stream() && !options_.copy) {
      return failed(console, {client::ErrorCode::kPreconditionFailed, source_,
                              "it is a stream, which keeps its messages; use --copy"});
    }
    QueueScan scan(session, {.queue = source_, .filter = options_.filter});
    MessageMover mover(session, source_, options_);
    const Status status = move_all(console, scan, mover);
    console.end_progress();
    if (!status && scan.scanned() == 0) return failed(console, session.error_of(status));
    if (!console.write(json_ ? json_of(scan, mover) : text_of(mover.written())) || !console.flush())
      return output_failed(console);
    note_messages(console, mover.without_origin(),
                  "not moved: no dead-letter header names the original queue; use --to-queue or "
                  "--to-exchange");
    note_messages(console, mover.from_delay_queue(),
                  "not moved: the original queue only delayed them, and has neither a consumer nor "
                  "a TTL; use --to-queue");
    note_messages(console, mover.after_held(),
                  "not moved: an earlier message with the same key is held; repeat the command "
                  "when it is settled, or add --force");
    note_written(console, mover.written(), "moved");
    note_messages(console, mover.removed().unknown,
                  "moved, but possibly also delivered from the source or still in it; a repeat "
                  "duplicates those that are");
    note_skipped(console, mover.removed().held, scan.unmatchable());
    if (status && source->delayed() > 0) note_delayed(console, session);
    if (!status) return failed(console, session.error_of(status));
    if (mover.failed() + mover.removed().unknown + scan.unmatchable().corrupt > 0)
      return kExitRefused;
    if (console.stop_requested()) return kExitInterrupted;
    return mover.attempted() == 0 ? kExitNothing : kExitOk;
  }

 private:
  Status move_all(Console& console, QueueScan& scan, MessageMover& mover) const {
    const auto began = std::chrono::steady_clock::now();
    while (scan.has_more() && mover.attempted() < max_ && mover.may_continue() &&
           !console.stop_requested()) {
      std::uint64_t allowed = max_ - mover.attempted();
      if (rate_ > 0 && !options_.dry_run) {
        const std::chrono::duration<double> passed = std::chrono::steady_clock::now() - began;
        const auto due =
            static_cast<std::uint64_t>(passed.count() * static_cast<double>(rate_)) + 1;
        allowed = std::min({allowed, rate_, due - std::min(due, mover.written().stored)});
      }
      if (allowed == 0) {
        console.wait_readable(-1, 10);
        continue;
      }
      SEGUE_ASSIGN_OR_RETURN(matches, scan.next(allowed));
      SEGUE_RETURN_IF_ERROR(mover.move(std::move(matches)));
      show_scan_progress(console, mover.written().stored, options_.copy ? "copied" : "moved", scan);
    }
    return {};
  }

  void note_delayed(Console& console, MessageSession& session) const {
    QueueScan scan(session, {.queue = source_,
                             .filter = options_.filter,
                             .start = {.is_in_delayed = true},
                             .only_delayed = true,
                             .needs_bodies = false});
    std::uint64_t count = 0;
    while (scan.has_more() && !console.stop_requested()) {
      const Result<Matches> matches = scan.next(UINT64_MAX);
      if (!matches) break;
      count += matches->messages.size();
    }
    if (count == 0) return;
    console.note(fmt::format("segue: skipped {} not yet due; see `segue browse --delayed`",
                             counted(count, "delayed message")));
  }

  static Status exclude(const std::string& one, const std::string& other) {
    return usage_error(fmt::format("{} and {} are mutually exclusive", one, other));
  }

  const char* verb() const { return options_.copy ? "copy" : "move"; }
  const char* done() const {
    if (options_.dry_run) return options_.copy ? "would copy" : "would move";
    return options_.copy ? "copied" : "moved";
  }

  int failed(Console& console, const client::Error& error) const {
    return report(console, fmt::format("{} messages of '{}'", verb(), source_), error);
  }

  std::string text_of(const QueueWriter::Counts& counts) const {
    std::string text =
        fmt::format("{} {} of '{}'", done(), counted(counts.stored, "message"), printable(source_));
    const char* before = ": ";
    for (const auto& [destination, count] : counts.destinations) {
      text += fmt::format("{}{} to {}", before, grouped(count), destination);
      before = ", ";
    }
    return text + "\n";
  }

  std::string json_of(const QueueScan& scan, const MessageMover& mover) const {
    const QueueWriter::Counts& counts = mover.written();
    JsonWriter json;
    json.begin_object().field("queue", source_);
    json.field("copy", options_.copy).field("dry_run", options_.dry_run);
    json.field("looked_at", scan.scanned()).field("moved", counts.stored);
    json.field("unroutable", counts.unroutable).field("refused", counts.refused);
    json.field("without_origin", mover.without_origin());
    json.field("from_delay_queue", mover.from_delay_queue());
    json.field("after_held", mover.after_held());
    json.field("held", mover.removed().held).field("rerouted", counts.rerouted);
    json.field("unsure", mover.removed().unknown).field("repeated", counts.unknown);
    json.field("unreadable", scan.unmatchable().corrupt);
    json.field("reason", counts.first_failure ? "" : counts.first_failure.to_string());
    json.key("destinations").begin_object();
    for (const auto& [destination, count] : counts.destinations) json.field(destination, count);
    json.end_object().end_object();
    return json.take() + "\n";
  }

  std::string source_;
  MessageMover::Options options_;
  std::vector<std::string> filters_;
  std::uint64_t max_ = UINT64_MAX;
  std::uint64_t rate_ = 0;  // in messages per second; 0 for no limit
  std::string back_to_ = "last";
  bool keep_ = false;
  bool strip_ = false;
};

}  // namespace

CommandEntry move_command() {
  return {"move", "move or copy messages, or redrive dead letters",
          fmt::format("{}\n{}", kMoveDescription, kFilterHelp), make_command<MoveCommand>};
}

}  // namespace segue::cli
