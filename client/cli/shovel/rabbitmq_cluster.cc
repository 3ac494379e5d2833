#include "client/cli/shovel/rabbitmq_cluster.h"

#include <fmt/core.h>

#include <nlohmann/json.hpp>

#include "common/definitions/definitions_members.h"

namespace segue::cli {

namespace {

Result<JsonValue> read_api_json(const BrokerUrl& api, const std::string& path) {
  SEGUE_ASSIGN_OR_RETURN(text, read_management_api(api, path));
  Result<JsonValue> document = parse_json(text);
  if (document) return document;
  return Status(Code::kIoError, fmt::format("{} does not answer as a management API: {}",
                                            api.authority(), document.status().message()));
}

}  // namespace

Result<ReadDefinitions> RabbitMqCluster::definitions(const std::string& home) const {
  SEGUE_ASSIGN_OR_RETURN(text, read_management_api(api_, "definitions"));
  return read_definitions(text, {.vhost = home, .name = "the definitions of " + api_.authority()});
}

Result<std::set<Definitions::Key>> RabbitMqCluster::consumed_queues() const {
  SEGUE_ASSIGN_OR_RETURN(listed, read_api_json(api_, "queues?columns=vhost,name,consumers"));
  std::set<Definitions::Key> queues;
  for (const JsonValue& item : listed) {
    Members queue(item, "");
    const JsonValue* const consumers = find_member(item, "consumers");
    if (consumers != nullptr && consumers->is_number() && *consumers != 0)
      queues.emplace(queue.text("vhost"), queue.text("name"));
  }
  return queues;
}

Result<std::set<RabbitMqCluster::Client>> RabbitMqCluster::clients(
    const std::string& own_name) const {
  SEGUE_ASSIGN_OR_RETURN(
      listed,
      read_api_json(
          api_, "connections?columns=user,protocol,peer_host,auth_mechanism,client_properties"));
  std::set<Client> clients;
  for (const JsonValue& item : listed) {
    Members connection(item, "");
    const JsonValue* const sent = find_member(item, "client_properties");
    Members properties(sent == nullptr ? item : *sent, "");
    const std::string name =
        properties.text("connection_name", properties.text("product", "unnamed"));
    const std::string protocol = connection.text("protocol", "");
    // RabbitMQ's own shovels and federation links connect directly, and are part of its
    // definitions.
    if (name == own_name || protocol.starts_with("Direct")) continue;
    const std::string user = connection.text("user", "");
    clients.insert({fmt::format("client {} of user {} at {}", in_quotes(name), in_quotes(user),
                                printable(connection.text("peer_host", ""))),
                    user, protocol, connection.text("auth_mechanism", "")});
  }
  return clients;
}

Result<BrokerUrl> RabbitMqCluster::amqp_url() const {
  SEGUE_ASSIGN_OR_RETURN(overview, read_api_json(api_, "overview"));
  const std::string node = Members(overview, "").text("node", "");
  const char* const protocol = api_.tls ? "amqp/ssl" : "amqp";
  if (const JsonValue* const listeners = find_member(overview, "listeners")) {
    for (const JsonValue& item : *listeners) {
      Members listener(item, "");
      if (listener.text("node", "") != node || listener.text("protocol", "") != protocol) continue;
      BrokerUrl url = api_;
      url.port = static_cast<std::uint16_t>(listener.number("port"));
      return url;
    }
  }
  return Status(Code::kIoError,
                fmt::format("{} reports no {} listener; specify one with --from-amqp",
                            api_.authority(), protocol));
}

std::vector<DefinitionNote> client_notes(const std::set<RabbitMqCluster::Client>& clients,
                                         const Definitions& definitions) {
  std::vector<DefinitionNote> notes;
  for (const RabbitMqCluster::Client& client : clients) {
    if (!client.protocol.empty() && !client.protocol.starts_with("AMQP 0-9")) {
      notes.push_back({true, client.label,
                       fmt::format("uses {}, and cannot connect to Segue; keep it on RabbitMQ, and "
                                   "link its queues with `segue shovel`",
                                   printable(client.protocol))});
    } else if (!definitions.users.empty() && !definitions.users.contains(client.user)) {
      notes.push_back({true, client.label,
                       "cannot log in, because its user is not imported; it may come from LDAP or "
                       "OAuth 2. Create it with `segue user create`, or configure token logins"});
    } else if (client.mechanism == "EXTERNAL") {
      notes.push_back({false, client.label,
                       "logs in with a certificate; set amqp.client_ca_file, and name the user "
                       "after the certificate's common name"});
    }
  }
  return notes;
}

}  // namespace segue::cli
