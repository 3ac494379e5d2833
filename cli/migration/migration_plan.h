#pragma once

// Decides from the views of both brokers what a migration does next. No I/O.

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "cli/migration/broker.h"
#include "cli/migration/mirrors.h"
#include "cli/migration/topology.h"
#include "cli/shovel/source_queue.h"

namespace segue::cli {

/// The settings of a run that its plans depend on.
struct PlanSettings {
  bool to_rabbitmq = false;
  /// If true, runs until it is interrupted, and moves messages only towards a consumer.
  bool follows = false;
  /// The name patterns of --moved. A selected queue's messages are moved even if the queue has no
  /// consumer at the destination; see is_selected_as_moved().
  std::vector<std::string> moved_patterns = {};
  std::optional<std::uint64_t> rate = {};  // messages per second
  std::string rabbitmq_name = {};          // identifies that cluster
  std::string consumer_tag = {};           // identifies the run
};

/// What one plan passes on to the next.
struct PlanMemory {
  Collectors collectors = {};
  /// Where the copy of each stream has started, or why that is unknown. Before each plan, the
  /// caller adds the streams that streams_to_start() returns.
  std::map<Definitions::Key, Result<LastCopy>> streams = {};
  /// Since when each private exchange at the destination has been without its queue.
  std::map<Definitions::Key, TimePoint> unbound_since = {};
};

struct MigrationPlan {
  PlanMemory memory;
  /// All routes of each virtual host that exists on both brokers.
  std::map<std::string, std::vector<ShovelRoute>> routes;
  /// Why the messages of a selected queue are not taken, for each such queue.
  std::map<Definitions::Key, std::string> obstacles;
  CollectorPlan at_source;
  std::vector<Definitions::Key> exchanges_to_delete;  // in RabbitMQ
  std::vector<std::string> notes;                     // for the operator; later plans repeat them
};

/// Returns true if `settings.moved_patterns` select the queue. A wildcard does not select a retry
/// queue, which has a TTL and a dead-letter exchange, because moving a message restarts its TTL.
bool is_selected_as_moved(const PlanSettings& settings, const EffectiveSettings& source,
                          const Definitions::Key& queue);

/// Returns the AmqpTarget::origin of the copies of RabbitMQ's streams.
std::string rabbitmq_origin(const PlanSettings& settings);

/// Returns the selected streams that this run is not copying yet, and that no other run is copying.
std::vector<Definitions::Key> streams_to_start(const BrokerView& source, const PlanMemory& memory);

/// Returns the routes that the shovels must have now, and the changes that those need.
MigrationPlan plan_migration(const PlanSettings& settings, const BrokerView& source,
                             const BrokerView& destination, const PlanMemory& memory,
                             TimePoint now);

/// Returns the private exchanges that no moved message can refer to. Requires current counts.
///
/// An application may publish a retry to the exchange from which it has received a message, also
/// after it has acknowledged that message. So an exchange stays while its queue has a consumer.
std::vector<Definitions::Key> unused_private_exchanges(const BrokerView& broker);

}  // namespace segue::cli
