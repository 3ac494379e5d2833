#include <fmt/format.h>

#include <cstdint>
#include <string>
#include <vector>

#include "cli/commands/commands.h"
#include "cli/connection/session.h"
#include "cli/messages/connection_session.h"
#include "cli/messages/ndjson.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/table_output.h"
#include "client/wire/convert.h"
#include "common/messages/redrive.h"
#include "common/proto_helpers/message_state.h"
#include "common/selection/queue_scan.h"
#include "common/text/time_text.h"

namespace segue::cli {

namespace {

constexpr const char* kBrowseDescription =
    "Prints a queue's messages in delivery order without consuming them or affecting consumers. "
    "Includes unacknowledged messages, and may include messages published while the command "
    "runs.\n\n"
    "Each message takes two lines. The first shows its position in the queue, exchange, routing "
    "key, size, state (ready, unsettled or backoff), delivery count, next attempt (in backoff), "
    "due "
    "time (with --delayed) and properties. The second shows the body, with unprintable bytes "
    "escaped as \\xNN. Lines in between show the last failure reason and the cause of a dead "
    "letter. "
    "--ndjson uses the format of `segue consume --ndjson`, and adds \"position\", \"state\", "
    "\"failure_reason\", and \"next_attempt_ms\" or \"due_ms\" in Unix milliseconds.\n\n"
    "Delayed messages appear only with --delayed or --filter state=delayed.\n\n"
    "Exits with 3 if no message matches, and with 1 if some messages are corrupt on disk.\n\n"
    "Examples:\n"
    "  segue browse orders --count 10\n"
    "  segue browse reminders --delayed    # positions for `segue queue cancel-delayed`\n"
    "  segue browse orders --filter state=backoff\n"
    "  segue browse orders-dlq --filter reason=rejected --filter header.tenant=acme\n"
    "  segue browse orders-dlq --filter error=TimeoutError\n"
    "  segue browse orders --ndjson | jq -r .properties.message_id\n";

/// Returns a line about the message's last dead-lettering, or "".
std::string death_line(const v1::Properties& properties) {
  const std::optional<LastDeath> death = last_death_of(properties);
  if (!death) return "";
  return fmt::format("  dead-lettered by queue {} at {}: {}{}{}\n", printable(death->queue),
                     local_time(death->time_ms), printable(death->reason),
                     death->error.empty() ? "" : ": ", printable(death->error));
}

class BrowseCommand final : public SessionCommand {
 public:
  Status check(const OptionTable& /*options*/) override {
    SEGUE_RETURN_IF_ERROR(filter_.add(filters_));
    if (filter_.admits_only_delayed()) delayed_ = true;
    return {};
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(queue_, {"QUEUE", "the queue's name", true, OptionTable::Names::kQueues});
    options.number(max_, {"count", 'n', "N", "show at most N messages"}, 1, UINT64_MAX);
    options.number(after_, {"after", 0, "POSITION", "start after this position (default: 0)"}, 0,
                   UINT64_MAX);
    options.list(filters_, {"filter", 'f', "EXPR", "select only matching messages (repeatable)"});
    options.flag(delayed_, {"delayed", 0, "", "show only delayed messages that are not yet due"});
    options.flag(headers_only_, {"headers-only", 0, "", "omit the message bodies"});
    options.flag(ndjson_, {"ndjson", 0, "", "write a line of JSON for each message"});
  }
  std::string queue() const override { return queue_; }

  int run_with(Console& console, client::Connection& connection) override {
    ConnectionSession session(console, connection);
    QueueScan scan(session, {.queue = queue_,
                             .filter = filter_,
                             .start = {.is_in_delayed = delayed_, .after = after_},
                             .only_delayed = delayed_,
                             .needs_bodies = !headers_only_});
    std::uint64_t shown = 0;
    while (scan.has_more() && shown < max_) {
      if (console.stop_requested()) return kExitInterrupted;
      const Result<Matches> matches = scan.next(max_ - shown);
      if (!matches)
        return report(console, fmt::format("browse '{}'", queue_),
                      session.error_of(matches.status()));
      for (const FoundMessage& found : matches->messages) {
        if (!console.write(text_of(found))) return output_failed(console);
        ++shown;
      }
      if (!console.flush()) return output_failed(console);
    }
    return finish(console, scan, shown);
  }

 private:
  std::string text_of(const FoundMessage& entry) const {
    const client::MessageHeader header = client::from_wire(entry.message.header);
    const std::string_view body = entry.message.body.view();
    const std::string_view state = entry.state ? state_name(*entry.state) : "";
    if (ndjson_) {
      BrowsedMessage message{entry.position,
                             header.exchange,
                             header.routing_key,
                             std::nullopt,
                             entry.body_bytes,
                             std::nullopt,
                             state,
                             entry.delivery_count,
                             entry.next_attempt_ms,
                             entry.failure_reason};
      if (delayed_) message.due_ms = entry.due_ms;
      if (!headers_only_) message.body = body;
      return browsed_line(queue_, message, header.properties);
    }
    std::string text = fmt::format("#{}", entry.position);
    if (!header.exchange.empty()) text += "  exchange " + printable(header.exchange);
    text += "  key " + printable(header.routing_key);
    text += fmt::format("  {} B", entry.body_bytes);
    if (entry.state) text += fmt::format("  {}  delivery count {}", state, entry.delivery_count);
    if (entry.next_attempt_ms != 0) append_time(text += "  next attempt ", entry.next_attempt_ms);
    if (delayed_) append_time(text += "  due ", entry.due_ms);
    if (!(header.properties == client::Properties())) {
      text += "  " + properties_text(header.properties);
    }
    text += '\n';
    if (!entry.failure_reason.empty())
      text += fmt::format("  last failure: {}\n", printable(entry.failure_reason));
    text += death_line(entry.message.header.properties());
    if (!headers_only_) text += fmt::format("  {}\n", printable(body));
    return text;
  }

  int finish(Console& console, const QueueScan& scan, std::uint64_t shown) const {
    if (scan.unmatchable().corrupt > 0) {
      console.note(fmt::format("segue: skipped {}: corrupt on the node's disk",
                               counted(scan.unmatchable().corrupt, "message")));
      return kExitRefused;
    }
    if (shown > 0) return kExitOk;
    console.note(
        fmt::format("segue: queue '{}' has no {}{}messages{}", printable(queue_),
                    filter_.empty() && after_ == 0 ? "" : "matching ", delayed_ ? "delayed " : "",
                    delayed_ ? "; --filter state=backoff lists those in retry backoff" : ""));
    return kExitNothing;
  }

  std::string queue_;
  std::uint64_t max_ = UINT64_MAX;
  std::uint64_t after_ = 0;
  std::vector<std::string> filters_;
  MessageFilter filter_;
  bool delayed_ = false;
  bool headers_only_ = false;
  bool ndjson_ = false;
};

}  // namespace

CommandEntry browse_command() {
  return {"browse", "show a queue's messages without consuming them",
          fmt::format("{}\n{}", kBrowseDescription, kFilterHelp), make_command<BrowseCommand>};
}

}  // namespace segue::cli
