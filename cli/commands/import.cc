#include <fmt/format.h>

#include <cstdint>
#include <string>
#include <vector>

#include "cli/commands/commands.h"
#include "cli/connection/session.h"
#include "cli/messages/export_format.h"
#include "cli/messages/publish_feed.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/input_file.h"
#include "cli/terminal/table_output.h"
#include "client/wire/convert.h"

namespace segue::cli {

namespace {

constexpr const char* kImportDescription =
    "Reads the output of `segue export` from standard input, publishes the messages and waits for "
    "confirms. The destination queue must exist. Bodies, properties and headers are kept, but "
    "delays are not applied again. The original exchange and routing key are kept only with "
    "--original-exchange. The queue's deduplication window applies as usual. To import exchanges, "
    "queues and users instead, use `segue definitions import`.\n\n"
    "A corrupt or truncated file is imported up to the first bad block. Running the command "
    "again publishes every message again, so after a failure it prints the --skip value that "
    "resumes without a gap.\n\n"
    "Exit codes: 1 messages were rejected or unroutable; 64 --skip exceeds the number of messages; "
    "74 the input is corrupt, truncated or not an export.\n\n"
    "Examples:\n"
    "  segue import < orders.segue\n"
    "  segue import copy < orders.segue\n"
    "  segue import copy --skip 12000 < orders.segue\n";

/// After this many body bytes, the import waits for all confirms. This keeps the --skip value that
/// it suggests after a failure up to date.
constexpr std::uint64_t kConfirmIntervalBytes = 16 << 20;

class ImportCommand final : public SessionCommand {
 public:
  Status check(const OptionTable& options) override {
    if (route_ && options.argument_given("QUEUE")) {
      return usage_error("--original-exchange and QUEUE are mutually exclusive");
    }
    if (queue_.empty() && options.argument_given("QUEUE")) {
      return usage_error("the queue's name is empty; omit QUEUE to use the exported queue's name");
    }
    return Status::ok();
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(
        queue_, {"QUEUE", "the destination queue (default: the exported queue's name)", false,
                 OptionTable::Names::kQueues});
    options.flag(route_, {"original-exchange", 0, "",
                          "publish with each message's original exchange and routing key"});
    options.number(skip_, {"skip", 0, "N", "skip the first N messages"}, 0, UINT64_MAX);
  }
  std::string timeout_help() const override { return "to connect (does not apply to confirms)"; }
  std::string queue() const override { return queue_; }
  client::ConnectionOptions connection_options() const override {
    client::ConnectionOptions options;
    options.full_timeout = std::chrono::milliseconds(200);
    return options;
  }

  int run_with(Console& console, client::Connection& connection) override {
    auto input = InputFile::open(console, "", "an export file");
    if (!input) return fail(console, input.status().message(), kExitInputOutput);
    PublishFeed feed(console, connection);
    int code = read(console, connection, *input, feed);
    const bool settled = feed.wait_for_confirms();
    console.end_progress();
    const PublishFeed::Counts counts = feed.counts();
    const bool refused = counts.rejected > 0 || counts.unroutable > 0;
    if (settled && !refused) confirmed_prefix_ = counts.published;
    if (refused) {
      console.note(fmt::format("segue: {} of {} were refused, or reached no queue{}",
                               grouped(counts.rejected + counts.unroutable),
                               counted(counts.published, "message"),
                               counts.reason.empty() ? "" : ": " + printable(counts.reason)));
      if (code == kExitOk) code = kExitRefused;
    }
    if (!settled && code == kExitOk) {
      code = console.stop_requested() ? kExitInterrupted : kExitTimeout;
      console.note(
          fmt::format("segue: no confirm received for {}", counted(counts.open(), "message")));
    }
    if (code == kExitOk && skipped_ < skip_) {
      return fail(console,
                  fmt::format("--skip {} exceeds the {} in the file; nothing was imported", skip_,
                              counted(skipped_, "message")),
                  kExitUsage);
    }
    if (code == kExitOk) {
      console.write(
          fmt::format("imported {}{}\n", counted(counts.confirmed, "message"),
                      route_ ? std::string() : fmt::format(" into '{}'", printable(queue_))));
      return code;
    }
    console.note(
        fmt::format("segue: imported {}{}{}", counted(confirmed_prefix_, "message"),
                    counts.published > confirmed_prefix_ ? ", possibly more" : "",
                    skip_ + confirmed_prefix_ == 0
                        ? std::string()
                        : fmt::format("; to resume, use --skip {}", skip_ + confirmed_prefix_)));
    return code;
  }

 private:
  int read(Console& console, client::Connection& connection, InputFile& input, PublishFeed& feed) {
    ExportParser parser;
    std::string bytes;
    while (true) {
      auto event = parser.next();
      if (!event.is_ok()) {
        return fail(console, "the input " + event.status().message(), kExitInputOutput);
      }
      if (console.stop_requested()) return kExitInterrupted;
      int code = kExitOk;
      switch (event->kind) {
        case ExportParser::Kind::kMore:
          if (ended_) return kExitOk;  // the export's end marker was read, so the import is done
          if (const Status got = input.read(bytes); !got) {
            return fail(console, got.message(), kExitInputOutput);
          }
          if (bytes.empty() && console.stop_requested()) return kExitInterrupted;
          if (bytes.empty()) parser.finish();
          parser.add(bytes);
          break;
        case ExportParser::Kind::kHeader:
          code = find_queue(console, connection, parser.header());
          break;
        case ExportParser::Kind::kBlock:
          code = publish(console, *event->messages, feed);
          break;
        case ExportParser::Kind::kEnd:
          // Read once more, so that the parser can reject data after the end marker.
          if (const Status got = input.read(bytes); !got) {
            return fail(console, got.message(), kExitInputOutput);
          }
          parser.add(bytes);
          ended_ = true;
          break;
      }
      if (code != kExitOk) return code;
    }
  }

  int find_queue(Console& console, client::Connection& connection, const ExportHeader& header) {
    if (route_) return kExitOk;
    if (queue_.empty()) queue_ = header.queue;
    const auto found = connection.admin().find_queue(queue_);
    if (found) return kExitOk;
    return report(console, fmt::format("import into '{}'", queue_), found.error());
  }

  int publish(Console& console, const MessageBatch& messages, PublishFeed& feed) {
    if (skipped_ + messages.count() <= skip_) {
      skipped_ += messages.count();
      return kExitOk;
    }
    const std::vector<client::PreparedHeader> headers = prepare(messages);
    for (std::uint32_t i = 0; i < messages.count(); ++i) {
      if (skipped_ < skip_) {
        ++skipped_;
        continue;
      }
      const auto published = feed.publish(headers[messages.header_number(i)], messages.body(i));
      if (!published) {
        if (console.stop_requested()) return kExitInterrupted;
        console.end_progress();
        return report(console, "publish", published.error());
      }
      unsettled_bytes_ += messages.body_size(i);
    }
    feed.show_progress(-1);
    return settle(feed);
  }

  /// Checks for rejected messages and returns an exit code. After every kConfirmIntervalBytes, also
  /// waits for all confirms and updates `confirmed_prefix_`.
  int settle(PublishFeed& feed) {
    if (unsettled_bytes_ < kConfirmIntervalBytes) return check_rejections(feed);
    unsettled_bytes_ = 0;
    if (!feed.wait_for_confirms()) return kExitTimeout;
    const int code = check_rejections(feed);
    if (code == kExitOk) confirmed_prefix_ = feed.counts().published;
    return code;
  }
  static int check_rejections(const PublishFeed& feed) {
    const PublishFeed::Counts counts = feed.counts();
    return counts.rejected > 0 || counts.unroutable > 0 ? kExitRefused : kExitOk;
  }

  std::vector<client::PreparedHeader> prepare(const MessageBatch& messages) const {
    std::vector<client::PreparedHeader> headers;
    for (const std::string_view bytes : messages.distinct_headers()) {
      v1::MessageHeader wire;
      // Parsing cannot fail, because ExportParser has already validated these bytes.
      (void)wire.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
      client::MessageHeader header = client::from_wire(wire);
      header.mandatory = false;
      // Exported messages were already due, so do not delay them again.
      header.properties.delay = {};
      header.properties.deliver_at.reset();
      if (!route_) {
        header.exchange.clear();
        header.routing_key = queue_;
      }
      headers.emplace_back(header);
    }
    return headers;
  }

  std::string queue_;
  bool route_ = false;
  std::uint64_t skip_ = 0;
  std::uint64_t skipped_ = 0;
  std::uint64_t unsettled_bytes_ = 0;
  // The number of messages published before the last successful wait for confirms. A retry of the
  // import can --skip them.
  std::uint64_t confirmed_prefix_ = 0;
  bool ended_ = false;
};

}  // namespace

CommandEntry import_command() {
  return {"import", "publish messages written by `segue export`", kImportDescription,
          make_command<ImportCommand>};
}

}  // namespace segue::cli
