// Runs one workload against one broker, and prints the result as a line of JSON. peers.py starts
// the brokers and calls this program.
#include <charconv>
#include <cinttypes>
#include <csignal>
#include <cstdio>
#include <optional>

#include "peers/amqp_connection.h"
#include "peers/application_run.h"
#include "peers/broker.h"
#include "peers/load_run.h"
#include "peers/support.h"

namespace segue::bench::peers {
namespace {

constexpr const char* kPeerLoadUsage = R"(usage: peer_load BROKER PORT MODE [NAME=VALUE...]

BROKER  segue (the native protocol), or classic or quorum (AMQP queue types)
PORT    a port of 127.0.0.1, or for an AMQP queue type also an amqp:// URL
MODE    both     publish and consume
        publish  publish into a backlog
        consume  publish a backlog of `messages`, then measure consuming it
        clean    delete the queues that a failed run left behind
        Only for classic and quorum, with a write for each publish and each ack:
        requests        `connections` callers that each wait for their direct reply
        queued-replies  the same with an exclusive reply queue for each caller
        tasks           `connections` publishers with confirms, and one worker
        notices         the same with transient messages, and without confirms or acks
        broadcasts      transient messages to `connections` exclusive queues; counts deliveries
        workers         `connections` workers on a backlog of `messages`
        gets            the same with basic.get
        connects        `connections` clients that open a connection for each message

seconds=2      length of the run
size=1024      bytes in a message body
queues=1       number of queues, which receive messages in turn
connections=1  number of publishing connections
window=1000    most unconfirmed messages on a connection
prefetch=1000  most unacknowledged messages of a queue
rate=0         if not 0, publish this many messages a second and report the confirm latency
messages=0     if not 0, end the run after this many messages
ids=0          if 1, give each message a unique id
headers=0      if 1, give each message three application headers
publisher_port=0, consumer_port=0
               if not 0, the ports of the AMQP applications; callers count as publishers
)";

template <typename Number>
Number parse_setting(std::string_view text) {
  Number value{};
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  if (error != std::errc() || end != text.data() + text.size()) {
    fail("invalid number '" + std::string(text) + "'");
  }
  return value;
}

void apply_setting(Workload& workload, std::string_view setting) {
  const auto name = setting.substr(0, setting.find('='));
  const auto value = setting.substr(setting.find('=') + 1);
  if (name == "seconds") {
    workload.seconds = parse_setting<double>(value);
    return;
  }
  for (auto [known, flag] : {std::pair{"ids", &workload.ids}, {"headers", &workload.headers}}) {
    if (name != known) continue;
    *flag = parse_setting<int>(value) != 0;
    return;
  }
  for (auto [known, number] : {std::pair{"size", &workload.size},
                               {"queues", &workload.queues},
                               {"connections", &workload.connections},
                               {"window", &workload.window},
                               {"prefetch", &workload.prefetch},
                               {"rate", &workload.rate},
                               {"messages", &workload.messages},
                               {"publisher_port", &workload.publisher_port},
                               {"consumer_port", &workload.consumer_port}}) {
    if (name != known) continue;
    *number = parse_setting<std::size_t>(value);
    return;
  }
  fail("unknown setting '" + std::string(name) + "'");
}

void parse_address(std::string address, Workload& workload) {
  if (!address.starts_with("amqp://")) {
    workload.port = parse_setting<std::uint16_t>(address);
    return;
  }
  amqp_connection_info url;
  check_amqp(amqp_parse_url(address.data(), &url), "parse the URL");
  workload.port = static_cast<std::uint16_t>(url.port);
  workload.host = url.host;
  workload.vhost = url.vhost;
  workload.user = url.user;
  workload.password = url.password;
}

/// Returns the LoadRun mode with this name, or nullopt for any other name, such as "requests".
std::optional<Mode> parse_mode(const std::string& name) {
  if (name == "both") return Mode::kPublishAndConsume;
  if (name == "publish") return Mode::kPublish;
  if (name == "consume") return Mode::kConsume;
  return std::nullopt;
}

void check_workload(const Workload& workload, Mode mode) {
  if (workload.seconds <= 0 || workload.size == 0 || workload.queues == 0 ||
      workload.connections == 0 || workload.window == 0 || workload.prefetch == 0) {
    fail("seconds, size, queues, connections, window and prefetch must be positive");
  }
  if (workload.connections > 1 && (workload.rate > 0 || workload.messages > 0 || workload.ids)) {
    fail("rate, messages and ids require a single connection");
  }
  if (workload.rate > 0 && workload.messages > 0) fail("rate and messages cannot be combined");
  if (mode == Mode::kConsume && workload.messages == 0)
    fail("the mode 'consume' requires messages");
}

std::unique_ptr<Broker> make_broker(const std::string& name, const Workload& workload) {
  if (name == "segue") return make_segue(workload);
  if (name == "classic" || name == "quorum") return make_rabbitmq(workload, name);
  fail("unknown broker '" + name + "'");
}

void print_measurement(const Measurement& result) {
  std::printf(R"({"rate": %.1f, "seconds": %.3f, "confirmed": %)" PRIu64
              R"(, "consumed": %)" PRIu64,
              result.rate, result.seconds, result.confirmed, result.consumed);
  if (const auto& sorted = result.latencies_ms; !sorted.empty()) {
    std::printf(R"(, "p50_ms": %.3f, "p99_ms": %.3f, "max_ms": %.3f)", sorted[sorted.size() / 2],
                sorted[sorted.size() * 99 / 100], sorted.back());
  }
  std::puts("}");
}

int run_peer_load(const std::vector<std::string>& arguments) {
  if (arguments.size() < 3) {
    std::fputs(kPeerLoadUsage, stderr);
    return 2;
  }
  Workload workload;
  parse_address(arguments[1], workload);
  for (std::size_t i = 3; i < arguments.size(); ++i) apply_setting(workload, arguments[i]);
  const auto broker = make_broker(arguments[0], workload);
  if (const auto mode = parse_mode(arguments[2])) {
    check_workload(workload, *mode);
    broker->create_queues();
    print_measurement(LoadRun(*broker, workload, *mode).measure());
  } else if (arguments[2] != "clean") {
    if (workload.rate > 0 && workload.connections > 1) fail("rate requires a single connection");
    broker->create_queues();
    print_measurement(ApplicationRun(*broker, workload).measure(arguments[2]));
  }
  broker->delete_queues();
  return 0;
}

}  // namespace
}  // namespace segue::bench::peers

int main(int argc, char** argv) {
  std::signal(SIGPIPE, SIG_IGN);
  return segue::bench::peers::run_peer_load({argv + 1, argv + argc});
}
