#include <algorithm>
#include <span>

#include "common/base/utf8.h"
#include "common/json/objects/monitoring_json.h"
#include "common/json/objects/mqtt_json.h"
#include "common/json/reader/json_members.h"
#include "common/names/mqtt_names.h"
#include "common/names/mqtt_topics.h"
#include "router/api/message_json.h"
#include "router/api/routes.h"

namespace segue::router::api {

namespace {

Reply list_mqtt(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(options, ListOptions::of(call));
  SEGUE_ASSIGN_OR_RETURN(names, list_mqtt_clients(call.session, call["vhost"]));
  // Only the clients on the requested page are looked up on their nodes.
  std::vector<MqttClientName> shown;
  std::size_t matching = 0;
  for (MqttClientName& name : names) {
    SEGUE_RETURN_IF_ERROR(call.memory.add(sizeof name + name.id.size()));
    SEGUE_ASSIGN_OR_RETURN(matches, options.matches(name.id));
    if (!matches) continue;
    if (matching >= options.first() && matching < options.end()) shown.push_back(std::move(name));
    ++matching;
  }
  std::vector<std::string> rows;
  SEGUE_RETURN_IF_ERROR(each_mqtt_client(call.session, shown, [&](const MqttClient& client) {
    rows.push_back(options.project(mqtt_client_json(client, call["vhost"])));
    return call.memory.add(2 * rows.back().size());
  }));
  return options.respond(std::move(rows), names.size(), matching);
}

Result<MqttClient> client_in_path(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(client, find_mqtt_client(call.session, call["client"]));
  if (!client) return no_such_object("MQTT client", call["client"]);
  return *std::move(client);
}

Reply get_mqtt_client(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(client, client_in_path(call));
  return http::Response{200, mqtt_client_details_json(client, call["vhost"])};
}

Reply delete_mqtt_session(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(client, client_in_path(call));
  if (!client.has_session()) return no_such_object("MQTT client", client.id);
  return change(call, deletion_request(client));
}

/// Returns an empty page if nothing has ever been retained in the virtual host.
Result<v1::BrowseOk> read_retained(Call& call, const std::string& filter, const std::string& after,
                                   std::string& bodies) {
  Result<v1::Reply> reply = call.session.request(browse_retained(filter, after), &bodies);
  if (reply) return std::move(*reply->mutable_browse_ok());
  if (reply.status().code() == Code::kNotFound) return v1::BrowseOk();
  return reply.status();
}

Reply list_retained(Call& call) {
  const std::string filter = call.query("filter").empty() ? "#" : call.query("filter");
  SEGUE_RETURN_IF_ERROR(check_topic_filter(filter));
  SEGUE_ASSIGN_OR_RETURN(count, call.number("count", 20));
  SEGUE_ASSIGN_OR_RETURN(truncate, call.number("truncate", UINT64_MAX));
  if (count == 0) return bad_request("count must be at least 1");
  const PayloadFormat format{false, truncate};
  std::string bodies;
  SEGUE_ASSIGN_OR_RETURN(page, read_retained(call, filter, call.query("after"), bodies));
  const std::vector<RetainedOnPage> matching = matching_retained(page, bodies, filter);
  const bool is_cut = matching.size() > count;
  const std::span shown(matching.data(), is_cut ? count : matching.size());
  JsonWriter json;
  json.begin_object().key("items").begin_array();
  for (const auto& [topic, position, header, body] : shown) {
    SEGUE_RETURN_IF_ERROR(call.memory.add(4 * message_json_bytes(header, body, format),
                                          "read fewer messages, or use truncate"));
    json.begin_object().field("topic", topic).field("qos", header.properties().mqtt().qos());
    write_message(json, header, body, format);
    json.end_object();
  }
  json.end_array().field("next", is_cut ? shown.back().header.routing_key() : page.through_key());
  return ok(json.field("more", is_cut || page.more()).end_object());
}

Reply delete_retained(Call& call) {
  const std::string topic = call.query("topic");
  if (!is_valid_topic(topic)) return bad_request("topic must name one topic, without wildcards");
  std::string bodies;
  SEGUE_ASSIGN_OR_RETURN(page, read_retained(call, topic, "", bodies));
  if (page.positions().empty()) return no_such_object("retained message", topic);
  return change(call, remove_retained(page, page.positions(0).first()));
}

Reply explain_topic_route(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(body, call.body());
  Members members(body, "body");
  members.only({"topic"});
  const std::string topic = members.text("topic");
  SEGUE_RETURN_IF_ERROR(members.status());
  SEGUE_RETURN_IF_ERROR(check_topic_filter(topic));
  SEGUE_ASSIGN_OR_RETURN(reply, call.session.request(explain_topic(topic)));
  return http::Response{200, route_json(reply.explain_route_ok())};
}

}  // namespace

Routes mqtt_routes() {
  return {{"GET", "mqtt/{vhost}/clients", list_mqtt},
          {"GET", "mqtt/{vhost}/clients/{client}", get_mqtt_client},
          {"DELETE", "mqtt/{vhost}/clients/{client}", delete_mqtt_session},
          {"GET", "mqtt/{vhost}/retained", list_retained, /*has_messages=*/true},
          {"DELETE", "mqtt/{vhost}/retained", delete_retained, /*has_messages=*/true},
          {"POST", "mqtt/{vhost}/route", explain_topic_route}};
}

}  // namespace segue::router::api
