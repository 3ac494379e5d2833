#include <fmt/format.h>

#include <cstdint>
#include <string>
#include <vector>

#include "cli/commands/commands.h"
#include "cli/connection/session.h"
#include "cli/messages/message_mover.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/table_output.h"
#include "common/json/writer/json_output.h"

namespace segue::cli {

namespace {

constexpr const char* kMoveDescription =
    "Moves the messages currently in SOURCE to a queue or an exchange. By default, redrives dead "
    "letters to the queue that dead-lettered them, as recorded in their x-death headers.\n\n"
    "A message is removed from SOURCE only after its publish is confirmed, so none is lost. If "
    "this command, the router or a node crashes in between, a message can be duplicated; a "
    "completed run reports how many may be affected. Ctrl-C finishes the messages in flight.\n\n"
    "Unroutable, rejected and filtered-out messages return to their positions with the redelivered "
    "flag set. Their delivery count increases only if this command is killed. Messages held by "
    "other consumers are not moved, but --copy includes them.\n\n"
    "Messages keep their properties, except for the delay and x-deduplication-id. A redrive uses "
    "the default exchange and records the original route in x-original-exchange and "
    "x-original-routing-key. It also removes x-death, x-first-death-* and x-last-death-*. With "
    "--to-queue or --to-exchange these headers are kept unless --strip-headers is given.\n\n"
    "Exits with 1 if a matching message could not be moved, and with 3 if no message matched.\n\n"
    "Examples:\n"
    "  segue move orders-dlq\n"
    "  segue move orders-dlq --filter reason=rejected --count 100 --rate 20 --dry-run\n"
    "  segue move orders-dlq --to-exchange orders --copy\n"
    "  segue move old --to-queue new\n";

class MoveCommand final : public SessionCommand {
 public:
  Status check(const OptionTable& options) override {
    for (const std::string& expression : filters_) {
      SEGUE_RETURN_IF_ERROR(options_.filter.add(expression));
    }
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
    if (plan.to_queue == options_.source) {
      return usage_error(
          fmt::format("'{}' is both the source and the destination", printable(options_.source)));
    }
    plan.keep_headers = keep_ || (elsewhere && !strip_);
    plan.back_to_first = back_to_ == "first";
    return Status::ok();
  }

 protected:
  void declare_options(OptionTable& options) override {
    RedrivePlan& plan = options_.plan;
    options.positional(options_.source,
                       {"SOURCE", "the queue's name", true, OptionTable::Names::kQueues});
    options.text(plan.to_queue, {"to-queue", 'q', "NAME", "move to this queue"});
    options.offer("to-queue", OptionTable::Names::kQueues);
    options.text(plan.to_exchange, {"to-exchange", 'e', "NAME", "publish to this exchange"});
    options.offer("to-exchange", OptionTable::Names::kExchanges);
    options.text(plan.routing_key,
                 {"routing-key", 'k', "KEY",
                  "the routing key for --to-exchange (default: the message's original key)"});
    options.choice(
        back_to_,
        {"back-to", 0, "WHICH",
         "redrive to the first or last queue that dead-lettered the message (default: last)"},
        {"last", "first"});
    options.list(filters_, {"filter", 'f', "EXPR", "select only matching messages (repeatable)"});
    options.number(options_.max, {"count", 'n', "N", "move at most N messages"}, 1, UINT64_MAX);
    options.custom({"rate", 0, "N", "maximum messages per second, e.g. 50 or 50/s"},
                   [this](std::string_view value) {
                     if (value.ends_with("/s")) value.remove_suffix(2);
                     auto rate = parse_number(value, 1, 1'000'000'000);
                     if (rate) options_.rate = *rate;
                     return rate ? Status::ok() : rate.status();
                   });
    options.flag(options_.copy, {"copy", 0, "", "copy the messages and leave SOURCE unchanged"});
    options.flag(options_.dry_run,
                 {"dry-run", 0, "", "print the counts per destination without moving anything"});
    options.flag(keep_, {"keep-headers", 0, "", "keep the dead-letter headers"});
    options.flag(strip_, {"strip-headers", 0, "", "remove the dead-letter headers"});
    declare_json(options);
  }
  std::string queue() const override { return options_.source; }

  client::ConnectionOptions connection_options() const override {
    client::ConnectionOptions options;
    options.max_in_flight_messages = 10'000;
    options.full_timeout = std::chrono::milliseconds(200);
    return options;
  }
  std::string timeout_help() const override {
    return "to connect and for each reply (does not apply to confirms)";
  }

  int run_with(Console& console, client::Connection& connection) override {
    MessageMover mover(console, connection, options_);
    const client::Status status = mover.run();
    console.end_progress();
    const MessageMover::Counts& counts = mover.counts();
    if (!status && counts.scanned == 0) return failed(console, status.error());
    if (!console.write(json_ ? json_of(counts) : text_of(counts))) return output_failed(console);
    if (!console.flush()) return output_failed(console);
    print_warnings(console, counts);
    if (mover.delayed() > 0) {
      console.note(fmt::format("segue: skipped {} not yet due; see `segue browse --delayed`",
                               counted(mover.delayed(), "delayed message")));
    }
    if (!status) return failed(console, status.error());
    if (!counts.all_moved()) return kExitRefused;
    if (console.stop_requested()) return kExitInterrupted;
    return counts.matched == 0 ? kExitNothing : kExitOk;
  }

 private:
  static Status exclude(const std::string& one, const std::string& other) {
    return usage_error(fmt::format("{} and {} are mutually exclusive", one, other));
  }

  const char* verb() const { return options_.copy ? "copy" : "move"; }
  const char* done() const {
    if (options_.dry_run) return options_.copy ? "would copy" : "would move";
    return options_.copy ? "copied" : "moved";
  }

  int failed(Console& console, const client::Error& error) const {
    return report(console, fmt::format("{} messages of '{}'", verb(), options_.source), error);
  }

  std::string text_of(const MessageMover::Counts& counts) const {
    std::string text = fmt::format("{} {} of '{}'", done(), counted(counts.moved, "message"),
                                   printable(options_.source));
    const char* before = ": ";
    for (const auto& [destination, count] : counts.destinations) {
      text += fmt::format("{}{} to {}", before, grouped(count), destination);
      before = ", ";
    }
    return text + "\n";
  }

  std::string json_of(const MessageMover::Counts& counts) const {
    JsonWriter json;
    json.begin_object().field("queue", options_.source);
    json.field("copy", options_.copy).field("dry_run", options_.dry_run);
    json.field("looked_at", counts.scanned).field("moved", counts.moved);
    json.field("unroutable", counts.unroutable).field("refused", counts.refused);
    json.field("without_origin", counts.without_origin);
    json.field("unsure", counts.unsure).field("repeated", counts.repeated);
    json.field("unreadable", counts.unreadable).field("reason", counts.reason);
    json.key("destinations").begin_object();
    for (const auto& [destination, count] : counts.destinations) json.field(destination, count);
    json.end_object().end_object();
    return json.take() + "\n";
  }

  void print_warnings(Console& console, const MessageMover::Counts& counts) const {
    const auto warn = [&](std::uint64_t count, const std::string& what) {
      if (count > 0) console.note(fmt::format("segue: {} {}", counted(count, "message"), what));
    };
    warn(counts.without_origin,
         "not moved: no dead-letter header names the original queue; use --to-queue or "
         "--to-exchange");
    warn(counts.unroutable, "not moved: unroutable at the destination");
    warn(counts.refused, fmt::format("not moved: rejected by the destination; first reason: {}",
                                     printable(counts.reason)));
    warn(counts.unreadable, "skipped: corrupt on the node's disk");
    warn(counts.unsure,
         "moved but possibly still in the source queue, because the connection was lost");
    warn(counts.repeated, "may have been moved twice, because the connection was lost");
  }

  MessageMover::Options options_;
  std::vector<std::string> filters_;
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
