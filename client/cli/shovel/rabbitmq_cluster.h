#pragma once

#include <set>
#include <string>
#include <vector>

#include "client/cli/shovel/broker_url.h"
#include "common/definitions/definitions.h"

namespace segue::cli {

/// Reads a running RabbitMQ cluster through its management API. Each function blocks for one
/// request, and fails as read_management_api() does. Not thread-safe.
class RabbitMqCluster {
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

  explicit RabbitMqCluster(BrokerUrl api) : api_(std::move(api)) {}

  /// Returns the definitions, in which labels omit the virtual host `home`.
  Result<ReadDefinitions> definitions(const std::string& home) const;
  /// Returns the virtual host and name of each queue that has a consumer.
  Result<std::set<Definitions::Key>> consumed_queues() const;
  /// Returns the connected clients, except those whose connection is called `own_name`.
  Result<std::set<Client>> clients(const std::string& own_name) const;
  /// Returns the AMQP listener on the host of the API, with the same login. Uses TLS if the API
  /// does.
  Result<BrokerUrl> amqp_url() const;

 private:
  BrokerUrl api_;
};

/// Returns a note for each client that would not work with Segue as it is.
std::vector<DefinitionNote> client_notes(const std::set<RabbitMqCluster::Client>& clients,
                                         const Definitions& definitions);

}  // namespace segue::cli
