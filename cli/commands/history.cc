// `segue history` and `segue events`.
#include <algorithm>
#include <chrono>
#include <cmath>
#include <string>

#include "cli/commands/commands.h"
#include "cli/connection/session.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/table_output.h"
#include "client/operator_calls.h"
#include "common/json/objects/monitoring_json.h"
#include "common/text/enum_text.h"

namespace segue::cli {

namespace {

client::Result<v1::Reply> read_history(client::Connection& connection, v1::ReadHistory wanted,
                                       std::chrono::milliseconds period) {
  wanted.set_seconds(static_cast<std::uint32_t>(
      std::min<std::int64_t>(period / std::chrono::seconds(1), UINT32_MAX)));
  v1::Request request;
  *request.mutable_read_history() = std::move(wanted);
  return call(connection.admin(), request);
}

std::string events_text(const v1::HistoryOk& history) {
  Table table({{"TIME"}, {"KIND"}, {"EVENT"}});
  for (const v1::ClusterEvent& event : history.events()) {
    std::string user = event.user().empty() ? "" : event.user() + " ";
    if (!event.token_subject().empty()) user += "(token of " + event.token_subject() + ") ";
    table.add({local_time(event.time_ms()), enum_text(v1::ClusterEvent::Kind_Name(event.kind())),
               user + event.text() +
                   (event.vhost().empty() || event.vhost() == "/"
                        ? ""
                        : " in virtual host " + event.vhost())});
  }
  return table.text();
}

std::string points_text(const v1::HistoryOk& history, bool has_memory) {
  std::vector<Table::Column> columns{{"TIME"}};
  for (const char* title : {"READY", "UNACKED", "CONSUMERS", "PUBLISH", "DELIVER", "ACK",
                            "REDELIVER", "REJECT", "DISCARD", "MEMORY", "FREE DISK"})
    columns.push_back({title, Table::Align::kRight});
  if (!has_memory) columns.resize(1 + v1::HISTORY_MEMORY_BYTES);
  Table table(columns);
  for (const v1::HistoryPoint& point : history.points()) {
    std::vector<std::string> cells{local_time(point.time_ms())};
    for (int i = 0; i < point.values_size(); ++i) {
      const auto whole = static_cast<std::uint64_t>(std::llround(point.values(i)));
      cells.push_back(i < v1::HISTORY_PUBLISH_RATE   ? grouped(whole)
                      : i < v1::HISTORY_MEMORY_BYTES ? human_rate(point.values(i))
                                                     : human_bytes(whole));
    }
    cells.resize(columns.size());
    table.add(std::move(cells));
  }
  return table.text();
}

class HistoryCommand final : public SessionCommand {
 public:
  Status check(const OptionTable& /*options*/) override {
    return queue_.empty() || node_.empty() ? Status()
                                           : usage_error("specify either QUEUE or --node");
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(queue_, {"QUEUE", "show a queue instead of the cluster", false,
                                OptionTable::Names::kQueues});
    options.text(node_, {"node", 0, "NODE", "show a node instead of the cluster"});
    options.duration(period_,
                     {"last", 0, "DURATION", "how far to look back, up to 24h (default: 10m)"});
    declare_json(options);
  }

  int run_with(Console& console, client::Connection& connection) override {
    v1::ReadHistory wanted;
    wanted.mutable_subject()->set_queue(queue_);
    wanted.mutable_subject()->set_node(node_);
    const auto reply = read_history(connection, wanted, period_);
    if (!reply) return report(console, "read the history", reply.error());
    const v1::HistoryOk& history = reply->history_ok();
    if (json_) {
      console.write(history_json(history) + "\n");
      return kExitOk;
    }
    console.write(points_text(history, queue_.empty()) +
                  (history.events().empty() ? "" : "\n" + events_text(history)));
    if (history.points().empty())
      console.note(
          "segue: there are no samples yet; they are taken every 5 seconds, and only for the "
          "busiest queues");
    return kExitOk;
  }

 private:
  std::string queue_;
  std::string node_;
  std::chrono::milliseconds period_ = std::chrono::minutes(10);
};

class EventsCommand final : public SessionCommand {
 protected:
  void declare_options(OptionTable& options) override {
    options.duration(period_,
                     {"last", 0, "DURATION", "how far to look back (default and maximum: 24h)"});
    declare_json(options, "print a JSON array");
  }

  int run_with(Console& console, client::Connection& connection) override {
    v1::ReadHistory wanted;
    wanted.set_only_events(true);
    const auto reply = read_history(connection, wanted, period_);
    if (!reply) return report(console, "read the events", reply.error());
    JsonWriter json;
    json.begin_array();
    for (const v1::ClusterEvent& event : reply->history_ok().events()) json.raw(event_json(event));
    console.write(json_ ? json.end_array().take() + "\n" : events_text(reply->history_ok()));
    return kExitOk;
  }

 private:
  std::chrono::milliseconds period_ = std::chrono::hours(24);
};

}  // namespace

std::vector<CommandEntry> history_commands() {
  return {{"history", "show the last 24 hours of the cluster, a node or a queue",
           "Prints one row per 5 seconds for up to 10 minutes, per minute for up to 2 hours, and "
           "otherwise per 5 minutes. Message counts are the highest of their interval, and the "
           "other values are means. The latest events follow. Times are local.\n\n"
           "Examples:\n"
           "  segue history --last 12h\n"
           "  segue history orders --last 1h --json\n"
           "  segue history --node n2\n",
           make_command<HistoryCommand>},
          {"events", "list failovers, moves, alarms, starts and administrative changes",
           "Times are local. Administrators see all changes. Users with the tag management see the "
           "changes to queues, exchanges and policies in their virtual hosts.\n\n"
           "Example:\n"
           "  segue events --last 8h\n",
           make_command<EventsCommand>}};
}

}  // namespace segue::cli
