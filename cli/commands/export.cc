#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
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
#include "cli/messages/browse_reader.h"
#include "cli/messages/drained.h"
#include "cli/messages/export_format.h"
#include "cli/messages/message_filter.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/table_output.h"
#include "client/wire/header_writer.h"
#include "common/base/clock.h"
#include "common/base/random.h"

namespace segue::cli {

namespace {

constexpr const char* kExportDescription =
    "Writes a queue's messages to standard output, in order, as a checksummed file for `segue "
    "import`. The file keeps bodies, properties, headers, exchanges and routing keys; see "
    "docs/reference/export-format.md. Memory use does not depend on the queue's length.\n\n"
    "By default the queue and its consumers are unaffected. The export covers the ready and "
    "unacknowledged messages present at the start. A message acknowledged before the export "
    "reaches it is omitted, and a newer message may be exported instead. Delayed messages that are "
    "not yet due are counted but not exported.\n\n"
    "--remove consumes as many messages as were ready at the start. Each is acknowledged only "
    "after it has been written and, for a file, synced, so a crash loses nothing. `segue import` "
    "reports an unfinished file as truncated but imports its complete blocks.\n\n"
    "Exits with 1 if messages were skipped because they are corrupt on disk or, with --remove, "
    "because another consumer took them.\n\n"
    "Examples:\n"
    "  segue export orders > orders.segue\n"
    "  segue export orders --remove > orders.segue\n"
    "  segue export orders | segue import --router other-cluster:5680\n";

constexpr std::uint64_t kExportBlock = 1 << 20;
constexpr std::uint32_t kPrefetch = 5000;
constexpr std::uint64_t kPrefetchBytes = 8 << 20;
constexpr std::chrono::milliseconds kExportSlice{200};

class ExportCommand final : public SessionCommand {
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
    options.flag(remove_, {"remove", 0, "", "remove exported messages from the queue"});
    options.number(count_, {"count", 'n', "N", "export at most N messages"}, 0, UINT64_MAX);
    options.list(filters_, {"filter", 'f', "EXPR", "select only matching messages (repeatable)"});
    options.exclusive("remove", "filter");
  }
  std::string queue() const override { return queue_; }

  int run_with(Console& console, client::Connection& connection) override {
    if (console.output_is_terminal()) {
      console.note("segue: cannot write binary data to a terminal; use segue export QUEUE > FILE");
      return kExitUsage;
    }
    const auto status = describe_queue(connection, queue_);
    if (!status) return report(console, fmt::format("export '{}'", queue_), status.error());
    if (!status->available()) {
      client::Error down;
      down.code = client::ErrorCode::kShardUnavailable;
      down.text = "its node does not answer";
      return report(console, fmt::format("export '{}'", queue_), down);
    }
    // Browse once to test for read permission before writing any output, so that a refused export
    // leaves the output file empty.
    const auto readable = connection.admin().browse(queue_, 0, 1);
    if (!readable) return report(console, fmt::format("export '{}'", queue_), readable.error());
    const std::uint64_t initial_count = status->ready() + (remove_ ? 0 : status->unacked());
    limit_ = std::min(initial_count, count_.value_or(UINT64_MAX));
    initial_count_ = initial_count;
    delayed_ = status->delayed();
    const SystemClock clock;
    SystemRandom random;
    if (!console.write(writer_.header({queue_, clock.wall_ms(), random.next_u64()}))) {
      return output_failed(console);
    }
    const int code = remove_ ? take(console, connection) : copy(console, connection);
    console.end_progress();
    if (remove_ && code == kExitOk) skipped_ = limit_ - taken_;
    if (code != kExitOk && code != kExitInterrupted) return code;
    // With --remove the exported messages no longer exist in the queue, so write the end marker
    // even after an interrupt to leave a valid export file.
    if (code == kExitOk || remove_) {
      if (!console.write(writer_.end(skipped_)) || !console.sync()) return output_failed(console);
    }
    if (code == kExitOk) print_summary(console);
    return code == kExitOk && (skipped_ > 0 || unconfirmed_acks_ > 0)
               ? static_cast<int>(kExitRefused)
               : code;
  }

 private:
  void print_summary(Console& console) const {
    const ExportTotals& totals = writer_.totals();
    console.note(fmt::format("segue: exported {} of '{}', {}", counted(totals.messages, "message"),
                             printable(queue_), human_bytes(totals.body_bytes)));
    if (delayed_ > 0) {
      console.note(fmt::format("segue: skipped {} not yet due; see `segue browse --delayed`",
                               counted(delayed_, "delayed message")));
    }
    if (skipped_ > 0) {
      console.note(fmt::format(
          "segue: skipped {}: corrupt on the node's disk{}", counted(skipped_, "message"),
          remove_ ? " (see `segue status`) or taken by another consumer" : ""));
    }
    if (unconfirmed_acks_ > 0) {
      console.note(
          fmt::format("segue: the connection was lost, so {} may still be in the queue or appear "
                      "twice in the export",
                      counted(unconfirmed_acks_, "message")));
    }
  }

  bool add(const client::MessageHeader& header, std::string_view body) {
    const auto wire = client::serialize_header(header);
    if (!wire) return false;
    builder_.add(*wire, SharedBytes::from(std::string(body)));
    block_bytes_ += wire->size() + body.size();
    return true;
  }

  /// Writes the messages buffered by add() as one block of the export. Returns false on a write
  /// error.
  bool write_block(Console& console) {
    if (builder_.empty()) return true;
    block_bytes_ = 0;
    return console.write(writer_.block(builder_.take()));
  }

  void show_progress(Console& console) const {
    console.progress(fmt::format("{} of {} exported", grouped(writer_.totals().messages),
                                 counted(limit_, "message")));
  }

  // Exports the messages without consuming them, so the queue is unchanged. Returns an exit code.
  int copy(Console& console, client::Connection& connection) {
    BrowseReader reader(connection.admin(), queue_, 0);
    std::uint64_t written = 0;
    std::uint64_t scanned = 0;
    while (written < limit_ && scanned < initial_count_) {
      if (console.stop_requested()) return kExitInterrupted;
      const auto page = reader.next();
      if (!page) return report(console, fmt::format("export '{}'", queue_), page.error());
      if (page->empty()) break;
      for (const BrowseReader::Entry& entry : *page) {
        if (written == limit_ || scanned++ == initial_count_) break;
        if (!filter_.matches(entry.message.header)) continue;
        ++(add(entry.message.header, entry.message.body) ? written : skipped_);
      }
      if (!write_block(console)) return output_failed(console);
      show_progress(console);
    }
    skipped_ += reader.corrupt();
    return kExitOk;
  }

  // Implements --remove: consumes the messages and exports them. Returns an exit code.
  int take(Console& console, client::Connection& connection) {
    if (limit_ == 0) return kExitOk;
    client::ConsumerOptions options;
    options.prefetch = static_cast<std::uint32_t>(std::min<std::uint64_t>(kPrefetch, limit_));
    options.prefetch_bytes = kPrefetchBytes;
    auto consumer = connection.subscribe(queue_, options);
    if (!consumer) return report(console, fmt::format("export '{}'", queue_), consumer.error());
    int code = take_all(console, connection, *consumer);
    // Wait for the broker to confirm the acks already sent. Messages that were not written to the
    // output were never acknowledged, so they stay in the queue.
    settle_all();
    consumer->close();
    return code;
  }

  int take_all(Console& console, client::Connection& connection, client::Consumer& consumer) {
    while (taken_ < limit_) {
      if (console.stop_requested()) {
        return write_and_settle(console) ? static_cast<int>(kExitInterrupted)
                                         : output_failed(console);
      }
      auto batch = consumer.next_batch(limit_ - taken_, pending_.empty() ? kExportSlice : kNoWait);
      if (batch) {
        for (const client::Delivery delivery : *batch) {
          const client::MessageHeader header{std::string(delivery.exchange()),
                                             std::string(delivery.routing_key()), false,
                                             delivery.properties()};
          if (add(header, delivery.body())) continue;
          return report(console, fmt::format("export '{}'", queue_),
                        {client::ErrorCode::kInternalError, {}, "a message cannot be read"});
        }
        taken_ += batch->size();
        pending_.push_back(*std::move(batch));
        if (block_bytes_ < kExportBlock && taken_ < limit_) continue;
      } else if (batch.error().code != client::ErrorCode::kTimeout) {
        return report(console, fmt::format("export '{}'", queue_), batch.error());
      } else if (pending_.empty()) {
        settle_all();
        if (is_drained(connection, consumer, queue_))
          return kExitOk;  // the queue emptied early, e.g. because of other consumers
        continue;
      }
      if (!write_and_settle(console)) return output_failed(console);
      show_progress(console);
    }
    return kExitOk;
  }

  bool write_and_settle(Console& console) {
    if (!write_block(console) || !console.sync()) return false;
    for (const client::Deliveries& batch : pending_) {
      acks_.emplace_back(batch.size(), batch.ack_confirmed());
    }
    pending_.clear();
    while (!acks_.empty() &&
           acks_.front().second.wait_for(std::chrono::seconds(0)) == std::future_status::ready) {
      settle_first();
    }
    return true;
  }
  void settle_all() {
    while (!acks_.empty()) settle_first();
  }
  void settle_first() {
    if (!acks_.front().second.get()) unconfirmed_acks_ += acks_.front().first;
    acks_.pop_front();
  }

  static constexpr std::chrono::milliseconds kNoWait{0};

  std::string queue_;
  bool remove_ = false;
  std::optional<std::uint64_t> count_;
  std::vector<std::string> filters_;
  MessageFilter filter_;
  std::uint64_t initial_count_ = 0;  // number of exportable messages when the export started
  std::uint64_t delayed_ = 0;
  std::uint64_t limit_ = 0;
  std::uint64_t taken_ = 0;  // messages consumed with --remove
  ExportWriter writer_;
  MessageBatchBuilder builder_;  // messages not yet written to the output
  std::uint64_t block_bytes_ = 0;
  std::vector<client::Deliveries> pending_;  // with --remove: deliveries to ack once written
  std::deque<std::pair<std::uint64_t, std::future<client::Status>>> acks_;
  std::uint64_t skipped_ = 0;
  std::uint64_t unconfirmed_acks_ = 0;
};

}  // namespace

CommandEntry export_command() {
  return {"export", "export a queue's messages to a file or pipe",
          fmt::format("{}\n{}", kExportDescription, kFilterHelp), make_command<ExportCommand>};
}

}  // namespace segue::cli
