#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <map>

#include "common/base/clock.h"
#include "common/config/listeners.h"
#include "common/json/objects/cluster_json.h"
#include "common/text/number_format.h"
#include "router/api/routes.h"

namespace segue::router::api {

namespace {

JsonWriter begin_failed_check(const std::string& reason) {
  JsonWriter json;
  json.begin_object().field("status", "failed").field("error", "service_unavailable");
  json.field("reason", reason);
  return json;
}

/// Returns status 200 if `problem` is empty, and otherwise 503.
http::Response check_result(const std::string& problem) {
  if (problem.empty()) return {200, R"({"status":"ok"})"};
  return {503, begin_failed_check(problem).end_object().take()};
}

Reply check_alarms(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(status, cluster_status(call));
  std::vector<Alarm> alarms = alarms_of(status);
  std::erase_if(alarms, [](const Alarm& alarm) { return !alarm.affects_service; });
  if (alarms.empty()) return check_result("");
  const Alarm& first = alarms[0];
  JsonWriter json =
      begin_failed_check(first.member.empty() ? first.reason : first.member + ": " + first.reason);
  write_alarms(json, alarms);
  return http::Response{503, json.end_object().take()};
}

/// Every virtual host can have queues in every shard.
Reply check_virtual_hosts(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(status, cluster_status(call));
  const bool available = std::ranges::all_of(status.shards(), &v1::ShardDescription::available);
  return check_result(available ? "" : "some shards are unavailable; see segue status");
}

/// Tools run this check before they stop a node. They do not say which, so it covers all.
Reply check_quorum(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(status, cluster_status(call));
  const std::size_t count = under_replicated_shards(status).size();
  if (count == 0) return check_result("");
  return check_result(fmt::format("a replica is missing for {}; stop no node until it is in sync",
                                  counted(count, "shard")));
}

/// A router that is stopping or has no catalog has already refused the login.
Reply check_in_service(Call&) {
  return check_result("");
}

Reply check_connection_limit(Call& call) {
  return check_result(
      call.session.router_has_room() ? "" : "the router has reached limits.max_sessions");
}

Reply check_port(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(port, parse_number("port", call["port"]));
  SEGUE_ASSIGN_OR_RETURN(status, cluster_status(call));
  if (std::ranges::count(answering_router(status).listeners(), port, &v1::Listener::port) == 0) {
    return check_result(
        fmt::format("the router has no AMQP, MQTT, STOMP or HTTP listener on port {}", port));
  }
  return ok(JsonWriter().begin_object().field("status", "ok").field("port", port).end_object());
}

/// Returns the name under which the router reports the listener that a client calls `name`.
std::string_view reported_listener_name(std::string_view name) {
  // Aliases have no punctuation, so that amqp10 also stands for amqp1.0 and amqp1-0.
  std::string alias(name);
  std::erase_if(alias, [](char letter) { return letter == '.' || letter == '-' || letter == '_'; });
  for (const ListenerType& type : listener_types()) {
    if (!alias.empty() && std::ranges::count(type.aliases, alias) > 0) return type.reported_name;
  }
  return name;
}

Reply check_protocols(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(status, cluster_status(call));
  const std::string wanted = lower_case(call["protocols"]);
  for (const std::string_view name : split(wanted, ',')) {
    const std::string_view protocol = reported_listener_name(name);
    if (std::ranges::count(answering_router(status).listeners(), protocol,
                           &v1::Listener::protocol) == 0) {
      return check_result(fmt::format("the router has no listener for {}", in_quotes(name)));
    }
  }
  return check_result("");
}

Reply check_certificates(Call& call) {
  static const std::map<std::string, std::int64_t> kDays = {
      {"days", 1}, {"weeks", 7}, {"months", 31}, {"years", 366}};
  constexpr std::uint64_t kMaxUnits = 1'000'000;  // prevents an overflow
  SEGUE_ASSIGN_OR_RETURN(units, parse_number("within", call["within"]));
  const auto unit = kDays.find(call["unit"]);
  if (unit == kDays.end()) return bad_request("the unit must be days, weeks, months or years");
  const std::chrono::milliseconds period =
      std::chrono::days(unit->second * static_cast<std::int64_t>(std::min(units, kMaxUnits)));
  SEGUE_ASSIGN_OR_RETURN(status, cluster_status(call));
  for (const v1::Listener& listener : answering_router(status).listeners()) {
    const std::int64_t expires_ms = listener.certificate_expires_ms();
    if (expires_ms == 0 || expires_ms > SystemClock().wall_ms() + period.count()) continue;
    return check_result(
        "the router's certificate expires in that time; renew tls.certificate_file");
  }
  return check_result("");
}

}  // namespace

Routes health_routes() {
  return {{"GET", "health/checks/alarms", check_alarms},
          {"GET", "health/checks/local-alarms", check_alarms},
          {"GET", "health/checks/virtual-hosts", check_virtual_hosts},
          {"GET", "health/checks/node-is-quorum-critical", check_quorum},
          {"GET", "health/checks/is-in-service", check_in_service},
          {"GET", "health/checks/metadata-store/initialized", check_in_service},
          {"GET", "health/checks/metadata-store/initialized/with-data", check_in_service},
          {"GET", "healthchecks/node", check_in_service},
          {"GET", "health/checks/below-node-connection-limit", check_connection_limit},
          {"GET", "health/checks/ready-to-serve-clients", check_connection_limit},
          {"GET", "health/checks/port-listener/{port}", check_port},
          {"GET", "health/checks/protocol-listener/{protocols}", check_protocols},
          {"GET", "health/checks/certificate-expiration/{within}/{unit}", check_certificates}};
}

}  // namespace segue::router::api
