#include "common/monitoring/mqtt_clients.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <tuple>

#include "common/base/utf8.h"
#include "common/names/mqtt_names.h"
#include "common/names/mqtt_topics.h"
#include "common/proto_helpers/mqtt_binding.h"
#include "common/rules/queue_arguments.h"
#include "common/text/number_format.h"

namespace segue {

namespace {

constexpr std::size_t kClientsPerRequest = 500;
constexpr std::uint64_t kRetainedPageBytes = 64 << 10;

using SessionsById = std::map<std::string, std::uint64_t>;

/// Adds the clients that have a session queue. Their names form one range of the sorted queues.
Status add_session_queues(RequestSender& session, SessionsById& clients) {
  v1::Request request;
  v1::ListQueues& next = *request.mutable_list_queues() = queue_definitions();
  next.set_after(std::string(kMqttSessionPrefix));
  while (is_mqtt_session_queue(next.after())) {
    SEGUE_ASSIGN_OR_RETURN(reply, session.request(request));
    const v1::ListQueuesOk& page = reply.list_queues_ok();
    for (const v1::QueueDescription& queue : page.queues()) {
      if (const auto id = mqtt_client_of(queue.name())) clients.emplace(*id, 0);
    }
    if (!page.more() || page.queues().empty()) break;
    next.set_after(page.queues().rbegin()->name());
  }
  return {};
}

/// Users without rights on a session can use its client id too. Prefer the session's consumer,
/// and then the user who is named like the client.
void choose_connection(const v1::SessionDescription& connection, MqttClient& client) {
  const auto rank = [](const v1::SessionDescription& one) {
    return std::tuple(one.consumers() > 0, one.user() == one.client_name(), one.opened_ms());
  };
  if (!client.connection || rank(*client.connection) < rank(connection))
    client.connection = connection;
}

Status add_stored_subscriptions(RequestSender& session, MqttClient& client) {
  v1::Request request;
  request.mutable_list_bindings()->set_queue(client.queue->name());
  SEGUE_ASSIGN_OR_RETURN(reply, session.request(request));
  for (const v1::BindingDescription& binding : reply.list_bindings_ok().bindings()) {
    if (const auto stored = subscription_of_binding(binding.routing_key(), binding.arguments()))
      client.subscriptions.push_back(*stored);
  }
  std::ranges::sort(client.subscriptions, {}, &v1::MqttSubscription::filter);
  return {};
}

Status add_refusal(RequestSender& session, MqttClient& client) {
  v1::Request request;
  request.mutable_list_sessions()->set_mqtt_client(client.id);
  request.mutable_list_sessions()->set_all_routers(true);
  SEGUE_ASSIGN_OR_RETURN(reply, session.request(request));
  if (!reply.list_sessions_ok().has_refusal()) return {};
  const v1::MqttRefusal& refusal = reply.list_sessions_ok().refusal();
  const auto refused_at = std::chrono::system_clock::now().time_since_epoch() -
                          std::chrono::milliseconds(refusal.age_ms());
  // A device is also refused while the router has not noticed that its old connection is dead.
  if (!client.connection || refused_at > std::chrono::milliseconds(client.connection->opened_ms()))
    client.refusal = refusal;
  return {};
}

std::string refusal_text(const v1::MqttRefusal& refusal) {
  return fmt::format("A router refused or closed its connection from {} {} ago: {}.",
                     refusal.address(), human_duration(refusal.age_ms()), refusal.reason());
}

std::string offline_text(const MqttClient& client) {
  std::string text = fmt::format("The client is offline, and its session holds {}.",
                                 counted(client.backlog().value_or(0), "message"));
  if (client.queue->has_expires_in_ms())
    text +=
        fmt::format(" The session expires in {}.", human_duration(client.queue->expires_in_ms()));
  if (client.refusal) return text + " " + refusal_text(*client.refusal);
  return text + " If it is trying to connect, search the routers' logs for its id.";
}

}  // namespace

std::optional<std::int64_t> MqttClient::expiry_seconds() const {
  if (!queue || !queue->durable()) return 0;
  const auto expires = queue->arguments().find(std::string(kExpires.name));
  if (expires == queue->arguments().end()) return std::nullopt;
  const std::int64_t expiry_ms = expires->second.int_value();
  return expiry_ms == kMqttCleanSessionExpiryMs ? 0 : expiry_ms / 1000;
}

std::optional<std::uint64_t> MqttClient::backlog() const {
  if (!queue) return 0;
  if (!queue->available()) return std::nullopt;
  return queue->ready() + queue->unacked();
}

std::uint64_t MqttClient::subscription_count() const {
  const std::uint64_t stored = queue ? queue->bindings() : 0;
  if (is_kept() || !connection || connection->consumers() == 0) return stored;
  // A clean session does not store its shared subscriptions, but each has a consumer.
  return stored + connection->consumers() - (queue ? 1 : 0);
}

Result<std::vector<MqttClientName>> list_mqtt_clients(RequestSender& session,
                                                      const std::string& vhost) {
  SessionsById clients;
  SEGUE_RETURN_IF_ERROR(add_session_queues(session, clients));
  SEGUE_RETURN_IF_ERROR(each_session(session, {}, [&](const v1::SessionDescription& connection) {
    if (connection.protocol() != "mqtt" || connection.vhost() != vhost) return Status();
    std::uint64_t& chosen = clients[connection.client_name()];
    if (chosen == 0 || connection.consumers() > 0) chosen = connection.id();
    return Status();
  }));
  std::vector<MqttClientName> names;
  for (const auto& [id, connection] : clients) names.push_back({id, connection});
  return names;
}

Status each_mqtt_client(RequestSender& session, std::span<const MqttClientName> names,
                        const Visit<MqttClient>& visit) {
  while (!names.empty()) {
    const auto part = names.first(std::min(names.size(), kClientsPerRequest));
    names = names.subspan(part.size());
    std::map<std::string, MqttClient> clients;
    v1::ListQueues queues;
    v1::ListSessions connections;
    for (const MqttClientName& name : part) {
      queues.add_names(session_queue_name(name.id));
      if (name.session != 0) connections.add_ids(name.session);
    }
    SEGUE_RETURN_IF_ERROR(each_queue(session, queues, [&](const v1::QueueDescription& queue) {
      clients[*mqtt_client_of(queue.name())].queue = queue;
      return Status();
    }));
    const auto add_connection = [&](const v1::SessionDescription& connection) {
      clients[connection.client_name()].connection = connection;
      return Status();
    };
    if (!connections.ids().empty())
      SEGUE_RETURN_IF_ERROR(each_session(session, connections, add_connection));
    for (auto& [id, client] : clients) {
      client.id = id;
      SEGUE_RETURN_IF_ERROR(visit(client));
    }
  }
  return {};
}

Result<std::optional<MqttClient>> find_mqtt_client(RequestSender& session, const std::string& id) {
  if (id.empty() || !is_utf8(id)) return std::optional<MqttClient>();
  MqttClient client{id};
  v1::ListQueues queues;
  queues.add_names(session_queue_name(id));
  SEGUE_RETURN_IF_ERROR(each_queue(session, queues, [&](const v1::QueueDescription& queue) {
    client.queue = queue;
    return Status();
  }));
  v1::ListSessions connections;
  connections.set_mqtt_client(id);
  SEGUE_RETURN_IF_ERROR(each_session(session, connections, [&](const auto& connection) {
    choose_connection(connection, client);
    return Status();
  }));
  if (client.connection) {
    const auto& current = client.connection->mqtt().subscriptions();
    client.subscriptions.assign(current.begin(), current.end());
  } else if (client.queue) {
    SEGUE_RETURN_IF_ERROR(add_stored_subscriptions(session, client));
  }
  SEGUE_RETURN_IF_ERROR(add_refusal(session, client));
  if (!client.has_session() && !client.refusal) return std::optional<MqttClient>();
  return std::optional(std::move(client));
}

v1::Request deletion_request(const MqttClient& client) {
  v1::Request request;
  if (client.queue) {
    // This also closes the connection that consumes from the queue.
    request.mutable_queue_delete()->set_name(client.queue->name());
  } else {
    request.mutable_close_session()->set_session(client.connection->id());
    request.mutable_close_session()->set_reason("the session was deleted");
  }
  return request;
}

MqttDiagnosis diagnose_mqtt_client(const MqttClient& client) {
  if (!client.backlog()) {
    return {"unavailable", fmt::format("Node {}, which stores the session, does not answer.",
                                       printable(client.queue->node()))};
  }
  if (!client.has_session())
    return {"offline", "The client has no session. " + refusal_text(*client.refusal)};
  if (!client.is_connected()) return {"offline", offline_text(client)};
  if (client.refusal) {
    return {"refused_connection",
            "The client may have lost the connection that is shown, and opened another one. " +
                refusal_text(*client.refusal)};
  }
  const v1::MqttConnection state =
      client.connection ? client.connection->mqtt() : v1::MqttConnection();
  for (const v1::MqttSubscription& subscription : client.subscriptions) {
    if (subscription.suspension().empty()) continue;
    return {"suspended_subscription", fmt::format("The filter {} delivers nothing: {}.",
                                                  in_quotes(subscription.filter(), kMaxTopicBytes),
                                                  subscription.suspension())};
  }
  if (!state.refusal().empty()) {
    const std::string& user = client.connection->user();
    const bool lacks_queue = !client.queue && !user.empty() && user != client.id;
    return {"refused_subscription",
            fmt::format("A subscription was refused: {}.{}", state.refusal(),
                        lacks_queue ? " If the permissions use {username}, change the client id to "
                                      "the user's name instead."
                                    : "")};
  }
  if (client.subscriptions.empty())
    return {"no_subscriptions", "The client is connected, but has no subscription."};
  if (state.in_flight() > 0 && client.backlog() > 0) {
    return {"not_acknowledging",
            fmt::format("The client has not acknowledged {} that it was sent. If that lasts, check "
                        "the client and its link.",
                        counted(state.in_flight(), "message"))};
  }
  if (client.backlog() > 0) {
    return {"backlog",
            fmt::format("The session holds {}. {}", counted(*client.backlog(), "message"),
                        client.queue->paused() ? "Its queue is paused."
                                               : "If that lasts, the client reads too slowly.")};
  }
  std::string text = "Nothing waits for the client.";
  if (state.discarded() > 0) {
    text += fmt::format(" The router has dropped {} for it, the latest because {}.",
                        counted(state.discarded(), "message"), state.discard_reason());
  }
  return {"none", text + " If it misses a topic, check that topic's route."};
}

v1::Request browse_retained(const std::string& filter, const std::string& after_key) {
  v1::Request request;
  v1::Browse& browse = *request.mutable_browse();
  browse.set_queue(kMqttRetainedQueue);
  *(has_wildcard(filter) ? browse.mutable_key_pattern() : browse.mutable_key()) =
      level_key_of_topic(filter);
  browse.set_after_key(after_key);
  browse.set_max_bytes(kRetainedPageBytes);
  return request;
}

std::vector<RetainedOnPage> matching_retained(const v1::BrowseOk& page, std::string_view bodies,
                                              const std::string& filter) {
  const v1::MessageBatch& batch = page.batch();
  std::vector<RetainedOnPage> matching;
  int index = 0;
  for (const v1::Range& range : page.positions()) {
    for (std::uint64_t position = range.first(); position <= range.last(); ++position, ++index) {
      const auto number = batch.header_index().empty() ? 0 : batch.header_index().at(index);
      const v1::MessageHeader& header = batch.headers().at(static_cast<int>(number));
      const std::string topic =
          topic_of_message(header.routing_key(), header.properties().mqtt().topic());
      const std::string_view body = bodies.substr(0, batch.sizes().at(index));
      bodies.remove_prefix(body.size());
      if (filter_matches(filter, topic)) matching.push_back({topic, position, header, body});
    }
  }
  return matching;
}

v1::Request remove_retained(const v1::BrowseOk& page, std::uint64_t position) {
  v1::Request request;
  v1::RemoveMessage& removal = *request.mutable_remove_message();
  removal.set_queue(kMqttRetainedQueue);
  removal.set_lane(page.lane());
  removal.set_position(position);
  removal.set_generation(page.generation());
  return request;
}

v1::Request explain_topic(const std::string& filter) {
  v1::Request request;
  request.mutable_explain_route()->mutable_properties()->mutable_mqtt()->set_topic(filter);
  return request;
}

}  // namespace segue
