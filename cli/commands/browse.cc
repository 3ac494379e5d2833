#include <fmt/format.h>

#include <cstdint>
#include <string>
#include <vector>

#include "cli/commands/commands.h"
#include "cli/connection/session.h"
#include "cli/messages/browse_reader.h"
#include "cli/messages/message_filter.h"
#include "cli/messages/ndjson.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/table_output.h"
#include "common/messages/redrive.h"
#include "common/text/time_text.h"

namespace segue::cli {

namespace {

constexpr const char* kBrowseDescription =
    "Prints a queue's messages in delivery order without consuming them or affecting consumers. "
    "Includes unacknowledged messages, and may include messages published while the command "
    "runs.\n\n"
    "Each message takes two lines. The first shows its position in the queue, exchange, routing "
    "key, size, state (ready, unsettled or backoff), delivery count, due time (with --delayed) and "
    "properties. The second shows the body, with "
    "unprintable bytes escaped as \\xNN. A dead letter has a line with its cause in between. "
    "--ndjson uses the format of `segue consume --ndjson` and "
    "adds the \"position\", the \"state\" and the due time (\"due_ms\", in Unix milliseconds).\n\n"
    "Exits with 3 if no message matches, and with 1 if some messages are corrupt on disk.\n\n"
    "Examples:\n"
    "  segue browse orders --count 10\n"
    "  segue browse reminders --delayed    # positions for `segue queue cancel-delayed`\n"
    "  segue browse orders-dlq --filter reason=rejected --filter header.tenant=acme\n"
    "  segue browse orders-dlq --filter error=TimeoutError\n"
    "  segue browse orders --ndjson | jq -r .properties.message_id\n";

/// Returns a line about the message's last dead-lettering, or "".
std::string death_line(const client::Properties& properties) {
  const std::optional<LastDeath> death = last_death_in(properties);
  if (!death) return "";
  return fmt::format("  dead-lettered by queue {} at {}: {}{}{}\n", printable(death->queue),
                     local_time(death->time_ms), printable(death->reason),
                     death->error.empty() ? "" : ": ", printable(death->error));
}

class BrowseCommand final : public SessionCommand {
 public:
  Status check(const OptionTable& /*options*/) override {
    for (const std::string& expression : filters_) {
      SEGUE_RETURN_IF_ERROR(filter_.add(expression));
    }
    return Status::ok();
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
    BrowseReader reader(connection.admin(), queue_, after_, delayed_);
    std::uint64_t shown = 0;
    bool more = true;
    while (more && shown < max_) {
      if (console.stop_requested()) return kExitInterrupted;
      const auto messages = reader.next();
      if (!messages) return report(console, fmt::format("browse '{}'", queue_), messages.error());
      more = !messages->empty();
      for (const BrowseReader::Entry& entry : *messages) {
        if (shown == max_ || !filter_.matches(entry.message.header)) continue;
        if (!console.write(text_of(entry))) return output_failed(console);
        ++shown;
      }
      if (!console.flush()) return output_failed(console);
    }
    return finish(console, reader, shown);
  }

 private:
  std::string text_of(const BrowseReader::Entry& entry) const {
    const client::MessageHeader& header = entry.message.header;
    if (ndjson_) {
      BrowsedMessage message{entry.position, header.exchange,           header.routing_key,
                             std::nullopt,   entry.message.body.size(), entry.due_ms,
                             entry.state,    entry.delivery_count};
      if (!headers_only_) message.body = entry.message.body;
      return browsed_line(queue_, message, header.properties);
    }
    std::string text = fmt::format("#{}", entry.position);
    if (!header.exchange.empty()) text += "  exchange " + printable(header.exchange);
    text += "  key " + printable(header.routing_key);
    text += fmt::format("  {} B", entry.message.body.size());
    if (!entry.state.empty())
      text += fmt::format("  {}  delivery count {}", entry.state, entry.delivery_count);
    if (entry.due_ms) append_time(text += "  due ", *entry.due_ms);
    if (!(header.properties == client::Properties())) {
      text += "  " + properties_text(header.properties);
    }
    text += '\n' + death_line(header.properties);
    if (!headers_only_) text += fmt::format("  {}\n", printable(entry.message.body));
    return text;
  }

  int finish(Console& console, const BrowseReader& reader, std::uint64_t shown) const {
    if (reader.corrupt() > 0) {
      console.note(fmt::format("segue: skipped {}: corrupt on the node's disk",
                               counted(reader.corrupt(), "message")));
      return kExitRefused;
    }
    if (shown > 0) return kExitOk;
    console.note(fmt::format("segue: queue '{}' has no {}{}", printable(queue_),
                             delayed_ ? "delayed " : "",
                             filter_.empty() && after_ == 0 ? "messages" : "matching messages"));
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
