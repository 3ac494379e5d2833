#pragma once

// The operator's view of MQTT, for the CLI and the HTTP API. It is derived from the queues, the
// bindings and the connections that the session's user may see in one virtual host.

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "common/proto_helpers/listing.h"

namespace segue {

/// A client id that has a session or a connection, or that a router has refused.
struct MqttClient {
  std::string id;
  /// The session's queue. Unset for a clean session that has not subscribed yet.
  std::optional<v1::QueueDescription> queue = {};
  std::optional<v1::SessionDescription> connection = {};
  /// Filled only by find_mqtt_client(), with at most 1,000.
  std::vector<v1::MqttSubscription> subscriptions = {};
  /// Set only by find_mqtt_client(), and only if it is newer than `connection`.
  std::optional<v1::MqttRefusal> refusal = {};

  bool has_session() const { return queue || connection; }
  /// Also true if only the queue's consumer shows a connection, which the user may not see.
  bool is_connected() const { return connection || (queue && queue->consumers() > 0); }
  /// Returns how long the session outlasts a connection, or nullopt if it never expires.
  std::optional<std::int64_t> expiry_seconds() const;
  bool is_kept() const { return expiry_seconds() != 0; }
  /// Returns the messages that the client has not acknowledged, or nullopt if their node is down.
  std::optional<std::uint64_t> backlog() const;
  std::uint64_t subscription_count() const;
};

/// An entry of a list, which is small enough to keep one for each client.
struct MqttClientName {
  std::string id;
  std::uint64_t session = 0;  // of the connection, or 0
};

/// Returns all clients in the order of their ids. Asks no node. `vhost` is that of the session.
Result<std::vector<MqttClientName>> list_mqtt_clients(RequestSender& session,
                                                      const std::string& vhost);
/// Visits these clients in order, except those that have gone meanwhile.
Status each_mqtt_client(RequestSender& session, std::span<const MqttClientName> names,
                        const Visit<MqttClient>& visit);
/// Returns the client with all details, or nullopt if there is none.
Result<std::optional<MqttClient>> find_mqtt_client(RequestSender& session, const std::string& id);
/// Returns the request that deletes the client's session and closes its connection. Requires
/// MqttClient::has_session().
v1::Request deletion_request(const MqttClient& client);

struct MqttDiagnosis {
  const char* cause;  // for programs, such as "offline"
  std::string text;
};
/// Returns the likeliest reason why `client` gets no messages. It must be from find_mqtt_client().
MqttDiagnosis diagnose_mqtt_client(const MqttClient& client);

/// Returns the request for one page of the retained messages that may match a valid filter. The
/// page can also hold `$` topics, which filter_matches() excludes.
v1::Request browse_retained(const std::string& filter, const std::string& after_key = {});

/// A message on such a page. It refers to the page and its bodies.
struct RetainedOnPage {
  std::string topic;
  std::uint64_t position;
  const v1::MessageHeader& header;
  std::string_view body;
};
/// Returns the messages on the page whose topics match the filter.
std::vector<RetainedOnPage> matching_retained(const v1::BrowseOk& page, std::string_view bodies,
                                              const std::string& filter);
/// Returns the request that removes the message at one of the page's positions.
v1::Request remove_retained(const v1::BrowseOk& page, std::uint64_t position);

/// Returns the request that explains where a topic goes, or what overlaps a topic filter.
v1::Request explain_topic(const std::string& filter);

}  // namespace segue
