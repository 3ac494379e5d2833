#include <algorithm>
#include <chrono>
#include <limits>
#include <optional>
#include <sstream>
#include <string>
#include <utility>

#include "cli/admin/top_report.h"
#include "cli/commands/commands.h"
#include "cli/connection/session.h"
#include "cli/terminal/exit_codes.h"
#include "client/operator_calls.h"
#include "common/text/printable_lines.h"

namespace segue::cli {

namespace {

constexpr const char* kTopDescription =
    "Shows the nodes, and the busiest queues of the virtual host. Rates are messages per second, "
    "averaged over the last few seconds. AGE is how long the next message has been waiting.\n\n"
    "On a terminal, the view refreshes until Ctrl-C. Otherwise, and with --json, the command "
    "prints "
    "one snapshot, or as many as --count specifies. Each refresh reads every queue's statistics, "
    "so "
    "the interval grows if that is slow.\n\n"
    "Examples:\n"
    "  segue top\n"
    "  segue top --sort ready --limit 5\n"
    "  segue top --json --count 60 --interval 1s > rates.ndjson\n";

class TopCommand final : public SessionCommand {
 public:
  Status check(const OptionTable& /*options*/) override {
    if (interval_ >= std::chrono::milliseconds(100) && interval_ <= std::chrono::hours(1))
      return {};
    return usage_error("--interval must be between 100ms and 1h");
  }

 protected:
  void declare_options(OptionTable& options) override {
    constexpr std::uint64_t kAny = std::numeric_limits<std::uint32_t>::max();
    options.choice(order_,
                   {"sort", 's', "rate|ready|unacked|age",
                    "the order of the queues (default: rate, of publishes plus deliveries)"},
                   top_orders());
    options.number(
        limit_, {"limit", 0, "N", "show N queues (default: as many as fit on the screen, or 20)"},
        0, kAny);
    options.duration(interval_,
                     {"interval", 0, "TIME", "the time between refreshes (default: 2s)"});
    options.number(count_, {"count", 'n', "N", "stop after N snapshots"}, 1, kAny);
    declare_json(options, "print one line of JSON per snapshot");
  }

  int run_with(Console& console, client::Connection& connection) override {
    const bool live = !json_ && console.rows() > 0 && environment("TERM") != "dumb";
    if (!live && !count_) count_ = 1;
    for (std::uint64_t shown = 1;; ++shown) {
      const auto start = std::chrono::steady_clock::now();
      const auto snapshot = fetch(connection.admin(), live ? console.rows() : 0);
      const auto spent =
          std::chrono::ceil<std::chrono::milliseconds>(std::chrono::steady_clock::now() - start);
      if (!snapshot) {
        const int code = report(console, "refresh the view", snapshot.error());
        // An endless view outlasts an outage.
        if (count_ || (code != kExitUnavailable && code != kExitTimeout)) return code;
      } else if (json_) {
        console.write(top_json(*snapshot));
      } else if (live) {
        console.write_bytes(redrawn(printable_lines(top_text(*snapshot)), console.rows()));
      } else {
        console.write((shown > 1 ? "\n" : "") + top_text(*snapshot));
      }
      if (!console.flush()) return output_failed(console);
      if (shown == count_) return kExitOk;
      // Keep the cluster busy for at most a fifth of the time.
      const auto pause = snapshot ? std::max(interval_, 4 * spent) : interval_;
      console.wait_readable(-1, static_cast<int>(pause.count()));
      if (console.stop_requested()) return count_ ? kExitInterrupted : kExitOk;
    }
  }

 private:
  static constexpr std::size_t kDefaultQueues = 20;
  /// The heading, two table headers, two blank lines and the line of the cursor.
  static constexpr std::size_t kFixedRows = 6;

  /// Reads a snapshot that fits on a screen of `rows` lines. 0 means that there is no screen.
  client::Result<TopSnapshot> fetch(client::Admin& admin, std::size_t rows) const {
    auto cluster = cluster_status(admin);
    if (!cluster) return cluster.error();
    TopSnapshot snapshot;
    snapshot.time = std::chrono::floor<std::chrono::milliseconds>(std::chrono::system_clock::now());
    snapshot.cluster = std::move(*cluster);
    const std::size_t room = rows - std::min(rows, kFixedRows + snapshot.cluster.nodes().size());
    const std::size_t limit =
        rows == 0 ? limit_.value_or(kDefaultQueues) : std::min(room, limit_.value_or(room));
    for (v1::Request request;;) {
      v1::ListQueues& list = *request.mutable_list_queues();
      const auto reply = call(admin, request);
      if (!reply) return reply.error();
      const auto& queues = reply->list_queues_ok().queues();
      snapshot.queue_count += queues.size();
      snapshot.queues.insert(snapshot.queues.end(), queues.begin(), queues.end());
      keep_top_queues(snapshot.queues, order_, limit);
      if (!reply->list_queues_ok().more() || queues.empty()) return snapshot;
      list.set_after(queues.rbegin()->name());
    }
  }

  /// Returns the output that replaces the screen's contents with `text`. Line wrapping is off only
  /// within this output, so the terminal needs no restoring, however the command ends.
  static std::string redrawn(const std::string& text, std::size_t rows) {
    std::string out = "\x1b[H\x1b[?7l";
    std::istringstream lines(text);
    for (std::string line; rows-- > 1 && std::getline(lines, line);) out += "\x1b[K" + line + "\n";
    return out + "\x1b[J\x1b[?7h";
  }

  std::string order_ = top_orders().front();
  std::optional<std::uint64_t> limit_;
  std::chrono::milliseconds interval_{std::chrono::seconds(2)};
  std::optional<std::uint64_t> count_;
};

}  // namespace

CommandEntry top_command() {
  return {"top", "watch the nodes and the busiest queues", kTopDescription,
          make_command<TopCommand>};
}

}  // namespace segue::cli
