#pragma once

// Decides from the views of the brokers what a migration may move, and what will differ. No I/O.

#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "cli/migration/broker.h"
#include "segue/v1/client.pb.h"

namespace segue::cli {

/// Merges a broker's policies into its queues and exchanges.
class EffectiveSettings {
 public:
  /// `topology` must outlive this object.
  explicit EffectiveSettings(const Definitions& topology);

  /// Returns a definition without arguments if the queue is unknown.
  v1::QueueDefinition queue(const Definitions::Key& key) const;
  /// Returns "" if the exchange has no alternate exchange.
  std::string alternate_exchange(const Definitions::Key& key) const;

 private:
  const Definitions& topology_;
  const CatalogState rules_;
};

/// Returns how often the queue redelivers a message before it discards it, or INT64_MAX.
std::int64_t redeliveries_of(const v1::QueueDefinition& effective);

/// Describes the queue's consumers, such as "has 2 consumers at the source".
std::string consumers_text(const QueueState& queue);

/// Returns why the last step must leave a selected queue at the source, for each such queue.
///
/// It must not take a queue that has a consumer there, or whose dead letters can reach such a
/// queue. A retry queue is of that kind: its messages belong to the consumer of its work queue.
std::map<Definitions::Key, std::string> find_obstacles(const BrokerView& source);

/// Returns the selected definitions, and the other queues that dead letters of the selected queues
/// can reach. Without those, a message that expires at the destination would vanish.
Definitions needed_definitions(const BrokerView& source);

/// Removes the MQTT sessions from `source` with a note, for a run that follows or goes back. A
/// lasting run would keep every session from expiring, and would not copy an UNSUBSCRIBE.
void leave_mqtt_sessions(BrokerView& source, bool to_rabbitmq);

/// Returns true for the name of a queue that a STOMP subscription has declared.
bool is_stomp_subscription(std::string_view queue);

/// Returns what RabbitMQ's MQTT and STOMP clients will miss in Segue, if it has any. `listeners`
/// are the protocols of its listeners for them.
std::vector<DefinitionNote> find_plugin_differences(const BrokerView& source,
                                                    const std::set<std::string>& listeners,
                                                    const v1::ClusterStatusOk& segue);

/// Returns what the applications will notice about moved messages.
std::vector<DefinitionNote> find_differences(const BrokerView& source, bool to_rabbitmq);

}  // namespace segue::cli
