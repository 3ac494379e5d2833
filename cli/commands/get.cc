#include <fmt/format.h>

#include "cli/commands/commands.h"
#include "cli/connection/listings.h"
#include "cli/connection/session.h"
#include "cli/messages/message_output.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/table_output.h"

namespace segue::cli {

namespace {

constexpr const char* kGetDescription =
    "Fetches one message without subscribing, prints its body and a newline, and acknowledges it. "
    "Exits with 3 if no message is ready.\n\n"
    "Examples:\n"
    "  segue get orders\n"
    "  segue get images --requeue --raw > image.png\n"
    "  segue get orders --requeue --ndjson    # print the first message and put it back\n";

class GetCommand final : public SessionCommand {
 public:
  Status check(const OptionTable& /*options*/) override {
    if (int{requeue_} + int{reject_} + int{no_ack_} > 1) {
      return usage_error("--no-ack, --requeue and --reject are mutually exclusive");
    }
    return Status::ok();
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(queue_, {"QUEUE", "the queue's name", true, OptionTable::Names::kQueues});
    options.flag(
        no_ack_,
        {"no-ack", 0, "",
         "acknowledge automatically on delivery; the message is lost if this command crashes"});
    options.flag(requeue_, {"requeue", 0, "", "return the message to its position in the queue"});
    options.flag(reject_, {"reject", 0, "", "reject the message without requeuing it"});
    output_.declare(options);
  }

  std::string queue() const override { return queue_; }

  int run_with(Console& console, client::Connection& connection) override {
    check_queue_node(connection);
    const auto got = connection.get(queue_, no_ack_);
    if (!got) return failed(console, connection, got.error());
    if (!got->has_value()) {
      console.note(fmt::format("segue: queue '{}' has no message ready", printable(queue_)));
      return kExitNothing;
    }
    const client::Delivery& delivery = **got;
    output_.write(console, queue_, delivery);
    if (!console.flush()) return output_failed(console);
    if (no_ack_) return kExitOk;
    if (requeue_) {
      delivery.requeue();
    } else if (reject_) {
      delivery.reject();
    } else if (const client::Status acked = delivery.ack_confirmed().get(); !acked) {
      return report(console, fmt::format("settle the message from '{}'", queue_), acked.error());
    }
    return kExitOk;
  }

 private:
  int failed(Console& console, client::Connection& connection, client::Error error) const {
    const bool timed_out = error.code == client::ErrorCode::kTimeout;
    // After a timeout, check whether the queue's node is down to give a more useful error.
    client::Result<v1::QueueDescription> status = error;
    if (timed_out) status = describe_queue(connection, queue_);
    if (status && !status->available()) {
      error.code = client::ErrorCode::kShardUnavailable;
      error.text = fmt::format("shard {} is unavailable: its node {} does not answer",
                               status->shard(), status->node());
    }
    const int code = report(console, fmt::format("get from '{}'", queue_), error);
    return timed_out ? static_cast<int>(kExitTimeout) : code;
  }

  std::string queue_;
  bool no_ack_ = false;
  bool requeue_ = false;
  bool reject_ = false;
  MessageOutput output_;
};

}  // namespace

CommandEntry get_command() {
  return {"get", "fetch one message", kGetDescription, make_command<GetCommand>};
}

}  // namespace segue::cli
