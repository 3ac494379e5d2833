#pragma once

// Answers questions about the queues of one BrokerView, such as where their dead letters go. No
// I/O.

#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/migration/broker.h"

namespace segue::cli {

/// Merges a broker's policies into its queues and exchanges.
class EffectiveSettings {
 public:
  /// `view` must outlive this object.
  explicit EffectiveSettings(const BrokerView& view);

  /// Returns a definition without arguments if the queue is unknown.
  v1::QueueDefinition queue(const Definitions::Key& key) const;
  /// Returns "" if the exchange has no alternate exchange.
  std::string alternate_exchange(const Definitions::Key& key) const;

 private:
  const BrokerView& view_;
  const CatalogState rules_;
};

/// Searches the paths that dead letters can take. Where it cannot know the routing key or the
/// headers, it assumes that every binding matches.
class DeadLetterPaths {
 public:
  /// `view` must outlive this object.
  explicit DeadLetterPaths(const BrokerView& view);

  /// Returns the names of the queues that the dead letters of `queue` can reach in any number of
  /// steps.
  const std::set<std::string>& targets(const Definitions::Key& queue);
  /// Returns the names of the queues into which `queue` dead-letters a message with this key.
  std::set<std::string> next_queues(const Definitions::Key& queue, const std::string& key);

 private:
  using RoutingKey = std::optional<std::string>;        // unset if it can be any
  using Hop = std::pair<Definitions::Key, RoutingKey>;  // a message that arrives at an exchange
  enum class Depth { kFirstQueues, kAllQueues };

  std::optional<Hop> dead_letter_hop(const Definitions::Key& queue, const RoutingKey& key) const;
  std::set<std::string> search(const Hop& first, Depth depth);
  std::vector<std::string> default_targets(const std::string& vhost, const RoutingKey& key) const;
  bool may_match(const v1::BindingDefinition& binding, const std::string& key) const;

  const BrokerView& view_;
  const EffectiveSettings settings_;
  std::map<Definitions::Key, std::vector<const v1::BindingDefinition*>> bindings_;  // by exchange
  std::map<std::optional<Hop>, std::set<std::string>> targets_;  // the results of targets()
};

using BindingsByQueue = std::map<Definitions::Key, std::vector<v1::BindingDefinition>>;
BindingsByQueue bindings_by_queue(const BrokerView& view);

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

/// Returns true for a queue that one subscriber owns, and whose name no publisher is likely to use.
bool has_generated_name(std::string_view queue);

}  // namespace segue::cli
