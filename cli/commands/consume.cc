#include <fmt/format.h>

#include <chrono>
#include <cstdint>
#include <deque>
#include <future>
#include <optional>
#include <utility>
#include <vector>

#include "cli/commands/commands.h"
#include "cli/connection/listings.h"
#include "cli/connection/session.h"
#include "cli/messages/drained.h"
#include "cli/messages/message_output.h"
#include "cli/messages/settle_plan.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/table_output.h"
#include "common/names/rabbitmq_names.h"
#include "common/names/reply_queue.h"
#include "common/text/parse_integer.h"
#include "common/text/time_text.h"

namespace segue::cli {

namespace {

using std::chrono::steady_clock;

constexpr const char* kConsumeDescription =
    "Writes each message body and a newline to standard output, then acknowledges the message. "
    "Runs until Ctrl-C unless --count, --until-empty or --idle is given. If the output is closed, "
    "unwritten messages stay in the queue.\n\n"
    "--count takes exactly N messages and overrides --no-ack. Exit code 0 then means that all "
    "acknowledgements are durable. After a lost connection the command reconnects, counts "
    "redelivered messages again, and exits with 75 if any acknowledgement is unconfirmed.\n\n"
    "A message is acknowledged before the reader of a pipe has handled it, and before a file is "
    "synced. To keep the messages, use `segue move` or `segue export`.\n\n"
    "A stream keeps its messages. Without --from, only new ones are written.\n\n"
    "Examples:\n"
    "  segue consume orders\n"
    "  segue consume orders --count 100\n"
    "  segue consume orders --until-empty --ndjson\n"
    "  segue consume events --from 1h --until-empty    # replays a stream\n"
    "  segue consume orders --count 10 --idle 5s    # exits with 3 if fewer arrive\n";

class ConsumeCommand final : public SessionCommand {
 public:
  ConsumeCommand() { session_options_.shuffle_routers = true; }

  Status check(const OptionTable& options) override {
    idle_given_ = options.given("idle");
    if (options.given("consumer-timeout")) {
      if (consumer_timeout_.count() == 0) {
        return usage_error("--consumer-timeout must be at least 1ms");
      }
      arguments_["x-consumer-timeout"] = static_cast<std::int64_t>(consumer_timeout_.count());
    }
    if (from_) {
      client::Value& start = arguments_[std::string(kStreamOffset)] = *from_;
      if (const auto offset = parse_integer<std::int64_t>(*from_)) {
        start = *offset;
      } else if (from_->contains('-')) {
        SEGUE_ASSIGN_OR_RETURN(time, parse_time(*from_));
        start = time;
      }
    }
    if (!reader_.empty()) arguments_["x-stream-automatic-offset-tracking"] = true;
    if (!filters_.empty())
      arguments_["x-stream-filter"] = client::Array(filters_.begin(), filters_.end());
    return Status::ok();
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(queue_, {"QUEUE", "the queue's name", true, OptionTable::Names::kQueues});
    options.number(count_, {"count", 'n', "N", "stop after N messages"}, 0, UINT64_MAX);
    options.flag(until_empty_, {"until-empty", 0, "", "stop when the queue is empty"});
    options.duration(idle_,
                     {"idle", 0, "TIME", "stop if no message arrives for this long, e.g. 30s"});
    options.flag(follow_,
                 {"follow", 'f', "", "wait for new messages when the queue is empty (default)"});
    options.exclusive("follow", "until-empty");
    options.flag(ack_, {"ack", 0, "", "acknowledge each message after writing it (default)"});
    options.flag(no_ack_, {"no-ack", 0, "",
                           "acknowledge automatically on delivery; faster, but messages can be "
                           "lost if this command crashes"});
    options.exclusive("ack", "no-ack");
    options.number(prefetch_,
                   {"prefetch", 'p', "N", "maximum unacknowledged messages (default: 5000)"}, 1,
                   1'000'000);
    options.flag(exclusive_, {"exclusive", 0, "",
                              "consume exclusively; fails if the queue has another consumer"});
    options.number(
        priority_,
        {"priority", 0, "N", "consumer priority; higher priorities are served first (default: 0)"});
    options.duration(consumer_timeout_, {"consumer-timeout", 0, "TIME",
                                         "requeue messages not acknowledged within this time, e.g. "
                                         "30s (default: the queue's setting)"});
    options.text(from_, {"from", 0, "START",
                         "where to start in a stream: first, last, next, an offset, an age such as "
                         "1h or 7D, or a UTC time such as 2030-01-31T08:00:00Z"});
    options.text(reader_,
                 {"reader", 0, "NAME",
                  "store the position in the stream under NAME, and continue from it next time"});
    options.list(filters_,
                 {"filter-value", 0, "VALUE",
                  "read only a stream's messages with this x-stream-filter-value (repeatable)"});
    output_.declare(options, "write bodies without trailing newlines",
                    "write a line of JSON for each message");
  }

  std::string timeout_help() const override {
    return "to connect and subscribe (see --idle for messages)";
  }
  std::string queue() const override { return queue_; }

  int run_with(Console& console, client::Connection& connection) override {
    if (count_ == std::uint64_t{0}) return check_queue(console, connection);
    // With strict order, each ack that the plan defers would hold back its key's next message.
    const v1::QueueDescription status = check_queue_node(connection);
    const bool may_be_strict = status.strict_order() || !status.available();
    SettlePlan plan(count_, count_ && may_be_strict ? 1 : prefetch_);
    client::ConsumerOptions options;
    options.prefetch = plan.prefetch();
    options.no_ack = no_ack();
    options.exclusive = exclusive_;
    options.priority = priority_;
    options.arguments = arguments_;
    options.tag = reader_;
    auto consumer = connection.subscribe(queue_, options);
    if (!consumer)
      return report(console, fmt::format("consume from '{}'", queue_), consumer.error());
    const int code = take(console, connection, *consumer, plan);
    console.end_progress();
    // With --count, the last messages are still unacknowledged. Unsubscribe before settle_held()
    // acknowledges them, or the freed prefetch slots would let the broker deliver extra messages.
    consumer->close();
    return settle_held(console, connection, code);
  }

 private:
  // Returns true if the subscription uses auto-ack. --count overrides --no-ack, because limiting
  // deliveries needs manual acks. The exception is amq.reply-to, which supports only auto-ack.
  bool no_ack() const { return no_ack_ && (!count_ || is_reply_queue(queue_)); }

  // Handles --count 0, which consumes nothing but still reports a missing queue.
  int check_queue(Console& console, client::Connection& connection) {
    const auto queue = connection.admin().find_queue(queue_);
    return queue ? static_cast<int>(kExitOk)
                 : report(console, fmt::format("consume from '{}'", queue_), queue.error());
  }

  // Polls the queue's status once a second while idle, to report a node that is down.
  void poll_queue_status(client::Connection& connection) {
    const auto now = steady_clock::now();
    if (pending_status_ &&
        pending_status_->wait_for(std::chrono::seconds(0)) == std::future_status::ready) {
      if (const auto reply = pending_status_->get())
        stalls_.on_queue(reply->queue_status_ok().queue(), now);
      pending_status_.reset();
    }
    if (pending_status_ || now - last_poll_ < std::chrono::seconds(1)) return;
    last_poll_ = now;
    v1::Request request;
    request.mutable_queue_status()->set_name(queue_);
    pending_status_ = call_async(connection.admin(), request);
  }

  int take(Console& console, client::Connection& connection, client::Consumer& consumer,
           SettlePlan& plan) {
    auto last_message = steady_clock::now();
    while (!plan.complete()) {
      if (console.stop_requested()) {
        return count_ ? static_cast<int>(kExitInterrupted) : static_cast<int>(kExitOk);
      }
      auto batch = consumer.next_batch(plan.want(), std::chrono::milliseconds(200));
      if (batch) {
        last_message = steady_clock::now();
        if (!write(console, *batch)) return output_failed(console);
        settle(*batch, plan);
        continue;
      }
      if (batch.error().code != client::ErrorCode::kTimeout) {
        return report(console, fmt::format("consume from '{}'", queue_), batch.error());
      }
      poll_queue_status(connection);
      if (until_empty_ && is_drained(connection, consumer, queue_))
        return finish_early(console, plan);
      if (!idle_given_ || steady_clock::now() - last_message < idle_) continue;
      // A message may still be crossing a slow link. The router sends frames in order, so that
      // message is buffered once a new request has been answered. The answer itself is not needed.
      if (connection.state() == client::ConnectionState::kConnected)
        (void)describe_queue(connection, queue_);
      if (consumer.buffered() == 0) return finish_early(console, plan);
    }
    return kExitOk;
  }

  bool write(Console& console, const client::Deliveries& batch) {
    for (const client::Delivery delivery : batch) {
      if (!output_.write(console, queue_, delivery)) return false;
    }
    return console.flush();
  }

  void settle(const client::Deliveries& batch, SettlePlan& plan) {
    const std::size_t now = plan.take(batch.size());
    if (no_ack()) return;
    if (now == batch.size()) {
      acks_.push_back({batch.size(), batch.ack_confirmed()});
    } else {
      for (std::size_t i = 0; i < batch.size(); ++i) {
        if (i < now) {
          acks_.push_back({1, batch[i].ack_confirmed()});
        } else {
          held_.push_back(batch[i]);
        }
      }
    }
    // Collect the results of acks that have completed, so that `acks_` does not grow without bound.
    while (!acks_.empty() &&
           acks_.front().second.wait_for(std::chrono::seconds(0)) == std::future_status::ready) {
      await_oldest_ack();
    }
  }

  void await_oldest_ack() {
    const client::Status settled = acks_.front().second.get();
    // A lost connection is not fatal: the client repeats the acks, or the messages are redelivered.
    const bool broken = !settled && settled.error().code == client::ErrorCode::kDisconnected;
    if (broken) {
      unknown_ += acks_.front().first;
    } else if (!settled) {
      unsettled_ += acks_.front().first;
      if (!first_problem_) first_problem_ = settled.error();
    }
    acks_.pop_front();
  }

  // Sends the acks that were postponed to enforce --count, then waits until all acks are durable.
  // Returns the exit code. A failed ack is an error. With --count, so is an ack left unconfirmed by
  // a lost connection.
  int settle_held(Console& console, client::Connection& connection, int code) {
    for (const client::Delivery& delivery : held_) acks_.push_back({1, delivery.ack_confirmed()});
    while (!acks_.empty()) {
      if (acks_.front().second.wait_for(std::chrono::milliseconds(200)) ==
          std::future_status::ready) {
        await_oldest_ack();
      } else if (console.stop_requested() &&
                 connection.state() != client::ConnectionState::kConnected) {
        // The acks would otherwise wait for a router until the claim's grace period ends.
        for (const auto& unsent : std::exchange(acks_, {})) unknown_ += unsent.first;
      }
    }
    if (code != kExitOk) return code;
    if (!first_problem_) return count_ && unknown_ > 0 ? report_unconfirmed_acks(console) : code;
    return report(console,
                  fmt::format("acknowledge {} of the messages from '{}', which will be redelivered",
                              grouped(unsettled_), queue_),
                  *first_problem_);
  }

  int report_unconfirmed_acks(Console& console) const {
    console.note(
        fmt::format("segue: connection lost with {} acknowledgements for '{}' unconfirmed; these "
                    "messages may be redelivered",
                    grouped(unknown_), printable(queue_)));
    return kExitTimeout;
  }

  int finish_early(Console& console, const SettlePlan& plan) const {
    if (!count_) return kExitOk;
    console.note(fmt::format("segue: received {} of {} from '{}'", grouped(plan.taken()),
                             counted(*count_, "message"), printable(queue_)));
    return kExitNothing;
  }

  std::string queue_;
  std::optional<std::uint64_t> count_;
  std::uint64_t prefetch_ = 5000;
  std::chrono::milliseconds idle_{0};
  bool idle_given_ = false;
  bool until_empty_ = false;
  bool follow_ = false;
  bool ack_ = false;
  bool no_ack_ = false;
  bool exclusive_ = false;
  std::int32_t priority_ = 0;
  std::chrono::milliseconds consumer_timeout_{0};
  std::optional<std::string> from_;
  std::string reader_;
  std::vector<std::string> filters_;
  client::Table arguments_;
  MessageOutput output_;
  std::vector<client::Delivery> held_;
  std::deque<std::pair<std::size_t, std::future<client::Status>>> acks_;
  std::uint64_t unsettled_ = 0;
  std::uint64_t unknown_ = 0;  // number of messages whose ack may have been lost in a disconnect
  std::optional<client::Error> first_problem_;
  std::optional<std::future<client::Result<v1::Reply>>> pending_status_;
  steady_clock::time_point last_poll_{};
};

}  // namespace

CommandEntry consume_command() {
  return {"consume", "consume messages and write them to standard output", kConsumeDescription,
          make_command<ConsumeCommand>};
}

}  // namespace segue::cli
