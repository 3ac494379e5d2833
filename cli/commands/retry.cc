#include <fmt/format.h>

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
#include "common/selection/queue_remover.h"

namespace segue::cli {

namespace {

constexpr const char* kRetryDescription =
    "Ends the retry backoff of a queue's messages, so that they are delivered again now. With "
    "--filter, ends it only for the matching messages. They keep their order and their delivery "
    "counts. Messages that were published with a delay are not affected.\n\n"
    "The command can be interrupted and repeated. It exits with 1 if a match may remain in "
    "backoff.\n\n"
    "Examples:\n"
    "  segue browse orders --filter state=backoff    # shows the failure reasons\n"
    "  segue queue retry orders\n"
    "  segue queue retry orders --filter key=customer-42\n"
    "  segue queue retry orders --filter error=TimeoutError --dry-run\n";

class RetryCommand final : public SessionCommand {
 public:
  Status check(const OptionTable& /*options*/) override {
    SEGUE_RETURN_IF_ERROR(filter_.add(expressions_));
    return filter_.check_values();
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(name_, {"QUEUE", "the queue's name", true, OptionTable::Names::kQueues});
    options.list(expressions_,
                 {"filter", 'f', "EXPR", "retry only matching messages (repeatable)"});
    options.flag(dry_run_, {"dry-run", 0, "", "print the number without retrying anything"});
    declare_json(options);
  }
  std::string queue() const override { return name_; }

  int run_with(Console& console, client::Connection& connection) override {
    check_queue_node(connection);
    ConnectionSession session(console, connection);
    QueueScan scan(session,
                   {.queue = name_, .filter = filter_.only_in_backoff(), .needs_bodies = false});
    QueueRemover remover(session, name_, filter_, dry_run_);
    const std::uint64_t& retried = remover.counts().retried;
    const Status status = act_on_matches(
        console, scan, [&](Matches& matches) { return remover.retry(matches); }, retried,
        dry_run_ ? "found" : "retried");
    if (status || scan.scanned() > 0) print(console, retried);
    const Unmatchable& skipped = scan.unmatchable();
    note_skipped(console, /*held=*/0, skipped);
    if (!status) {
      return report(console, fmt::format("retry messages of '{}'", name_),
                    session.error_of(status));
    }
    if (scan.has_more()) return kExitInterrupted;
    return skipped.corrupt + skipped.without_key > 0 ? kExitRefused : kExitOk;
  }

 private:
  void print(Console& console, std::uint64_t retried) const {
    if (json_) {
      JsonWriter json;
      json.begin_object().field("queue", name_).field("messages", retried);
      console.write(json.field("dry_run", dry_run_).end_object().take() + "\n");
    } else {
      console.write(fmt::format("{} {}retried in {}\n", counted(retried, "message"),
                                dry_run_ ? "would be " : "", printable(name_)));
    }
    console.flush();
  }

  std::string name_;
  std::vector<std::string> expressions_;
  MessageFilter filter_;
  bool dry_run_ = false;
};

}  // namespace

CommandEntry retry_command() {
  return {"queue retry", "end the retry backoff of a queue's messages now",
          fmt::format("{}\n{}", kRetryDescription, kFilterHelp), make_command<RetryCommand>};
}

}  // namespace segue::cli
