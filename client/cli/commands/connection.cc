// `segue connection list`, `segue connection close` and `segue consumer list`.
#include <fmt/core.h>

#include <algorithm>
#include <limits>
#include <string>
#include <vector>

#include "client/cli/commands/commands.h"
#include "client/cli/connection/every_router_command.h"
#include "client/cli/terminal/exit_codes.h"
#include "client/cli/terminal/outcome.h"
#include "client/cli/terminal/table_output.h"
#include "client/operator_calls.h"
#include "common/base/clock.h"
#include "common/base/utf8.h"
#include "common/text/json_output.h"

namespace segue::cli {

namespace {

std::string connection_id(const std::string& router, const v1::SessionDescription& session) {
  return fmt::format("{}/{}", router, session.id());
}

std::string or_dash(const std::string& text) {
  return text.empty() ? "-" : text;
}

void write_client(JsonWriter& json, const std::string& router,
                  const v1::SessionDescription& session) {
  json.field("router", router).field("client_name", session.client_name());
  json.field("user", session.user()).field("vhost", session.vhost());
  json.field("address", session.address());
}

class ConnectionList final : public EveryRouterCommand {
 protected:
  void declare_options(OptionTable& options) override {
    declare_json(options, "print a JSON array");
  }

  int run_with(Console& console, std::vector<Router>& routers, int exit_code) override {
    array_.begin_array();
    for (Router& router : routers) {
      const auto add = [&](const v1::SessionDescription& session) {
        if (session.id() == router.own_session) return Status();
        json_ ? add_object(router.id, session) : add_row(router.id, session);
        return Status();
      };
      const client::Status listed =
          run_listing(router.connection.admin(),
                      [&](RequestSender& sender) { return each_session(sender, {}, add); });
      if (!listed)
        exit_code = report(console, "list the connections of " + router.id, listed.error());
    }
    console.write(json_ ? array_.end_array().take() + "\n" : table_.text());
    note_other_routers(console, routers);
    return exit_code;
  }

 private:
  void add_row(const std::string& router, const v1::SessionDescription& session) {
    const std::int64_t age = SystemClock().wall_ms() - session.opened_ms();
    table_.add({connection_id(router, session), or_dash(session.user()), session.vhost(),
                session.address(), human_duration(std::max<std::int64_t>(0, age)),
                grouped(session.consumers()), grouped(session.published()),
                grouped(session.delivered()), grouped(session.unconfirmed()),
                or_dash(session.client_name())});
  }
  void add_object(const std::string& router, const v1::SessionDescription& session) {
    array_.begin_object().field("id", connection_id(router, session));
    write_client(array_, router, session);
    array_.field("protocol", session.protocol());
    array_.field("opened_ms", session.opened_ms());
    array_.field("consumers", session.consumers()).field("published", session.published());
    array_.field("delivered", session.delivered()).field("unconfirmed", session.unconfirmed());
    array_.end_object();
  }

  static constexpr auto kRight = Table::Align::kRight;
  JsonWriter array_;
  Table table_{{{"ID"},
                {"USER"},
                {"VHOST"},
                {"ADDRESS"},
                {"AGE"},
                {"CONSUMERS", kRight},
                {"PUBLISHED", kRight},
                {"DELIVERED", kRight},
                {"UNCONFIRMED", kRight},
                {"CLIENT"}}};
};

class ConnectionClose final : public EveryRouterCommand {
 public:
  Status check(const OptionTable& /*options*/) override {
    const std::size_t slash = id_.rfind('/');
    const auto session =
        parse_number(id_.substr(slash + 1), 1, std::numeric_limits<std::uint64_t>::max());
    if (slash == 0 || !session) {
      return usage_error(fmt::format("{} is not an id from `segue connection list`, such as r1/17",
                                     in_quotes(id_)));
    }
    if (slash != std::string::npos) router_ = id_.substr(0, slash);
    session_ = *session;
    return {};
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.positional(
        id_, {"ID", "the connection's id, such as r1/17; without r1/, the first router is used"});
    options.text(reason_, {"reason", 0, "TEXT", "an explanation for the client, up to 200 bytes"});
    declare_json(options, "print the outcome as JSON");
  }

  int run_with(Console& console, std::vector<Router>& routers, int connect_code) override {
    const auto router =
        router_.empty() ? routers.begin() : std::ranges::find(routers, router_, &Router::id);
    if (router == routers.end()) {
      console.note(fmt::format("segue: cannot close connection {}: not connected to router {}",
                               printable(id_), printable(router_)));
      note_other_routers(console, routers);
      return connect_code == kExitOk ? kExitRefused : connect_code;
    }
    v1::Request request;
    request.mutable_close_session()->set_session(session_);
    request.mutable_close_session()->set_reason(reason_);
    const client::Result<v1::Reply> closed =
        session_ == router->own_session
            ? client::Error{client::ErrorCode::kNotFound, {}, "it does not exist"}
            : call(router->connection.admin(), request);
    if (!closed) return report(console, "close connection " + id_, closed.error());
    print_outcome(console, json_, "connection", id_, "closed");
    return kExitOk;
  }

 private:
  std::string id_;
  std::string router_;
  std::uint64_t session_ = 0;
  std::string reason_;
};

class ConsumerList final : public EveryRouterCommand {
 protected:
  void declare_options(OptionTable& options) override {
    options.positional(queue_, {"QUEUE", "list only the consumers of this queue", false,
                                OptionTable::Names::kQueues});
    declare_json(options, "print a JSON array");
  }

  int run_with(Console& console, std::vector<Router>& routers, int exit_code) override {
    array_.begin_array();
    for (Router& router : routers) {
      const auto add = [&](const v1::ConsumerDescription& consumer) {
        json_ ? add_object(router.id, consumer) : add_row(router.id, consumer);
        return Status();
      };
      const client::Status listed =
          run_listing(router.connection.admin(),
                      [&](RequestSender& sender) { return each_consumer(sender, queue_, add); });
      if (!listed)
        exit_code = report(console, "list the consumers of " + router.id, listed.error());
    }
    console.write(json_ ? array_.end_array().take() + "\n" : table_.text());
    note_other_routers(console, routers);
    return exit_code;
  }

 private:
  void add_row(const std::string& router, const v1::ConsumerDescription& consumer) {
    std::string state = consumer.active() ? "active" : "inactive";
    if (consumer.exclusive()) state += ", exclusive";
    if (consumer.no_ack()) state += ", no-ack";
    table_.add({consumer.queue(), consumer.session().vhost(),
                connection_id(router, consumer.session()), std::move(state),
                consumer.prefetch_count() == 0 ? "-" : grouped(consumer.prefetch_count()),
                grouped(consumer.unacked()), grouped(consumer.delivered()),
                or_dash(consumer.session().client_name())});
  }
  void add_object(const std::string& router, const v1::ConsumerDescription& consumer) {
    array_.begin_object().field("queue", consumer.queue());
    array_.field("connection", connection_id(router, consumer.session()));
    write_client(array_, router, consumer.session());
    array_.field("active", consumer.active()).field("exclusive", consumer.exclusive());
    array_.field("no_ack", consumer.no_ack()).field("priority", consumer.priority());
    array_.field("prefetch_count", consumer.prefetch_count()).field("unacked", consumer.unacked());
    array_.field("delivered", consumer.delivered()).end_object();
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
    "Each router knows only its own connections, so this command asks every router in --router, "
    "SEGUE_ROUTER or the configuration file. It names the cluster's other routers on standard "
    "error. Administrators see all connections, and other users see their own.\n\n";

}  // namespace

std::vector<CommandEntry> connection_commands() {
  return {
      {"connection list", "list client connections",
       std::string(kAboutConnections) +
           "Examples:\n"
           "  segue connection list\n"
           "  segue connection list --router broker1:5680,broker2:5680 --json\n",
       make_command<ConnectionList>},
      {"connection close", "close a client connection",
       "Requeues the connection's unacknowledged messages and deletes its exclusive queues. "
       "Most clients reconnect immediately; to keep one out, change its password or revoke its "
       "permissions. The connection's router must be one of the configured routers.\n\n"
       "Example:\n"
       "  segue connection close r1/17 --reason 'stuck consumer'\n",
       make_command<ConnectionClose>},
      {"consumer list", "list consumers",
       std::string("Lists the consumers in all virtual hosts, or those of one queue.\n\n") +
           kAboutConnections +
           "Examples:\n"
           "  segue consumer list\n"
           "  segue consumer list orders --json\n",
       make_command<ConsumerList>},
  };
}

}  // namespace segue::cli
