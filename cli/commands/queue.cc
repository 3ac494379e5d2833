#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <map>
#include <utility>

#include "cli/args/durability_option.h"
#include "cli/commands/commands.h"
#include "cli/connection/list_command.h"
#include "cli/connection/listings.h"
#include "cli/connection/session.h"
#include "cli/messages/field_values.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/table_output.h"
#include "common/catalog/partitions.h"
#include "common/json/objects/monitoring_json.h"
#include "common/json/objects/object_json.h"
#include "common/json/reader/field_json.h"

namespace segue::cli {

namespace {

constexpr const char* kDeclareHelp =
    "Declaring an existing queue succeeds if the settings match. Otherwise it fails and lists the "
    "differences. --update replaces all updatable arguments and removes and lists any that you "
    "omit; "
    "messages and consumers are kept. The arguments are documented in "
    "docs/reference/semantics/.\n\n"
    "Examples:\n"
    "  segue queue declare orders\n"
    "  segue queue declare scratch --transient --auto-delete\n"
    "  segue queue declare metrics --durability 50ms\n"
    "  segue queue declare orders -a x-dead-letter-exchange=dead -a x-delivery-limit=5\n"
    "  segue queue declare quotes -a x-message-ttl=60000    # expire messages after a minute\n"
    "  segue queue declare jobs -a x-max-priority=5\n"
    "  segue queue declare orders --update -a x-consumer-timeout=60000\n"
    "  segue queue declare                                  # prints a generated name\n";

void add_diagnosis(Table& table, const v1::QueueDescription& queue) {
  const v1::Traffic& traffic = queue.traffic();
  if (queue.available()) {
    table.add({"rates",
               fmt::format("publish {}, deliver {}, ack {}, redeliver {}, reject {}, discard {}",
                           human_rate(traffic.publish_rate()), human_rate(traffic.deliver_rate()),
                           human_rate(traffic.ack_rate()), human_rate(traffic.redeliver_rate()),
                           human_rate(traffic.reject_rate()), human_rate(traffic.discard_rate()))});
  }
  std::vector<std::string> keys;
  for (const v1::KeyShare& key : queue.busiest_keys())
    keys.push_back(
        fmt::format("{} {:.0f} %", in_quotes(key.key()), 100 * key.messages() / key.total()));
  if (!keys.empty()) table.add({"busiest keys", fmt::to_string(fmt::join(keys, ", "))});
  if (queue.has_diagnosis()) table.add({"diagnosis", queue.diagnosis().text()});
}

/// Formats one kind of discard like "3 expired, 1 rejected".
std::string discards_of(const v1::QueueDescription& queue,
                        std::uint64_t (v1::DiscardCount::*field)() const) {
  std::string text;
  for (const v1::DiscardCount& count : queue.discards()) {
    if ((count.*field)() == 0) continue;
    text +=
        fmt::format("{}{} {}", text.empty() ? "" : ", ", grouped((count.*field)()), count.reason());
  }
  return text.empty() ? "0" : text;
}

std::string kind_of(const v1::QueueDescription& queue) {
  std::string kind = queue.has_stream() ? "stream" : queue.durable() ? "durable" : "transient";
  if (queue.exclusive()) kind += ", exclusive";
  if (queue.auto_delete()) kind += ", auto-delete";
  if (!queue.partitions().empty())
    kind += ", " + counted(queue.partitions(0).partition().count(), "partition");
  const auto is_draining = [](const v1::PartitionDescription& described) {
    return std::string_view(state_name(described.partition())) == "draining";
  };
  if (std::ranges::any_of(queue.partitions(), is_draining)) kind += ", resizing";
  if (queue.paused()) kind += ", paused";
  return kind;
}

/// Formats each effective setting like "x-message-ttl 60000 (policy short)".
std::string effective_settings(const v1::QueueDescription& queue) {
  std::string text;
  for (const v1::EffectiveSetting& setting : queue.effective()) {
    text += fmt::format("{}{} {} ({})", text.empty() ? "" : ", ", setting.name(),
                        json_of(setting.value()), setting.origin());
  }
  return text;
}

/// Names the highest policy of each kind that applies to the queue.
std::string policies_of(const v1::QueueDescription& queue) {
  const v1::QueuePolicies& policies = queue.policies();
  if (policies.operator_policy().empty()) return policies.policy();
  return fmt::format("{}{}operator policy {}", policies.policy(),
                     policies.policy().empty() ? "" : ", ", policies.operator_policy());
}

class QueueDeclare final : public SessionCommand {
 public:
  Status check(const OptionTable& options) override {
    if (!name_.empty() || !options.argument_given("NAME")) return Status::ok();
    // An empty name is probably an unset shell variable, so do not generate a name for it.
    return usage_error("the queue's name is empty; omit NAME to have the server generate one");
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(name_,
                       {"NAME", "the queue's name (default: generated by the server)", false});
    options.flag(transient_,
                 {"transient", 0, "", "keep the queue in memory; a crash of its node empties it"});
    options.flag(settings_.exclusive,
                 {"exclusive", 0, "",
                  "tie the queue to this connection, so it is deleted when the command exits"});
    options.flag(settings_.auto_delete,
                 {"auto-delete", 0, "", "delete the queue when its last consumer unsubscribes"});
    options.custom(
        {"durability", 0, kDurabilityValue,
         "sync confirms after fsync; an interval from 1ms to 60s confirms after the write and "
         "syncs periodically; a plain number means milliseconds (default: the cluster setting)"},
        [this](std::string_view value) {
          Result<client::Value> parsed = parse_durability(value);
          if (parsed) settings_.arguments["x-durability"] = std::move(*parsed);
          return parsed.status();
        });
    options.custom(
        {"argument", 'a', "NAME=VALUE",
         "a queue argument (repeatable); VALUE is an integer, true, false or a string; double "
         "quotes force a string"},
        [this](std::string_view value) { return add_assignment(settings_.arguments, value); });
    options.repeatable("argument");
    options.flag(settings_.update,
                 {"update", 0, "", "replace the updatable arguments of an existing queue"});
    declare_json(options);
  }

  int run_with(Console& console, client::Connection& connection) override {
    settings_.durable = !transient_;
    std::map<std::string, std::string> removed;
    if (settings_.update) removed = stored_arguments(connection);
    const auto queue = connection.admin().declare_queue(name_, settings_);
    if (!queue) return report(console, fmt::format("declare queue '{}'", name_), queue.error());
    if (!queue->updated) removed.clear();
    if (!removed.empty()) {
      for (const auto& [name, value] : stored_arguments(connection)) removed.erase(name);
    }
    if (json_) {
      JsonWriter json;
      json.begin_object().field("name", queue->name).field("created", queue->created);
      json.field("updated", queue->updated).key("removed_arguments").begin_array();
      for (const auto& [name, value] : removed) json.value(name);
      json.end_array();
      json.field("messages_ready", queue->ready).field("consumers", queue->consumers);
      json.field("shard", queue->shard).field("node", queue->node).end_object();
      console.write(json.take() + "\n");
    } else {
      console.write(fmt::format("queue {}{}, shard {} on node {}, {} ready\n",
                                printable(queue->name),
                                queue->created   ? " created"
                                : queue->updated ? " changed"
                                                 : " already exists",
                                queue->shard, printable(queue->node), grouped(queue->ready)));
      for (const auto& [name, value] : removed)
        console.write(printable(fmt::format("removed {}={}", name, value)) + "\n");
    }
    return kExitOk;
  }

 private:
  /// Returns the queue's arguments as JSON values, or none if it does not exist.
  std::map<std::string, std::string> stored_arguments(client::Connection& connection) const {
    std::map<std::string, std::string> arguments;
    if (const auto queue = describe_queue(connection, name_)) {
      for (const auto& [name, value] : queue->arguments()) arguments[name] = json_of(value);
    }
    return arguments;
  }

  std::string name_;
  client::QueueOptions settings_;
  bool transient_ = false;
};

class QueueList final : public ListCommand {
 public:
  QueueList()
      : ListCommand({{"QUEUE"},
                     {"READY", Table::Align::kRight},
                     {"UNACKED", Table::Align::kRight},
                     {"DELAYED", Table::Align::kRight},
                     {"LEAVING", Table::Align::kRight},
                     {"CONSUMERS", Table::Align::kRight},
                     {"BYTES", Table::Align::kRight},
                     {"DISK", Table::Align::kRight},
                     {"SHARD", Table::Align::kRight},
                     {"NODE"},
                     {"KIND"},
                     {"POLICIES"}}) {}

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(prefix_,
                       {"PREFIX", "list only queues whose names start with PREFIX", false});
    options.flag(names_,
                 {"names", 0, "", "print only names, one per line, without querying the nodes"});
    declare_listing(options);
  }

  int collect(Console& console, client::Connection& connection) override {
    v1::Request request;
    request.mutable_list_queues()->set_names_only(names_);
    std::size_t count = 0;
    for (bool more = true; more;) {
      const auto reply = call(connection.admin(), request);
      if (!reply) return report(console, "list the queues", reply.error());
      const v1::ListQueuesOk& page = reply->list_queues_ok();
      more = page.more() && !page.queues().empty();
      if (more) request.mutable_list_queues()->set_after(page.queues().rbegin()->name());
      for (const v1::QueueDescription& queue : page.queues()) {
        if (queue.name().starts_with(prefix_)) add(console, queue);
      }
      count += static_cast<std::size_t>(page.queues_size());
      if (!names_) console.progress(counted(count, "queue"));
      if (console.stop_requested()) return kExitInterrupted;
    }
    console.end_progress();
    return kExitOk;
  }

 private:
  void add(Console& console, const v1::QueueDescription& queue) {
    const auto count = [&](std::uint64_t number) {
      return queue.available() ? grouped(number) : std::string("?");
    };
    if (json_) {
      objects_.push_back(names_ ? json_quoted(queue.name()) : queue_json(queue));
    } else if (names_) {
      console.write(name_line(queue.name()) + "\n");
    } else {
      add_row({queue.name(), count(queue.ready()), count(queue.unacked()), count(queue.delayed()),
               count(queue.dead_lettering()), count(queue.consumers()),
               queue.available() ? human_bytes(queue.bytes()) : "?",
               queue.available() ? human_bytes(bytes_on_disk(queue)) : "?",
               std::to_string(queue.shard()), queue.node(), kind_of(queue), policies_of(queue)});
    }
  }

  std::string prefix_;
};

class QueueShow final : public SessionCommand {
 protected:
  void declare_options(OptionTable& options) override {
    options.positional(name_, {"NAME", "the queue's name", true, OptionTable::Names::kQueues});
    declare_json(options);
  }

  int run_with(Console& console, client::Connection& connection) override {
    const auto found = describe_queue(connection, name_, /*diagnose=*/true);
    if (!found) return report(console, fmt::format("show queue '{}'", name_), found.error());
    const v1::QueueDescription& queue = *found;
    if (json_) {
      JsonWriter json = extend_object(queue_json(queue));
      write_diagnosis(json.key("diagnosis").begin_object(), queue);
      console.write(json.end_object().end_object().take() + "\n");
      return kExitOk;
    }
    Table table({{"queue"}, {printable(queue.name())}});
    table.add({"kind", kind_of(queue)});
    table.add({"arguments", queue.arguments().empty() ? "none" : json_of(queue.arguments())});
    if (queue.available()) {
      table.add(
          {"effective", queue.effective().empty() ? "no arguments" : effective_settings(queue)});
    }
    table.add({"id", std::to_string(queue.id())});
    table.add({"shard", fmt::format("{} on node {}", queue.shard(), queue.node())});
    if (queue.available()) {
      table.add({"ready", grouped(queue.ready())});
      if (const v1::StreamDescription& stream = queue.stream(); queue.has_stream()) {
        table.add({"offsets",
                   fmt::format("oldest {}, next {}", stream.first_offset(), stream.next_offset())});
        table.add({"slowest consumer", counted(stream.max_lag(), "message") + " behind"});
        for (const auto& [name, offset] :
             std::map<std::string, std::uint64_t>(stream.readers().begin(), stream.readers().end()))
          table.add({"reader " + printable(name), fmt::format("at offset {}", offset)});
      }
      table.add({"unacked", grouped(queue.unacked())});
      table.add({"delayed", grouped(queue.delayed())});
      table.add({"dead-lettering", grouped(queue.dead_lettering())});
      table.add({"consumers", grouped(queue.consumers())});
      table.add({"bodies", human_bytes(queue.bytes())});
      table.add({"disk", human_bytes(bytes_on_disk(queue))});
      table.add({"memory", human_bytes(queue.memory_bytes())});
      table.add({"enqueued", grouped(queue.enqueued_total())});
      table.add({"delivered", grouped(queue.delivered_total())});
      table.add({"settled", grouped(queue.settled_total())});
      table.add({"dropped", discards_of(queue, &v1::DiscardCount::dropped)});
      table.add({"dead-lettered", discards_of(queue, &v1::DiscardCount::dead_lettered)});
      table.add({"in the dedupe window", grouped(queue.dedupe_entries())});
      table.add({"assigned groups", grouped(queue.groups())});
      if (queue.strict_order()) table.add({"order", "strict"});
    } else {
      table.add({"counts", queue.partitions().empty()
                               ? fmt::format("unknown: node {} does not answer", queue.node())
                               : "unknown: a node does not answer"});
    }
    for (const v1::PartitionDescription& described : queue.partitions()) {
      const v1::Partition& partition = described.partition();
      const std::string counts = fmt::format("{} ready, {} unacked", grouped(described.ready()),
                                             grouped(described.unacked()));
      table.add(
          {fmt::format("partition {}/{}", partition.index(), partition.count()),
           fmt::format("{}, shard {} on node {}, {}", state_name(partition), partition.shard(),
                       described.node(), described.available() ? counts : "no answer")});
    }
    add_diagnosis(table, queue);
    console.write(table.text());
    return kExitOk;
  }

 private:
  std::string name_;
};

class QueueDelete final : public SessionCommand {
 protected:
  void declare_options(OptionTable& options) override {
    options.positional(names_, {"NAME", "the queue names", true, OptionTable::Names::kQueues});
    options.flag(settings_.if_unused, {"if-unused", 0, "", "fail if the queue has consumers"});
    options.flag(settings_.if_empty, {"if-empty", 0, "", "fail if messages are waiting"});
  }

  int run_with(Console& console, client::Connection& connection) override {
    int code = kExitOk;
    for (const std::string& name : names_) {
      const auto present = describe_queue(connection, name);
      if (!present && present.error().code == client::ErrorCode::kNotFound) {
        console.write(fmt::format("queue {} does not exist\n", printable(name)));
        found_nothing_ = true;
        continue;
      }
      const auto messages = connection.admin().delete_queue(name, settings_);
      if (!messages) {
        code = report(console, fmt::format("delete queue '{}'", name), messages.error());
        continue;
      }
      const std::optional<std::uint64_t> count = *messages;
      console.write(fmt::format(
          "queue {} deleted with {}\n", printable(name),
          count ? counted(*count, "message") : "an unknown number of messages: its node is down"));
    }
    return code;
  }

 private:
  std::vector<std::string> names_;
  client::Admin::DeleteQueueOptions settings_;
};

template <bool kPauses>
class QueuePause final : public SessionCommand {
 protected:
  void declare_options(OptionTable& options) override {
    options.positional(name_, {"NAME", "the queue's name", true, OptionTable::Names::kQueues});
  }

  int run_with(Console& console, client::Connection& connection) override {
    const std::string action = fmt::format("{} queue '{}'", kPauses ? "pause" : "resume", name_);
    const client::Status changed = connection.admin().pause_queue(name_, kPauses);
    if (!changed) return report(console, action, changed.error());
    const auto queue = describe_queue(connection, name_);
    if (!kPauses && queue && queue->paused()) {
      return fail(console,
                  fmt::format("cannot {}: a policy pauses it; remove the key 'paused' from the "
                              "policy that `segue queue show` names",
                              action),
                  kExitRefused);
    }
    console.write(fmt::format("queue {} {}\n", printable(name_), kPauses ? "paused" : "resumed"));
    return kExitOk;
  }

 private:
  std::string name_;
};

}  // namespace

std::vector<CommandEntry> queue_commands() {
  return {
      {"queue declare", "create a queue", kDeclareHelp, make_command<QueueDeclare>},
      {"queue list", "list the queues with their counts",
       "LEAVING counts dead letters still being forwarded to their exchange. Counts are shown "
       "as ? if the queue's node is down.\n\n"
       "--names escapes unprintable bytes as \\xNN and a backslash as \\\\. Decode a name with "
       "`printf %b`.\n\n"
       "Examples:\n"
       "  segue queue list --all-vhosts\n"
       "  segue queue list bench- --names\n"
       "  segue queue list --json | jq 'map(.messages_ready) | add'\n",
       make_command<QueueList>},
      {"queue show", "show a queue's settings and counters, and why it is growing",
       "Example:\n  segue queue show orders --json\n", make_command<QueueShow>},
      {"queue pause", "stop a queue's deliveries",
       "Publishing continues, consumers stay subscribed, and messages still expire. The pause "
       "survives restarts.\n\n"
       "Example:\n  segue queue pause orders\n",
       make_command<QueuePause<true>>},
      {"queue resume", "restart a paused queue's deliveries",
       "Example:\n  segue queue resume orders\n", make_command<QueuePause<false>>},
      {"queue delete", "delete queues and their messages",
       "Deleting an unknown queue succeeds and prints a notice.\n\n"
       "Examples:\n"
       "  segue queue delete orders\n"
       "  segue queue delete old-1 old-2 --if-empty\n",
       make_command<QueueDelete>},
      purge_command(),
  };
}

}  // namespace segue::cli
