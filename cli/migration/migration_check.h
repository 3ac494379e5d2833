#pragma once

// Predicts from the views of the brokers what a migration would lose or change. No I/O.

#include <set>
#include <string>
#include <vector>

#include "cli/migration/broker.h"
#include "segue/v1/client.pb.h"

namespace segue::cli {

/// The risks and differences that `segue migrate --check` reports for a pair of brokers.
struct Findings {
  /// The queues and users whose settings could cause a loss of messages during the migration.
  std::vector<DefinitionNote> risks;
  /// What else the applications may notice.
  std::vector<DefinitionNote> differences;
};

/// `rabbitmq_user` is the login of the migration's AMQP connections to RabbitMQ.
Findings check_migration(const BrokerView& source, const BrokerView& destination, bool to_rabbitmq,
                         const std::string& rabbitmq_user);

/// Returns what RabbitMQ's MQTT and STOMP clients will miss in Segue, if it has any. `listeners`
/// are the protocols of its listeners for them.
std::vector<DefinitionNote> find_plugin_differences(const BrokerView& source,
                                                    const std::set<std::string>& listeners,
                                                    const v1::ClusterStatusOk& segue);

}  // namespace segue::cli
