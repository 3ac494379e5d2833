// The commands about clients: connections, consumers and publishers.
#include <fmt/format.h>

#include <algorithm>
#include <limits>
#include <string>
#include <vector>

#include "cli/commands/commands.h"
#include "cli/connection/clients_command.h"
#include "cli/terminal/exit_codes.h"
#include "cli/terminal/outcome.h"
#include "cli/terminal/table_output.h"
#include "client/operator_calls.h"
#include "common/base/clock.h"
#include "common/base/utf8.h"
#include "common/json/objects/monitoring_json.h"
#include "common/json/objects/object_json.h"
#include "common/monitoring/blocked_connections.h"
#include "common/monitoring/cluster_health.h"
#include "common/proto_helpers/throttle.h"

namespace segue::cli {

namespace {

std::string connection_id(const v1::SessionDescription& session) {
  return short_connection_id(session.router(), session.id());
}

std::string or_dash(const std::string& text) {
  return text.empty() ? "-" : text;
}

/// Returns the number in a connection's id, which may start with its router.
Result<std::uint64_t> number_of(const std::string& id) {
  const std::size_t slash = id.rfind('/');
  auto session = parse_number(id.substr(slash + 1), 1, std::numeric_limits<std::uint64_t>::max());
  if (slash != 0 && session) return session;
  return usage_error(
      fmt::format("{} is not an id from `segue connection list`, such as r1/17", in_quotes(id)));
}

/// Returns text such as "running" or "blocked (disk_alarm on n1)".
std::string state_text(const v1::SessionDescription& session) {
  const v1::Throttle& throttle = session.throttle();
  std::string text = connection_state(throttle);
  if (throttle.reason() != v1::THROTTLE_NONE) text += " (" + throttle_summary(throttle) + ")";
  return session.client_has_left() ? text + ", client has left" : text;
}

/// Returns the consumer's queue, followed by its STOMP destination if it has one.
std::string consumer_source(const v1::ConsumerDescription& consumer) {
  if (consumer.destination().empty()) return consumer.queue();
  return fmt::format("{} ({})", consumer.queue(), consumer.destination());
}

std::string consumer_state(const v1::ConsumerDescription& consumer) {
  std::string state = consumer.held_ms() >= kStalledConsumerMs
                          ? "stalled for " + human_duration(consumer.held_ms())
                      : consumer.active() ? "active"
                                          : "inactive";
  if (consumer.exclusive()) state += ", exclusive";
  if (consumer.no_ack()) state += ", no-ack";
  return state;
}

Status list_publishers(RequestSender& sender, const v1::ListPublishers& wanted,
                       v1::ListPublishersOk& list) {
  v1::Request request;
  *request.mutable_list_publishers() = wanted;
  SEGUE_ASSIGN_OR_RETURN(reply, sender.request(request));
  list = reply.list_publishers_ok();
  return {};
}

/// Base class of the commands that name connections by their ids.
class ConnectionCommand : public ClientsCommand {
 protected:
  /// Sets `session` to the session id of the connection `id`, or reports why it cannot.
  int resolve(Console& console, client::Connection& connection, const std::string& id,
              std::uint64_t& session) {
    const auto find = [&](RequestSender& sender) -> Status {
      SEGUE_ASSIGN_OR_RETURN(found, find_session(sender, id, *number_of(id)));
      session = found;
      return {};
    };
    const int code = list(
        console, connection, "find connection " + id, find, [] { return ""; },
        [&] { return session != 0; });
    return code != kExitOk || session != 0 ? code : no_connection(console, id);
  }
  static int no_connection(Console& console, const std::string& id) {
    return fail(console,
                fmt::format("there is no connection {}; it may have closed", printable(id)),
                kExitRefused);
  }
  static bool is_own(client::Connection& connection, std::uint64_t session) {
    const auto server = connection.server();
    return server && server->session_id == session;
  }
};

class ConnectionList final : public ConnectionCommand {
 protected:
  void declare_options(OptionTable& options) override {
    declare_json(options, "print a JSON array");
  }

  int run_with(Console& console, client::Connection& connection) override {
    array_.begin_array();
    const auto add = [&](const v1::SessionDescription& session) {
      if (is_own(connection, session.id())) return Status();
      if (json_) {
        array_.raw(connection_json(session));
      } else {
        add_row(session);
      }
      return Status();
    };
    return list(
        console, connection, "list the connections",
        [&](RequestSender& sender) { return each_session(sender, {}, add); },
        [&] { return json_ ? array_.end_array().take() + "\n" : table_.text(); });
  }

 private:
  void add_row(const v1::SessionDescription& session) {
    const std::int64_t age = SystemClock().wall_ms() - session.opened_ms();
    table_.add({connection_id(session), or_dash(session.user()), session.vhost(), session.address(),
                protocol_name(session), human_duration(std::max<std::int64_t>(0, age)),
                grouped(session.consumers()), grouped(session.published()),
                grouped(session.delivered()), grouped(session.unconfirmed()), state_text(session),
                or_dash(session.client_name())});
  }

  static constexpr auto kRight = Table::Align::kRight;
  JsonWriter array_;
  Table table_{{{"ID"},
                {"USER"},
                {"VHOST"},
                {"ADDRESS"},
                {"PROTOCOL"},
                {"AGE"},
                {"CONSUMERS", kRight},
                {"PUBLISHED", kRight},
                {"DELIVERED", kRight},
                {"UNCONFIRMED", kRight},
                {"STATE"},
                {"CLIENT"}}};
};

class ConnectionShow final : public ConnectionCommand {
 public:
  Status check(const OptionTable& /*options*/) override { return number_of(id_).status(); }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(id_, {"ID", "the connection's id, such as r1/17, or its session id"});
    declare_json(options);
  }

  int run_with(Console& console, client::Connection& connection) override {
    std::uint64_t id = 0;
    if (const int code = resolve(console, connection, id_, id); code != kExitOk) return code;
    const auto fetch = [&](RequestSender& sender) {
      v1::ListSessions filter;
      filter.add_ids(id);
      SEGUE_RETURN_IF_ERROR(
          each_session(sender, filter, [&](const v1::SessionDescription& session) {
            session_ = session;
            return Status();
          }));
      v1::ListConsumers own;
      own.set_session(id);
      SEGUE_RETURN_IF_ERROR(
          each_consumer(sender, own, [&](const v1::ConsumerDescription& consumer) {
            consumers_.push_back(consumer);
            return Status();
          }));
      v1::ListPublishers wanted;
      wanted.set_session(id);
      return list_publishers(sender, wanted, destinations_);
    };
    const int code = list(
        console, connection, "show connection " + id_, fetch,
        [&] { return session_.id() != id ? ""
                     : json_             ? as_json()
                                         : as_text(); },
        [&] { return session_.id() == id; });
    return code != kExitOk || session_.id() == id ? code : no_connection(console, id_);
  }

 private:
  std::string as_text() const {
    Table table({{"connection"}, {connection_id(session_)}});
    table.add({"session id", std::to_string(session_.id())});
    table.add({"client", client_text(session_)});
    table.add({"virtual host", session_.vhost()});
    table.add(
        {"protocol", protocol_name(session_) + ", " + counted(session_.channels(), "channel")});
    table.add({"opened", local_time(session_.opened_ms())});
    table.add({"state", state_text(session_)});
    table.add({"published", fmt::format("{}, {} unconfirmed", grouped(session_.published()),
                                        grouped(session_.unconfirmed()))});
    table.add({"delivered", grouped(session_.delivered())});
    for (const v1::PublisherDescription& to : destinations_.publishers()) {
      table.add({to.has_queue()
                     ? "to queue " + to.queue()
                     : "to exchange " + (to.exchange().empty() ? "(default)" : to.exchange()),
                 fmt::format("{}, {} in all", human_rate(to.published().per_second()),
                             grouped(to.published().messages()))});
    }
    for (const v1::ConsumerDescription& consumer : consumers_)
      table.add(
          {"consumes " + consumer_source(consumer),
           fmt::format("{}, {} unacked", consumer_state(consumer), grouped(consumer.unacked()))});
    return table.text();
  }
  std::string as_json() const {
    JsonWriter json = extend_object(connection_json(session_));
    json.key("destinations").raw(json_array(destinations_.publishers(), publisher_json));
    json.key("consumer_details").raw(json_array(consumers_, consumer_json));
    return json.end_object().take() + "\n";
  }

  std::string id_;
  v1::SessionDescription session_;
  std::vector<v1::ConsumerDescription> consumers_;
  v1::ListPublishersOk destinations_;
};

class ConnectionClose final : public ConnectionCommand {
 public:
  Status check(const OptionTable& options) override {
    if (id_.empty() != blocked_) return usage_error("specify either ID or --blocked");
    for (const char* const name : {"cause", "node", "dry-run"}) {
      if (!blocked_ && options.given(name))
        return usage_error(fmt::format("option --{} requires --blocked", name));
    }
    return blocked_ ? Status() : number_of(id_).status();
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(id_, {"ID", "the connection's id, such as r1/17, or its session id", false});
    options.flag(blocked_, {"blocked", 0, "", "close every connection whose publishes wait"});
    options.choice(cause_, {"cause", 0, "CAUSE", "with --blocked: only those that wait for this"},
                   BlockedConnections::causes());
    options.text(node_, {"node", 0, "ID", "with --blocked: only those that wait for this node"});
    options.flag(dry_run_, {"dry-run", 0, "", "with --blocked: print the preview, and close none"});
    options.text(reason_, {"reason", 0, "TEXT", "an explanation for the client, up to 200 bytes"});
    declare_json(options, "print the outcome as JSON");
  }

  int run_with(Console& console, client::Connection& connection) override {
    if (blocked_) return close_blocked(console, connection);
    std::uint64_t id = 0;
    if (const int code = resolve(console, connection, id_, id); code != kExitOk) return code;
    const client::Result<v1::Reply> closed =
        is_own(connection, id)
            ? client::Error{client::ErrorCode::kNotFound, {}, "it does not exist"}
            : close(connection, id);
    if (!closed) return report(console, "close connection " + id_, closed.error());
    print_outcome(console, json_, "connection", json_ ? std::to_string(id) : id_, "closed");
    return kExitOk;
  }

 private:
  client::Result<v1::Reply> close(client::Connection& connection, std::uint64_t id) const {
    v1::Request request;
    request.mutable_close_session()->set_session(id);
    request.mutable_close_session()->set_reason(reason_);
    return call(connection.admin(), request);
  }

  int close_blocked(Console& console, client::Connection& connection) {
    // SEGUE_VHOST and config.json only select where the command logs in.
    const BlockedConnections::Filter filter{
        session_options_.vhost, cause_.empty() ? std::nullopt : std::optional(cause_), node_};
    std::optional<BlockedConnections> blocked;
    const auto find = [&](RequestSender& sender) -> Status {
      SEGUE_ASSIGN_OR_RETURN(found, BlockedConnections::find(sender, filter));
      blocked = std::move(found);
      return {};
    };
    int code = list(console, connection, "list the connections", find, [] { return ""; });
    if (!blocked) return code;
    if (blocked->refused > 0) code = kExitRefused;
    if (dry_run_) {
      console.write((json_ ? blocked->json() : blocked->text()) + "\n");
      return code;
    }
    console.note(blocked->text());
    for (const v1::SessionDescription& session : blocked->closable) {
      const std::string id = json_ ? std::to_string(session.id()) : connection_id(session);
      if (const client::Result<v1::Reply> closed = close(connection, session.id())) {
        print_outcome(console, json_, "connection", id, "closed");
      } else if (closed.error().code != client::ErrorCode::kNotFound) {
        code = report(console, "close connection " + id, closed.error());
      }
    }
    return code;
  }

  std::string id_;
  std::string reason_;
  std::string cause_;
  std::optional<std::string> node_;
  bool blocked_ = false;
  bool dry_run_ = false;
};

class PublisherList final : public ClientsCommand {
 public:
  Status check(const OptionTable& /*options*/) override {
    return queue_.empty() == exchange_.has_value()
               ? Status()
               : usage_error("specify either QUEUE or --exchange");
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(queue_, {"QUEUE", "list the publishers whose messages reach this queue",
                                false, OptionTable::Names::kQueues});
    options.text(exchange_, {"exchange", 'e', "NAME", "list the publishers of this exchange"});
    options.offer("exchange", OptionTable::Names::kExchanges);
    declare_json(options, "print a JSON array");
  }

  int run_with(Console& console, client::Connection& connection) override {
    v1::ListPublishers wanted;
    if (exchange_) {
      wanted.set_exchange(*exchange_ == "amq.default" ? "" : *exchange_);
    } else {
      wanted.set_queue(queue_);
    }
    v1::ListPublishersOk found;
    return list(
        console, connection, "list the publishers",
        [&](RequestSender& sender) { return list_publishers(sender, wanted, found); },
        [&] {
          return json_ ? json_array(found.publishers(), publisher_json) + "\n" : as_text(found);
        });
  }

 private:
  static std::string as_text(const v1::ListPublishersOk& found) {
    constexpr auto kRight = Table::Align::kRight;
    Table table(
        {{"CONNECTION"}, {"RATE", kRight}, {"MESSAGES", kRight}, {"IDLE", kRight}, {"CLIENT"}});
    for (const v1::PublisherDescription& publisher : found.publishers()) {
      table.add({publisher.session().id() == 0 ? "closed" : connection_id(publisher.session()),
                 human_rate(publisher.published().per_second()),
                 grouped(publisher.published().messages()), human_duration(publisher.idle_ms()),
                 client_text(publisher.session())});
    }
    return table.text();
  }

  std::string queue_;
  std::optional<std::string> exchange_;
};

class ConsumerList final : public ClientsCommand {
 protected:
  void declare_options(OptionTable& options) override {
    options.positional(queue_, {"QUEUE", "list only the consumers of this queue", false,
                                OptionTable::Names::kQueues});
    declare_json(options, "print a JSON array");
  }

  int run_with(Console& console, client::Connection& connection) override {
    array_.begin_array();
    const auto add = [&](const v1::ConsumerDescription& consumer) {
      if (json_) {
        array_.raw(consumer_json(consumer));
      } else {
        add_row(consumer);
      }
      return Status();
    };
    v1::ListConsumers filter;
    filter.set_queue(queue_);
    return list(
        console, connection, "list the consumers",
        [&](RequestSender& sender) { return each_consumer(sender, filter, add); },
        [&] { return json_ ? array_.end_array().take() + "\n" : table_.text(); });
  }

 private:
  void add_row(const v1::ConsumerDescription& consumer) {
    table_.add({consumer_source(consumer), consumer.session().vhost(),
                connection_id(consumer.session()), consumer_state(consumer),
                consumer.prefetch_count() == 0 ? "-" : grouped(consumer.prefetch_count()),
                grouped(consumer.unacked()), grouped(consumer.delivered()),
                or_dash(consumer.session().client_name())});
  }

  static constexpr auto kRight = Table::Align::kRight;
  std::string queue_;
  JsonWriter array_;
  Table table_{{{"QUEUE"},
                {"VHOST"},
                {"CONNECTION"},
                {"STATE"},
                {"PREFETCH", kRight},
                {"UNACKED", kRight},
                {"DELIVERED", kRight},
                {"CLIENT"}}};
};

constexpr const char* kAboutConnections =
    "Covers all routers of the cluster. Administrators and monitoring users see all connections, "
    "and other users see their own.\n\n";

}  // namespace

std::vector<CommandEntry> connection_commands() {
  return {
      {"connection list", "list client connections",
       std::string(kAboutConnections) + "Examples:\n"
                                        "  segue connection list\n"
                                        "  segue connection list --json\n",
       make_command<ConnectionList>},
      {"connection show", "show where a connection publishes and what it consumes",
       "The state is `running`, or else `flow` or `blocked` with the reason why the connection's "
       "publishes are slow.\n\n"
       "Example:\n  segue connection show r1/17\n",
       make_command<ConnectionShow>},
      {"connection close", "close a client connection",
       "Requeues the connection's unacknowledged messages and deletes its exclusive queues. "
       "Most clients reconnect immediately; to keep one out, change its password or revoke its "
       "permissions.\n\n"
       "Its waiting publishes are dropped. A client that publishes again is blocked again, until "
       "you remove the cause that `segue status` names.\n\n"
       "--blocked first lists the connections and their waiting messages on standard error, and "
       "asks no question. It covers all virtual hosts, unless the option --vhost names one.\n\n"
       "Examples:\n"
       "  segue connection close r1/17 --reason 'stuck consumer'\n"
       "  segue connection close --blocked --dry-run\n"
       "  segue connection close --blocked --cause vhost_quota --vhost shop\n",
       make_command<ConnectionClose>},
      {"consumer list", "list consumers",
       std::string("Lists the consumers in all virtual hosts, or those of one queue.\n\n") +
           kAboutConnections +
           "Examples:\n"
           "  segue consumer list\n"
           "  segue consumer list orders --json\n",
       make_command<ConsumerList>},
      {"publisher list", "list the busiest publishers of a queue or an exchange",
       std::string("Lists up to 100 clients that have published in the last 10 minutes. The closed "
                   "connections of one client share a row.\n\n") +
           kAboutConnections +
           "Examples:\n"
           "  segue publisher list orders\n"
           "  segue publisher list --exchange events --json\n",
       make_command<PublisherList>},
  };
}

}  // namespace segue::cli
