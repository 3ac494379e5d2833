#include "common/json/objects/monitoring_json.h"
#include "common/json/reader/json_members.h"
#include "router/api/listing.h"
#include "router/api/own_totals.h"
#include "router/api/routes.h"

namespace segue::router::api {

namespace {

Result<v1::HistoryOk> read_history(Call& call, bool only_events) {
  // An empty name would select the cluster.
  for (const char* kind : {"queue", "node"}) {
    if (call.has(kind) && call[kind].empty()) return no_such_object(kind, "");
  }
  SEGUE_ASSIGN_OR_RETURN(seconds, call.number("seconds", only_events ? 24 * 3600 : 600));
  v1::Request request;
  v1::ReadHistory& wanted = *request.mutable_read_history();
  wanted.set_seconds(static_cast<std::uint32_t>(std::min<std::uint64_t>(seconds, UINT32_MAX)));
  wanted.set_only_events(only_events);
  wanted.mutable_subject()->set_node(call["node"]);
  wanted.mutable_subject()->set_queue(call["queue"]);
  SEGUE_ASSIGN_OR_RETURN(reply, call.session.request(request));
  return std::move(*reply.mutable_history_ok());
}

Reply get_history(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(history, read_history(call, /*only_events=*/false));
  // The points of the cluster and of a node include every virtual host.
  if (!call.has("queue") && !may_monitor(call)) history.clear_points();
  return http::Response{200, history_json(history)};
}

Status add_events(Call& call, const AddRow& add) {
  SEGUE_ASSIGN_OR_RETURN(history, read_history(call, /*only_events=*/true));
  for (auto event = history.events().rbegin(); event != history.events().rend(); ++event)
    SEGUE_RETURN_IF_ERROR(add(event->text() + " " + event->user() + " " + event->token_subject(),
                              event_json(*event)));
  return {};
}

Reply get_diagnosis(Call& call) {
  v1::Request request;
  request.mutable_queue_status()->set_name(call["queue"]);
  request.mutable_queue_status()->set_diagnose(true);
  SEGUE_ASSIGN_OR_RETURN(reply, call.session.request(request));
  JsonWriter json;
  write_diagnosis(json.begin_object(), reply.queue_status_ok().queue());
  return ok(json.end_object());
}

Reply get_attention(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(limit, call.number("limit", 100));
  v1::Request request;
  request.mutable_list_attention()->set_limit(
      static_cast<std::uint32_t>(std::min<std::uint64_t>(limit, UINT32_MAX)));
  SEGUE_ASSIGN_OR_RETURN(reply, call.session.request(request));
  return http::Response{200, attention_json(reply.list_attention_ok())};
}

Status add_publishers(Call& call, const AddRow& add) {
  v1::Request request;
  v1::ListPublishers& wanted = *request.mutable_list_publishers();
  if (call.has("queue")) {
    wanted.set_queue(call["queue"]);
  } else if (call.has("exchange")) {
    wanted.set_exchange(exchange_in_path(call));
  } else {
    SEGUE_ASSIGN_OR_RETURN(id, connection_in_path(call));
    wanted.set_session(id);
  }
  SEGUE_ASSIGN_OR_RETURN(reply, call.session.request(request));
  for (const v1::PublisherDescription& publisher : reply.list_publishers_ok().publishers())
    SEGUE_RETURN_IF_ERROR(add(client_text(publisher.session()), publisher_json(publisher)));
  return {};
}

Reply explain_route(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(body, call.body());
  Members members(body, "body");
  members.only({"routing_key", "headers"});
  v1::Request request;
  v1::MessageHeader& header = *request.mutable_explain_route();
  header.set_exchange(exchange_in_path(call));
  header.set_routing_key(members.text("routing_key", ""));
  *header.mutable_properties()->mutable_headers() = members.fields("headers");
  SEGUE_RETURN_IF_ERROR(members.status());
  SEGUE_ASSIGN_OR_RETURN(reply, call.session.request(request));
  return http::Response{200, route_json(reply.explain_route_ok())};
}

Reply collect_trace(Call& call) {
  SEGUE_ASSIGN_OR_RETURN(body, call.body());
  Members members(body, "body");
  members.only({"id", "message_id", "routing_key", "topic", "header", "header_value", "stop"});
  v1::Request request;
  v1::Trace& terms = *request.mutable_trace();
  terms.set_message_id(members.text("message_id", ""));
  if (members.has("routing_key")) terms.set_routing_key(members.text("routing_key"));
  terms.set_topic_filter(members.text("topic", ""));
  terms.set_header_name(members.text("header", ""));
  terms.set_header_value(members.text("header_value", ""));
  terms.set_stop(members.boolean("stop", false));
  const std::string id_text = members.text("id", "0");
  SEGUE_RETURN_IF_ERROR(members.status());
  SEGUE_ASSIGN_OR_RETURN(id, parse_number("body.id", id_text));
  terms.set_id(id);
  SEGUE_ASSIGN_OR_RETURN(reply, call.session.request(request));
  const v1::TraceOk& output = reply.trace_ok();
  SEGUE_RETURN_IF_ERROR(call.memory.add(8 * output.ByteSizeLong(), "trace fewer messages"));
  JsonWriter json;
  json.begin_object().field("id", std::to_string(output.id())).field("dropped", output.dropped());
  json.field("unexamined", output.unexamined()).array_field("incomplete", output.incomplete());
  json.key("events").begin_array();
  for (const v1::TraceEvent& event : output.events()) json.raw(trace_event_json(event));
  return ok(json.end_array().end_object());
}

}  // namespace

Routes monitoring_routes() {
  return {{"GET", "history", get_history},
          {"GET", "nodes/{node}/history", get_history},
          {"GET", "queues/{vhost}/{queue}/history", get_history},
          {"GET", "attention", get_attention},
          {"GET", "events", list_of<add_events>},
          {"GET", "queues/{vhost}/{queue}/diagnosis", get_diagnosis},
          {"GET", "queues/{vhost}/{queue}/publishers", list_of<add_publishers>},
          {"GET", "exchanges/{vhost}/{exchange}/publishers", list_of<add_publishers>},
          {"GET", "connections/{name}/destinations", list_of<add_publishers>},
          {"POST", "exchanges/{vhost}/{exchange}/route", explain_route},
          {"POST", "trace/{vhost}", collect_trace}};
}

}  // namespace segue::router::api
