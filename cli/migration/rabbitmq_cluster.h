#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "cli/migration/broker.h"
#include "cli/shovel/broker_url.h"
#include "cli/terminal/console.h"
#include "common/json/reader/json_input.h"

namespace segue::cli {

/// The name of a migration's AMQP connections.
inline constexpr const char* kMigrationConnectionName = "segue migrate";

/// A running RabbitMQ cluster, reached through its management API.
class RabbitMqCluster final : public Broker {
 public:
  /// Similar connections of one application.
  struct Client {
    std::string label;  // such as "client 'billing' of user 'app' at 10.0.0.7"
    std::string user;
    std::string protocol;
    std::string mechanism;

    auto operator<=>(const Client&) const =
        default;  // NOLINT(modernize-use-nullptr): false positive
  };
  struct Overview {
    std::string name;  // identifies the cluster
    /// The AMQP listener on the host of the API, with the same login. Uses TLS if the API does.
    Result<BrokerUrl> amqp;
    /// One for each protocol that RabbitMQ listens for and Segue lacks.
    std::vector<DefinitionNote> protocol_notes;
    bool is_segue = false;                        // another Segue cluster, which has the same API
    std::set<std::string> plugin_listeners = {};  // of MQTT and STOMP, such as "mqtt/ssl"
  };

  /// An interrupt of `console`, which must outlive this object, ends an import early.
  RabbitMqCluster(Console& console, BrokerUrl api) : console_(console), api_(std::move(api)) {}

  Result<BrokerView> read(const Selection& selection) override;
  /// Never changes an existing object, which other applications may depend on.
  Result<Imported> import(const Definitions& wanted, bool dry_run) override;
  Status unbind(const v1::BindingDefinition& binding) override;
  Status delete_queue(const Definitions::Key& queue, Deletion deletion) override;

  Status delete_exchange(const Definitions::Key& exchange);
  /// Must be called before read(), which depends on how the broker reports its statistics.
  Result<Overview> overview();
  /// Returns the clients of the selected virtual hosts, except for migrations.
  Result<std::set<Client>> clients(const Selection& selection) const;

 private:
  Result<JsonValue> get(const std::string& path) const;
  Status read_queues(const Selection& selection, BrokerView& view) const;
  /// Like clients(), but by virtual host.
  Result<std::map<std::string, std::set<Client>>> clients_by_vhost(
      const Selection& selection) const;

  Console& console_;
  const BrokerUrl api_;
  bool has_rates_ = true;
  bool counts_delayed_apart_ = false;  // true if a queue's `messages` omits its delayed messages
};

/// Returns a note for each client that would not work with Segue as it is.
std::vector<DefinitionNote> client_notes(const std::set<RabbitMqCluster::Client>& clients,
                                         const Definitions& definitions);

}  // namespace segue::cli
