#include "server/container/rabbitmq_listeners.h"

#include <fmt/format.h>
#include <re2/re2.h>

#include <algorithm>
#include <array>
#include <cstdint>

#include "common/config/listeners.h"

namespace segue::server {
namespace {

/// The regular expressions that find one protocol in RabbitMQ's files.
struct RabbitmqProtocol {
  const char* name;
  const char* plugins;  // any of them enables the protocol; null if it is always on
  const char* plain_keys;
  const char* tls_keys;
};

// A plugin also enables the plugins that it depends on.
constexpr auto kRabbitmqProtocols = std::to_array<RabbitmqProtocol>({
    {"amqp", nullptr, R"(listeners\.tcp(\..+)?)", R"(listeners\.ssl(\..+)?)"},
    {"http", nullptr, R"(management\.(tcp|listener)\.port)",
     R"(management\.(ssl\.port|ssl\.certfile|listener\.ssl))"},
    {"mqtt", "rabbitmq_(web_)?mqtt(_examples)?", R"(mqtt\.listeners\.tcp(\..+)?)",
     R"(mqtt\.listeners\.ssl(\..+)?)"},
    {"web_mqtt", "rabbitmq_web_mqtt(_examples)?", R"(web_mqtt\.tcp\.(port|listener))",
     R"(web_mqtt\.ssl\.(port|listener))"},
    {"stomp", "rabbitmq_(web_)?stomp(_examples)?", R"(stomp\.listeners\.tcp(\..+)?)",
     R"(stomp\.listeners\.ssl(\..+)?)"},
    {"web_stomp", "rabbitmq_web_stomp(_examples)?", R"(web_stomp\.(tcp\.)?(port|listener))",
     R"(web_stomp\.ssl\.(port|listener))"},
});

/// Sets the address of `listener` from `setting`, whose value is PORT or HOST:PORT.
void read_listener_address(RabbitmqFiles& files, const RabbitmqSetting& setting,
                           const std::string& any_host, WantedListener& listener,
                           StartReport& report) {
  std::string host;
  std::uint16_t port = 0;
  // RabbitMQ writes an IPv6 host without brackets, as in :::5672.
  if (!RE2::FullMatch(setting.value, R"((?:\[?([\w.:-]+)\]?:)?(\d+))", &host, &port) || port == 0) {
    report.errors.push_back(setting.label + " must be a port, or HOST:PORT");
    return;
  }
  if (std::string section; RE2::FullMatch(setting.key, R"((.*\.)port)", &section)) {
    if (const auto ip = files.take(RE2::QuoteMeta(section) + "ip")) host = ip->value;
  }
  if (host.find(':') != std::string::npos) host = "[" + host + "]";
  listener.port = std::to_string(port);
  listener.address = (host.empty() ? any_host : host) + ":" + listener.port;
  listener.label = setting.label;
}

WantedListener read_listener(RabbitmqFiles& files, const RabbitmqProtocol& protocol,
                             const std::string& any_host, StartReport& report) {
  WantedListener listener{protocol.name};
  for (const RabbitmqSetting& setting : files.take_all(protocol.tls_keys)) {
    if (setting.value != "none" && setting.value != "false") listener.tls_label = setting.label;
  }
  const std::vector<RabbitmqSetting> plain = files.take_all(protocol.plain_keys);
  // The management plugin serves only HTTPS, unless it is given a port for HTTP too.
  if (listener.name == "http" &&
      std::ranges::count(plain, "management.tcp.port", &RabbitmqSetting::key) == 0) {
    listener.off_label = listener.tls_label;
  }
  for (const RabbitmqSetting& setting : plain) {
    if (setting.value == "none") listener.off_label = setting.label;
  }
  if (plain.empty() || !listener.off_label.empty()) return listener;

  const std::string usual_port = fmt::format("(.*:)?{}", listener_type(protocol.name).port);
  auto chosen = std::ranges::find_if(plain, [&](const RabbitmqSetting& setting) {
    return RE2::FullMatch(setting.value, usual_port);
  });
  if (chosen == plain.end()) chosen = plain.begin();
  read_listener_address(files, *chosen, any_host, listener, report);
  for (const RabbitmqSetting& other : plain) {
    if (other.key != chosen->key)
      report.warnings.push_back(other.label + " is not used, because a listener has one address");
  }
  return listener;
}

}  // namespace

std::vector<WantedListener> wanted_listeners(RabbitmqFiles& files, const std::string& any_host,
                                             StartReport& report) {
  std::vector<WantedListener> wanted;
  for (const RabbitmqProtocol& protocol : kRabbitmqProtocols) {
    const bool has_plugin = protocol.plugins != nullptr && files.take_plugins(protocol.plugins);
    // Without a list, the plugin may have been enabled by a command, so its settings decide.
    if (protocol.plugins != nullptr && !has_plugin && !files.plugins_file().empty()) continue;
    WantedListener listener = read_listener(files, protocol, any_host, report);
    if (has_plugin && listener.address.empty() && listener.off_label.empty()) {
      listener.port = std::to_string(listener_type(protocol.name).port);
      listener.address = any_host + ":" + listener.port;
      listener.label = fmt::format("{}: rabbitmq_{}", files.plugins_file(), protocol.name);
    }
    wanted.push_back(std::move(listener));
  }
  if (const auto metrics = files.take(R"(prometheus\.ssl\.port)")) {
    report.errors.push_back(metrics->label +
                            " asks for TLS, which routers[].metrics_listen does not offer; remove "
                            "it, and put a proxy with TLS in front of the metrics");
  }
  return wanted;
}

void check_listeners(const std::vector<WantedListener>& wanted, const ClusterConfig& config,
                     StartReport& report) {
  const RouterConfig& router = config.routers.front();
  for (const WantedListener& listener : wanted) {
    const std::string& name = listener.name;
    const std::string address = listen_address(router, name);
    const bool wants_tls = !listener.tls_label.empty();
    if (wants_tls && listen_address(router, name + "s").empty()) {
      report.errors.push_back(
          fmt::format("{} asks for TLS; set routers[].{}s_listen, tls.certificate_file and "
                      "tls.key_file in cluster.yaml",
                      listener.tls_label, name));
    }
    if (!listener.off_label.empty() && !address.empty()) {
      std::vector<std::string>& messages = wants_tls ? report.errors : report.warnings;
      messages.push_back(fmt::format("{} {}; remove routers[].{}_listen from cluster.yaml",
                                     listener.off_label,
                                     wants_tls ? "allows only TLS" : "is not used", name));
    }
    if (!listener.address.empty() && !address.ends_with(":" + listener.port)) {
      report.warnings.push_back(
          fmt::format("{} is not used, because routers[].{}_listen in cluster.yaml is {}",
                      listener.label, name, address.empty() ? "not set" : address));
    }
  }
}

}  // namespace segue::server
