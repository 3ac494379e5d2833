#include <fmt/core.h>

#include <algorithm>
#include <functional>

#include "common/base/utf8.h"
#include "common/protocol/field_json.h"
#include "router/api/listing.h"
#include "router/api/routes.h"

namespace segue::router::api {

namespace {

using Connection = v1::SessionDescription;
using VisitConnection = std::function<Status(const Connection&, const std::string& router)>;

std::string channel_name(const Connection& connection, std::uint32_t number) {
  return fmt::format("{} ({})", connection.id(), number);
}

/// Returns the single channel that represents a native session.
v1::ChannelDescription native_channel(const Connection& connection) {
  v1::ChannelDescription channel;
  channel.set_number(1);
  channel.set_confirm(true);
  channel.set_consumers(connection.consumers());
  channel.set_unconfirmed(connection.unconfirmed());
  return channel;
}

JsonWriter begin_connection(const std::string& name, const Connection& connection,
                            const std::string& router) {
  JsonWriter json;
  json.begin_object().field("name", name).field("node", router).field("user", connection.user());
  json.field("vhost", connection.vhost()).field("peer_host", connection.address());
  return json;
}

std::string connection_json(const Connection& connection, const std::string& router) {
  JsonWriter json = begin_connection(std::to_string(connection.id()), connection, router);
  json.field("state", "running").field("type", "network");
  json.field("protocol", connection.protocol() == "amqp" ? "AMQP 0-9-1" : connection.protocol());
  if (!connection.mechanism().empty()) json.field("auth_mechanism", connection.mechanism());
  json.field("channels", connection.channels());
  json.field("connected_at", connection.opened_ms()).field("consumers", connection.consumers());
  json.field("unconfirmed", connection.unconfirmed()).field("published", connection.published());
  json.field("delivered", connection.delivered());
  FieldMap properties = connection.client_properties().fields();
  if (properties.contains("connection_name"))
    json.field("user_provided_name", connection.client_name());
  properties["connection_name"].set_string_value(connection.client_name());
  write_fields(json.key("client_properties"), properties);
  return json.end_object().take();
}

std::string channel_json(const Connection& connection, const v1::ChannelDescription& channel,
                         const std::string& router) {
  JsonWriter json =
      begin_connection(channel_name(connection, channel.number()), connection, router);
  json.field("number", channel.number()).field("state", "running");
  json.field("confirm", channel.confirm()).field("transactional", channel.transactional());
  json.field("consumer_count", channel.consumers());
  json.field("messages_unconfirmed", channel.unconfirmed());
  json.field("prefetch_count", channel.prefetch_count());
  json.field("global_prefetch_count", channel.global_prefetch_count());
  json.key("connection_details").begin_object().field("name", std::to_string(connection.id()));
  return json.field("peer_host", connection.address()).end_object().end_object().take();
}

std::string consumer_json(const v1::ConsumerDescription& consumer, const std::string& router) {
  const Connection& connection = consumer.session();
  const std::uint32_t number = std::max(consumer.channel(), 1u);
  JsonWriter channel = begin_connection(channel_name(connection, number), connection, router);
  channel.field("number", number).field("connection_name", std::to_string(connection.id()));
  JsonWriter json;
  json.begin_object().field("consumer_tag", consumer.tag().empty()
                                                ? std::to_string(consumer.consumer())
                                                : consumer.tag());
  json.key("queue").begin_object().field("name", consumer.queue());
  json.field("vhost", connection.vhost()).end_object();
  json.key("channel_details").raw(channel.end_object().take());
  json.field("client_name", connection.client_name()).field("priority", consumer.priority());
  json.field("prefetch_count", consumer.prefetch_count()).field("ack_required", !consumer.no_ack());
  json.field("exclusive", consumer.exclusive()).field("active", consumer.active());
  json.field("activity_status", consumer.active() ? "up" : "suspected_down");
  json.field("delivered", consumer.delivered()).field("unacked", consumer.unacked());
  write_fields(json.key("arguments"), consumer.arguments().fields());
  return json.end_object().take();
}

/// Returns the path's {name} without the router id that `segue connection list` puts before it.
std::string session_in_path(const Call& call) {
  const std::string name = call["name"];
  return name.substr(name.rfind('/') + 1);
}

/// Visits the connections that match the path's {vhost}, {user} and {name}.
Status each_connection(Call& call, bool with_channels, const VisitConnection& visit) {
  SEGUE_ASSIGN_OR_RETURN(status, cluster_status(call));
  const std::string router = answering_router(status).id();
  v1::ListSessions filter;
  filter.set_with_channels(with_channels);
  return each_session(call.session, filter, [&](const Connection& connection) {
    if (call.has("vhost") && connection.vhost() != call["vhost"]) return Status();
    if (call.has("user") && connection.user() != call["user"]) return Status();
    if (call.has("name") && std::to_string(connection.id()) != session_in_path(call))
      return Status();
    return visit(connection, router);
  });
}

/// Returns the text that the query's name filter searches.
std::string search_text(const Connection& connection) {
  return fmt::format("{} {} {} {}", connection.id(), connection.client_name(), connection.user(),
                     connection.address());
}

Status add_connections(Call& call, const AddRow& add) {
  return each_connection(call, /*with_channels=*/false,
                         [&](const Connection& connection, const std::string& router) {
                           return add(search_text(connection), connection_json(connection, router));
                         });
}

Status add_channels(Call& call, const AddRow& add) {
  return each_connection(
      call, /*with_channels=*/true, [&](const Connection& connection, const std::string& router) {
        const auto add_channel = [&](const v1::ChannelDescription& channel) {
          if (call.has("channel") && channel_name(connection, channel.number()) != call["channel"])
            return Status();
          return add(search_text(connection), channel_json(connection, channel, router));
        };
        if (connection.protocol() != "amqp") return add_channel(native_channel(connection));
        for (const v1::ChannelDescription& channel : connection.channel_details())
          SEGUE_RETURN_IF_ERROR(add_channel(channel));
        return Status();
      });
}

Reply get_connection(Call& call) {
  return single(call, no_such_object("connection", call["name"]),
                std::bind_front(add_connections, std::ref(call)));
}

Reply get_channel(Call& call) {
  return single(call, no_such_object("channel", call["channel"]),
                std::bind_front(add_channels, std::ref(call)));
}

Reply close_session(Call& call, std::uint64_t id) {
  v1::Request request;
  request.mutable_close_session()->set_session(id);
  request.mutable_close_session()->set_reason(printable(call.request.header("x-reason")));
  return change(call, request);
}

Reply close_connection(Call& call) {
  const Result<std::uint64_t> id = parse_number("name", session_in_path(call));
  if (!id) return no_such_object("connection", call["name"]);
  return close_session(call, *id);
}

Reply close_connections_of_user(Call& call) {
  const auto close = [&](const Connection& connection, const std::string&) {
    const Status closed = close_session(call, connection.id()).status();
    return closed.code() == Code::kNotFound ? Status() : closed;
  };
  SEGUE_RETURN_IF_ERROR(each_connection(call, /*with_channels=*/false, close));
  return no_content();
}

Reply list_consumers(Call& call) {
  const std::string queue = call.query("queue");
  if (!queue.empty() && !call.has("vhost")) {
    return bad_request("the queue parameter needs a virtual host in the path");
  }
  return list(call, [&](const AddRow& add) { return add_consumers(call, queue, add); });
}

}  // namespace

Status add_consumers(Call& call, const std::string& queue, const AddRow& add) {
  std::string
      router;  // looked up only if needed, because every read of a queue lists its consumers
  return each_consumer(call.session, queue, [&](const v1::ConsumerDescription& consumer) -> Status {
    if (call.has("vhost") && consumer.session().vhost() != call["vhost"]) return {};
    if (router.empty()) {
      SEGUE_ASSIGN_OR_RETURN(status, cluster_status(call));
      router = answering_router(status).id();
    }
    return add(consumer.queue(), consumer_json(consumer, router));
  });
}

Routes connection_routes() {
  return {{"GET", "connections", list_of<add_connections>},
          {"GET", "vhosts/{vhost}/connections", list_of<add_connections>},
          {"GET", "connections/{name}", get_connection},
          {"DELETE", "connections/{name}", close_connection},
          {"GET", "connections/username/{user}", list_of<add_connections>},
          {"DELETE", "connections/username/{user}", close_connections_of_user},
          {"GET", "channels/{channel}", get_channel},
          {"GET", "connections/{name}/channels", list_of<add_channels>},
          {"GET", "channels", list_of<add_channels>},
          {"GET", "vhosts/{vhost}/channels", list_of<add_channels>},
          {"GET", "consumers", list_consumers},
          {"GET", "consumers/{vhost}", list_consumers}};
}

}  // namespace segue::router::api
