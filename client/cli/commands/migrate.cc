#include <fmt/format.h>

#include <algorithm>
#include <map>

#include "client/cli/admin/definitions_import.h"
#include "client/cli/commands/commands.h"
#include "client/cli/connection/session.h"
#include "client/cli/shovel/rabbitmq_cluster.h"
#include "client/cli/shovel/shovel_group.h"
#include "client/cli/terminal/exit_codes.h"
#include "client/cli/terminal/table_output.h"
#include "client/operator_calls.h"
#include "common/definitions/import_notes.h"

namespace segue::cli {

namespace {

constexpr const char* kMigrateConnectionName = "segue migrate";
// The queues of a virtual host share this many unacknowledged messages, within the limits below.
constexpr std::size_t kWindowPerVhost = 20'000;
constexpr std::size_t kMinQueueWindow = 100;
constexpr std::size_t kMaxQueueWindow = 1000;
constexpr int kSecondsPerFollowPoll = 5;

/// Returns the AMQP listener of the router that sent `cluster`, without a login. Prefers TLS.
Result<BrokerUrl> router_amqp_url(const v1::ClusterStatusOk& cluster, const std::string& endpoint) {
  const auto router = std::ranges::find_if(cluster.routers(), &v1::RouterDescription::self);
  for (const char* protocol : {"amqp/ssl", "amqp"}) {
    if (router == cluster.routers().end()) break;
    const auto listener = std::ranges::find(router->listeners(), protocol, &v1::Listener::protocol);
    if (listener == router->listeners().end()) continue;
    // Use the host by which this command reached the router, which a certificate may name.
    const std::string host =
        endpoint.starts_with("tcp://") ? endpoint.substr(6, endpoint.rfind(':') - 6) : "localhost";
    return BrokerUrl::parse(
        fmt::format("{}://{}:{}", protocol == std::string_view("amqp") ? "amqp" : "amqps", host,
                    listener->port()),
        BrokerUrl::Protocol::kAmqp, "SEGUE_TO_PASSWORD");
  }
  return usage_error(
      "the router has no AMQP listener; set routers[].amqp_listen, or specify one with --to");
}

class Migrate final : public SessionCommand {
 public:
  Status check(const OptionTable& options) override {
    if (!options.given("from"))
      return usage_error("specify RabbitMQ's management API with --from URL");
    const auto parse = [](const char* option, const std::string& text, BrokerUrl::Protocol protocol,
                          const char* variable, std::optional<BrokerUrl>& url) {
      const Result<BrokerUrl> parsed = BrokerUrl::parse(text, protocol, variable);
      if (parsed) url = *parsed;
      return parsed ? Status()
                    : usage_error(fmt::format("--{}: {}", option, parsed.status().message()));
    };
    using enum BrokerUrl::Protocol;
    SEGUE_RETURN_IF_ERROR(parse("from", from_, kHttp, "SEGUE_FROM_PASSWORD", api_));
    if (options.given("from-amqp"))
      SEGUE_RETURN_IF_ERROR(parse("from-amqp", from_amqp_, kAmqp, "SEGUE_FROM_PASSWORD", source_));
    return options.given("to") ? parse("to", to_, kAmqp, "SEGUE_TO_PASSWORD", destination_)
                               : Status();
  }

 protected:
  void declare_options(OptionTable& options) override {
    options.text(from_, {"from", 0, "URL",
                         "RabbitMQ's management API, as http[s]://USER:PASSWORD@HOST:15672"});
    options.flag(check_, {"check", 0, "", "only list what would behave differently in Segue"});
    options.flag(follow_, {"follow", 'f', "",
                           "keep moving new messages until interrupted, and list the clients that "
                           "are still on RabbitMQ"});
    options.exclusive("check", "follow");
    options.flag(update_,
                 {"update", 0, "",
                  "update objects that already exist with other settings, including passwords"});
    options.text(from_amqp_, {"from-amqp", 0, "URL",
                              "RabbitMQ's AMQP URL (default: the listener that its API reports)"});
    options.text(to_, {"to", 0, "URL", "Segue's AMQP URL (default: the listener of the router)"});
  }

  int run_with(Console& console, client::Connection& connection) override {
    const RabbitMqCluster rabbitmq(*api_);
    VhostSessions sessions(console, session_options_, connection, stalls_);
    const auto cluster = cluster_status(connection.admin());
    if (!cluster) return report(console, "read the cluster's status", cluster.error());
    auto document = rabbitmq.definitions(sessions.home());
    if (!document) return failed(console, document.status());
    const auto clients = rabbitmq.clients(kMigrateConnectionName);
    if (!clients) return failed(console, clients.status());
    int exit_code = kExitOk;
    if (!check_ && !find_listeners(console, rabbitmq, *cluster, exit_code)) return exit_code;

    add_behavior_notes(*document, *cluster, sessions.home());
    for (DefinitionNote& note : client_notes(*clients, document->definitions))
      document->notes.push_back(std::move(note));
    print_notes(console, document->notes);
    is_complete_ = std::ranges::none_of(document->notes, &DefinitionNote::left_out);
    if (!import(console, sessions, document->definitions, exit_code)) return exit_code;
    if (check_) return is_complete_ ? kExitOk : kExitRefused;

    ShovelGroup group(console);
    start_shovels(group, document->definitions);
    int seconds = 0;
    const auto follow = [&] {
      if (seconds++ % kSecondsPerFollowPoll != 0) return;
      list_clients(console, rabbitmq);
      add_new_queues(console, rabbitmq, sessions, group);
    };
    group.wait(follow_ ? std::function<void()>(follow) : nullptr);
    exit_code = group.print_results();
    if (console.stop_requested() && !follow_) return kExitInterrupted;
    return exit_code == kExitOk && !is_complete_ ? kExitRefused : exit_code;
  }

 private:
  static int failed(Console& console, const Status& error) {
    return fail(console, error.message(),
                error.code() == Code::kIoError ? kExitUnavailable : kExitRefused);
  }

  /// Sets `source_` and `destination_`. On failure, prints the error and sets `exit_code`.
  bool find_listeners(Console& console, const RabbitMqCluster& rabbitmq,
                      const v1::ClusterStatusOk& cluster, int& exit_code) {
    client::ConnectionOptions own;
    if (!session_options_.address(console, own, exit_code)) return false;
    const Result<BrokerUrl> source = source_ ? *source_ : rabbitmq.amqp_url();
    Result<BrokerUrl> destination =
        destination_ ? *destination_ : router_amqp_url(cluster, own.routers.front());
    if (destination && !destination_) {
      // A cluster without users is about to get RabbitMQ's, including the one who exports them.
      destination->user = own.user.empty() ? api_->user : own.user;
      destination->password = own.user.empty() ? api_->password : own.password;
    }
    Status status = source ? destination.status() : source.status();
    if (status && source->authority() == destination->authority())
      status = usage_error("--from names this cluster; specify RabbitMQ");
    if (!status) {
      exit_code = failed(console, status);
      return false;
    }
    source_ = *source;
    destination_ = *destination;
    return true;
  }

  /// Creates the missing objects, or with --check predicts that. Returns false after a fatal error.
  bool import(Console& console, VhostSessions& sessions, const Definitions& wanted,
              int& exit_code) {
    const auto current = current_definitions(console, sessions, wanted, exit_code);
    if (!current) return false;
    const auto print_refusal = [&](const std::string& object, const std::string& why) {
      console.write(fmt::format("refused   {}: {}\n", object, printable(why)));
    };
    const ImportOutcome outcome =
        import_definitions(console, sessions, wanted, *current, {update_, check_, print_refusal});
    is_complete_ &= outcome.refusals.empty();
    console.write(fmt::format(
        "definitions: {} {}, {} equal, {} refused{}\n", grouped(outcome.created + outcome.changed),
        check_ ? "to create" : "created", grouped(outcome.equal), grouped(outcome.refusals.size()),
        check_ ? "; nothing was changed" : ""));
    console.flush();
    if (!check_ && current->users.empty() && !wanted.users.empty() && outcome.not_done == 0) {
      console.note(
          "segue: the cluster now has RabbitMQ's users; set SEGUE_USER and SEGUE_PASSWORD for "
          "further commands");
    }
    exit_code =
        outcome.failure
            ? report(console, "import the definitions", *outcome.failure)
            : outcome.exit_code.value_or(console.stop_requested() ? kExitInterrupted : kExitOk);
    return exit_code == kExitOk;
  }

  /// Starts to move the queues that have no shovel yet.
  void start_shovels(ShovelGroup& group, const Definitions& definitions) {
    std::map<std::string, std::vector<ShovelRoute>> routes;  // by virtual host
    for (const auto& [key, queue] : definitions.queues) {
      if (!known_queues_.insert(key).second) continue;
      routes[key.first].push_back(
          {key.second, {"", key.second, /*keeps_route=*/true}, /*pulls=*/queue.auto_delete()});
    }
    for (const auto& [vhost, queues] : routes) {
      const std::size_t window =
          std::clamp(kWindowPerVhost / queues.size(), kMinQueueWindow, kMaxQueueWindow);
      Shovel::Options options{*source_,
                              *destination_,
                              kMigrateConnectionName,
                              queues,
                              static_cast<std::uint16_t>(window),
                              /*once=*/!follow_};
      options.source.path = options.destination.path = vhost;
      group.start(std::move(options));
    }
  }

  /// Prints RabbitMQ's clients if they have changed. The shovels report an unreachable RabbitMQ.
  void list_clients(Console& console, const RabbitMqCluster& rabbitmq) {
    const auto clients = rabbitmq.clients(kMigrateConnectionName);
    if (!clients || std::exchange(listed_clients_, *clients) == *clients) return;
    console.note(
        clients->empty()
            ? "segue: no client is connected to RabbitMQ; press Ctrl-C when none will return"
            : "segue: still on RabbitMQ:");
    for (const RabbitMqCluster::Client& client : *clients) console.note("  " + client.label);
  }

  /// Imports and moves the queues that applications have declared on RabbitMQ in the meantime.
  void add_new_queues(Console& console, const RabbitMqCluster& rabbitmq, VhostSessions& sessions,
                      ShovelGroup& group) {
    const auto queues = rabbitmq.queues();
    if (!queues || std::ranges::includes(known_queues_, *queues)) return;
    auto document = rabbitmq.definitions(sessions.home());
    if (!document) return;
    // Import no other objects again, because an operator may have deleted them from Segue since.
    Definitions added{.queues = std::move(document->definitions.queues),
                      .bindings = std::move(document->definitions.bindings)};
    std::erase_if(added.queues,
                  [&](const auto& queue) { return known_queues_.contains(queue.first); });
    std::erase_if(added.bindings, [&](const auto& binding) {
      return !added.queues.contains({binding.vhost(), binding.queue()});
    });
    int exit_code = kExitOk;
    if (!added.queues.empty() && !import(console, sessions, added, exit_code)) return;
    start_shovels(group, added);
    known_queues_.insert(queues->begin(), queues->end());  // including those that are left out
  }

  std::string from_;
  std::string from_amqp_;
  std::string to_;
  bool check_ = false;
  bool follow_ = false;
  bool update_ = false;
  std::optional<BrokerUrl> api_;
  std::optional<BrokerUrl> source_;
  std::optional<BrokerUrl> destination_;
  bool is_complete_ = true;  // no object or client is left out or refused
  std::set<Definitions::Key> known_queues_;
  std::optional<std::set<RabbitMqCluster::Client>> listed_clients_;
};

}  // namespace

CommandEntry migrate_command() {
  return {
      "migrate", "import the definitions and messages of a running RabbitMQ",
      "Imports all virtual hosts, users and other definitions, and then moves each queue's "
      "messages "
      "into the queue of the same name. They keep their order, exchange, routing key and "
      "properties. A message is removed from RabbitMQ only after Segue has confirmed it. Run the "
      "command again to continue after an interruption.\n\n"
      "Both users must be administrators, and RabbitMQ's user needs read permission in every "
      "virtual host. A URL without a password takes it from SEGUE_FROM_PASSWORD or "
      "SEGUE_TO_PASSWORD. Exits with 1 if an object, a client or a message is left out.\n\n"
      "Examples:\n"
      "  segue migrate --from http://admin@rabbit:15672 --check\n"
      "  segue migrate --from http://admin@rabbit:15672 --follow\n",
      make_command<Migrate>};
}

}  // namespace segue::cli
