// The commands about MQTT clients and retained messages.
#include <fmt/format.h>

#include <algorithm>
#include <future>
#include <string>
#include <vector>

#include "cli/commands/commands.h"
#include "cli/connection/clients_command.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/outcome.h"
#include "cli/terminal/table_output.h"
#include "client/operator_calls.h"
#include "common/crypto/base64.h"
#include "common/json/objects/mqtt_json.h"
#include "common/json/objects/object_json.h"
#include "common/names/mqtt_names.h"
#include "common/names/mqtt_topics.h"

namespace segue::cli {

namespace {

constexpr std::size_t kShownPayloadBytes = 60;

std::string expiry_text(const MqttClient& client) {
  if (client.queue && client.queue->has_expires_in_ms())
    return "in " + human_duration(client.queue->expires_in_ms());
  const std::optional<std::int64_t> seconds = client.expiry_seconds();
  if (!seconds) return "never";
  if (*seconds == 0) return "at disconnect";
  return human_duration(static_cast<std::uint64_t>(*seconds) * 1000) + " after disconnect";
}

std::string backlog_text(const MqttClient& client) {
  return client.backlog() ? grouped(*client.backlog()) : "unknown";
}

std::string start_of(std::string_view payload) {
  if (!is_utf8(payload) || payload.find('\0') != payload.npos) return "(binary)";
  if (payload.size() <= kShownPayloadBytes) return std::string(payload);
  return std::string(utf8_prefix(payload, kShownPayloadBytes)) + "...";
}

std::string will_text(const v1::MqttConnection& connection) {
  if (!connection.has_will()) return "none";
  const v1::MqttConnection::Will& will = connection.will();
  std::string text =
      fmt::format("{}, QoS {}, {}{}", will.topic(), will.qos(), human_bytes(will.payload_bytes()),
                  will.retain() ? ", retained" : "");
  if (will.delay_seconds() > 0)
    text += ", after " + human_duration(std::uint64_t{will.delay_seconds()} * 1000);
  return text;
}

std::string subscription_text(const v1::MqttSubscription& subscription) {
  return fmt::format("{}, QoS {}{}{}{}", subscription.filter(), subscription.qos(),
                     subscription.no_local() ? ", no local" : "",
                     subscription.retain_as_published() ? ", retain as published" : "",
                     subscription.suspension().empty() ? "" : ", suspended");
}

class MqttList final : public ClientsCommand {
 protected:
  void declare_options(OptionTable& options) override {
    options.positional(text_, {"TEXT", "list only the clients whose id contains this text", false});
    declare_json(options, "print a JSON array");
  }

  int run_with(Console& console, client::Connection& connection) override {
    array_.begin_array();
    const auto fetch = [&](RequestSender& sender) -> Status {
      SEGUE_ASSIGN_OR_RETURN(names, list_mqtt_clients(sender, session_options_.home()));
      std::erase_if(names, [&](const auto& name) { return name.id.find(text_) == name.id.npos; });
      return each_mqtt_client(sender, names, [&](const MqttClient& client) {
        add(client);
        return Status();
      });
    };
    return list(console, connection, "list the MQTT clients", fetch,
                [&] { return json_ ? array_.end_array().take() + "\n" : table_.text(); });
  }

 private:
  void add(const MqttClient& client) {
    if (json_) {
      array_.raw(mqtt_client_json(client, session_options_.home()));
      return;
    }
    const std::optional<v1::SessionDescription>& link = client.connection;
    table_.add({client.id, client.is_connected() ? "connected" : "offline", backlog_text(client),
                grouped(client.subscription_count()), expiry_text(client),
                link && !link->user().empty() ? link->user() : "-", link ? link->address() : "-",
                link ? short_connection_id(link->router(), link->id()) : "-"});
  }

  std::string text_;
  JsonWriter array_;
  Table table_{{{"CLIENT"},
                {"STATE"},
                {"BACKLOG", Table::Align::kRight},
                {"SUBSCRIPTIONS", Table::Align::kRight},
                {"EXPIRY"},
                {"USER"},
                {"ADDRESS"},
                {"CONNECTION"}}};
};

/// Base class of the commands about one client.
class MqttClientCommand : public ClientsCommand {
 protected:
  virtual int run_for(Console& console, client::Connection& connection,
                      const MqttClient& client) = 0;

  int report_missing(Console& console) const {
    return fail(console,
                fmt::format("virtual host {} has no connection or session of MQTT client {}; check "
                            "--vhost, and search the routers' logs for the id",
                            in_quotes(session_options_.home()), in_quotes(id_)),
                kExitRefused);
  }

  std::string id_;

 private:
  int run_with(Console& console, client::Connection& connection) final {
    std::optional<MqttClient> client;
    const auto fetch = [&](RequestSender& sender) -> Status {
      SEGUE_ASSIGN_OR_RETURN(found, find_mqtt_client(sender, id_));
      client = std::move(found);
      return {};
    };
    const int code = list(
        console, connection, "find MQTT client " + in_quotes(id_), fetch, [] { return ""; },
        [&] { return client && client->is_connected(); });
    if (client) return std::max(code, run_for(console, connection, *client));
    return code != kExitOk ? code : report_missing(console);
  }
};

class MqttShow final : public MqttClientCommand {
 protected:
  void declare_options(OptionTable& options) override {
    options.positional(id_, {"CLIENT", "the client id"});
    declare_json(options);
  }

  int run_for(Console& console, client::Connection&, const MqttClient& client) override {
    if (json_) {
      console.write(mqtt_client_details_json(client, session_options_.home()) + "\n");
      return kExitOk;
    }
    Table table({{"client"}, {printable(client.id)}});
    table.add({"state", client.is_connected() ? "connected" : "offline"});
    if (const std::optional<v1::SessionDescription>& link = client.connection) {
      table.add(
          {"connection",
           fmt::format("{}, {} from {}, since {}", short_connection_id(link->router(), link->id()),
                       protocol_name(*link), link->address(), local_time(link->opened_ms()))});
      if (!link->user().empty()) table.add({"user", link->user()});
      const std::uint32_t seconds = link->mqtt().keep_alive_seconds();
      table.add({"keep alive", seconds == 0 ? "none" : fmt::format("{} s", seconds)});
      table.add({"will", will_text(link->mqtt())});
    }
    if (client.has_session()) {
      table.add({"expiry", expiry_text(client)});
      table.add({"backlog", backlog_text(client)});
    }
    for (const v1::MqttSubscription& subscription : client.subscriptions)
      table.add({"subscription", subscription_text(subscription)});
    if (client.subscription_count() > client.subscriptions.size())
      table.add({"subscriptions", grouped(client.subscription_count()) + " in all"});
    console.write(table.text() + "\n" + printable(diagnose_mqtt_client(client).text) + "\n");
    return kExitOk;
  }
};

class MqttDelete final : public MqttClientCommand {
 protected:
  void declare_options(OptionTable& options) override {
    options.positional(id_, {"CLIENT", "the client id"});
    options.flag(yes_, {"yes", 'y', "", "do not ask for confirmation"});
    declare_json(options, "print the outcome as JSON");
  }

  int run_for(Console& console, client::Connection& connection, const MqttClient& client) override {
    if (!client.has_session()) return report_missing(console);
    if (!yes_) {
      console.note(fmt::format("segue: this deletes the session of {} with {} and {} messages",
                               in_quotes(id_), counted(client.subscription_count(), "subscription"),
                               backlog_text(client)));
      if (!console.confirm("delete it")) return kExitRefused;
    }
    const client::Result<v1::Reply> deleted = call(connection.admin(), deletion_request(client));
    if (!deleted)
      return report(console, "delete the session of " + in_quotes(id_), deleted.error());
    print_outcome(console, json_, "session", id_, "deleted");
    return kExitOk;
  }

 private:
  bool yes_ = false;
};

/// Reads the retained messages that match a filter, one page at a time.
class RetainedPages {
 public:
  RetainedPages(client::Admin& admin, std::string filter)
      : admin_(admin), filter_(std::move(filter)) {}

  bool has_more() const { return has_more_; }
  /// Returns the matching messages of the next page. They are valid until the next call.
  client::Result<std::vector<RetainedOnPage>> next() {
    const client::Result<v1::Reply> reply =
        call(admin_, browse_retained(filter_, page_.through_key()), bodies_);
    // The queue does not exist until the first message is retained.
    if (!reply && reply.error().code != client::ErrorCode::kNotFound) return reply.error();
    page_ = reply ? reply->browse_ok() : v1::BrowseOk();
    has_more_ = page_.more();
    return matching_retained(page_, bodies_, filter_);
  }
  const v1::BrowseOk& page() const { return page_; }

 private:
  client::Admin& admin_;
  const std::string filter_;
  v1::BrowseOk page_;
  std::string bodies_;
  bool has_more_ = true;
};

class MqttRetained final : public SessionCommand {
 public:
  Status check(const OptionTable& /*options*/) override {
    const Status valid = check_topic_filter(filter_);
    return valid ? valid : usage_error(valid.message());
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(filter_, {"FILTER", "a topic or a topic filter (default: #)", false});
    options.number(count_, {"count", 'n', "N", "stop after N topics; 0 lists all (default: 100)"},
                   0, UINT32_MAX);
    declare_json(options, "print a JSON array, with whole payloads");
  }

  int run_with(Console& console, client::Connection& connection) override {
    std::uint64_t shown = 0;
    if (json_) console.write("[");
    RetainedPages pages(connection.admin(), filter_);
    for (bool is_cut = false; pages.has_more() && !is_cut;) {
      const auto messages = pages.next();
      if (!messages) return report(console, "read the retained messages", messages.error());
      for (const RetainedOnPage& message : *messages) {
        if (shown == count_ && count_ != 0) {
          console.note("segue: more topics match; use a narrower filter, or --count 0");
          is_cut = true;
          break;
        }
        if (json_ && shown > 0) console.write(",");
        add(console, message.topic, message.header.properties().mqtt().qos(), message.body);
        ++shown;
      }
    }
    console.write(json_ ? "]\n" : table_.empty() ? "" : table_.text());
    if (shown > 0) return kExitOk;
    console.note("segue: nothing is retained under " + in_quotes(filter_));
    return kExitNothing;
  }

 private:
  void add(Console& console, const std::string& topic, std::uint32_t qos,
           std::string_view payload) {
    if (!json_) {
      return table_.add(
          {topic, std::to_string(qos), human_bytes(payload.size()), start_of(payload)});
    }
    const bool is_text = is_utf8(payload);
    JsonWriter json;
    json.begin_object().field("topic", topic).field("qos", qos);
    json.field("payload_bytes", std::uint64_t{payload.size()});
    json.field("payload", is_text ? std::string(payload) : base64_encode(payload));
    console.write(
        json.field("payload_encoding", is_text ? "string" : "base64").end_object().take());
  }

  std::string filter_ = "#";
  std::uint64_t count_ = 100;
  Table table_{{{"TOPIC"}, {"QOS"}, {"SIZE", Table::Align::kRight}, {"PAYLOAD"}}};
};

class MqttRemoveRetained final : public SessionCommand {
 public:
  Status check(const OptionTable& /*options*/) override {
    const Status valid = check_topic_filter(filter_);
    return valid ? valid : usage_error(valid.message());
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(filter_, {"FILTER", "a topic or a topic filter"});
    options.flag(yes_, {"yes", 'y', "", "do not ask for confirmation if FILTER has a wildcard"});
    declare_json(options, "print the outcome as JSON");
  }

  int run_with(Console& console, client::Connection& connection) override {
    const std::string action = "remove the retained messages of " + in_quotes(filter_);
    if (has_wildcard(filter_) && !yes_) {
      const client::Result<std::uint64_t> found = scan(connection.admin(), Pass::kCount);
      if (!found) return report(console, action, found.error());
      if (*found == 0) return print_count(console, 0);
      console.note(fmt::format("segue: this removes {} matching {}",
                               counted(*found, "retained message"), in_quotes(filter_)));
      if (!console.confirm("remove them")) return kExitRefused;
    }
    const client::Result<std::uint64_t> removed = scan(connection.admin(), Pass::kRemove);
    if (!removed) return report(console, action, removed.error());
    return print_count(console, *removed);
  }

 private:
  enum class Pass { kCount, kRemove };

  /// Returns the number of messages that match, or that were removed.
  client::Result<std::uint64_t> scan(client::Admin& admin, Pass pass) const {
    std::uint64_t count = 0;
    for (RetainedPages pages(admin, filter_); pages.has_more();) {
      const auto messages = pages.next();
      if (!messages) return messages.error();
      if (pass == Pass::kCount) {
        count += messages->size();
        continue;
      }
      // The removals of a page are in flight together, so that they share their syncs.
      std::vector<std::future<client::Result<v1::Reply>>> removals;
      for (const RetainedOnPage& message : *messages)
        removals.push_back(call_async(admin, remove_retained(pages.page(), message.position)));
      for (auto& removal : removals) {
        const client::Result<v1::Reply> removed = removal.get();
        if (removed) ++count;
        // Of many topics, some may get a newer message meanwhile, which stays.
        if (!removed &&
            (removed.error().code != client::ErrorCode::kNotFound || !has_wildcard(filter_)))
          return removed.error();
      }
    }
    return count;
  }

  int print_count(Console& console, std::uint64_t removed) const {
    const char* const outcome = removed == 0 ? "absent" : "deleted";
    if (json_) {
      JsonWriter json;
      json.begin_object().field("topic", filter_).field("outcome", outcome);
      console.write(json.field("removed", removed).end_object().take() + "\n");
    } else if (has_wildcard(filter_)) {
      console.write(fmt::format("removed {}\n", counted(removed, "retained message")));
    } else {
      print_outcome(console, /*json=*/false, "retained message", filter_, outcome);
    }
    return kExitOk;
  }

  std::string filter_;
  bool yes_ = false;
};

}  // namespace

std::vector<CommandEntry> mqtt_commands() {
  return {
      {"mqtt list", "list MQTT clients, connected or not",
       "Lists the clients of one virtual host that have a session or a connection, as far as you "
       "may see their queues and connections.\n\n"
       "Examples:\n"
       "  segue mqtt list\n"
       "  segue mqtt list pump- --json\n",
       make_command<MqttList>},
      {"mqtt show", "show an MQTT client's session, and why it receives nothing",
       "Shows the connection, the will, the expiry, the backlog and up to 1,000 subscriptions. It "
       "also shows why a router has last refused the client. See "
       "docs/how-to/connect-mqtt-clients.md.\n\n"
       "Example:\n  segue mqtt show pump-7\n",
       make_command<MqttShow>},
      {"mqtt delete", "delete an MQTT client's session",
       "Deletes the subscriptions and the backlog, and closes the connection. A client that "
       "reconnects starts a new session.\n\n"
       "Example:\n  segue mqtt delete pump-7 --yes\n",
       make_command<MqttDelete>},
      {"mqtt retained", "list retained messages",
       "Requires an administrator. As in a subscription, a filter that starts with a wildcard "
       "leaves out the topics that start with $. Exits with 3 if nothing matches.\n\n"
       "Examples:\n"
       "  segue mqtt retained 'plant/+/status'\n"
       "  segue mqtt retained --count 0 --json\n",
       make_command<MqttRetained>},
      {"mqtt remove-retained", "remove the retained messages of a topic or a filter",
       "Requires an administrator. For a filter with a wildcard, it first prints the number of "
       "messages and asks for confirmation. Current subscribers are not notified.\n\n"
       "Examples:\n"
       "  segue mqtt remove-retained plant/pump-7/status\n"
       "  segue mqtt remove-retained 'plant/pump-7/#'\n",
       make_command<MqttRemoveRetained>},
  };
}

}  // namespace segue::cli
