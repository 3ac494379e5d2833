#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "cli/migration/migration_plan.h"
#include "cli/migration/rabbitmq_cluster.h"
#include "cli/migration/segue_cluster.h"
#include "cli/shovel/shovel_group.h"

namespace segue::cli {

/// Copies the definitions and moves the messages between RabbitMQ and Segue, in one direction. It
/// observes both brokers, and sets the shovels' routes from what it sees. See
/// docs/decisions/0080-messages-follow-consumers.md. Not thread-safe.
class Migration {
 public:
  struct Options {
    Selection selection;
    PlanSettings plan;  // the run sets `consumer_tag`
    BrokerUrl source;   // for AMQP
    BrokerUrl destination;
    bool statistics_lag = false;  // at the source
    v1::ClusterStatusOk segue_status;
  };

  /// The references must outlive this object.
  Migration(Console& console, RabbitMqCluster& rabbitmq, SegueCluster& segue, Options options);

  Result<BrokerView> read_source();
  /// Like read_source(), but corrects RabbitMQ's statistics, which lag by seconds, with the current
  /// counts of its queues. While following, the shovels do that themselves.
  Result<BrokerView> read_current_source();
  /// Leaves out the auto-delete queues of the source's subscribers. They declare their own at the
  /// destination, where a copy would collect messages forever. Also leaves out the MQTT sessions
  /// that are in use, whose subscriptions can still change.
  Definitions definitions_to_import(const BrokerView& source);
  Broker& destination() { return destination_; }
  /// Prints the notes that were not printed before.
  void print_new(const std::vector<DefinitionNote>& notes);
  void print_import(const Imported& imported, bool dry_run);

  /// Migrates, and prints the results. Returns the exit code, unless it fails at the start or
  /// cannot check the results.
  Result<int> run();

 private:
  /// Reads both brokers, imports new objects, and brings the routes up to date.
  Status update();
  /// Updates the counts in the view of the broker at `url`. Returns false if the view has lacked a
  /// consumer.
  Result<bool> recount(BrokerView& view, const BrokerUrl& url);
  Status import_new(Definitions definitions);
  void carry_out(MigrationPlan plan);
  Status change_source(const CollectorPlan& plan);
  /// Deletes the private exchanges in RabbitMQ that are no longer needed, and reports the others.
  Status delete_private_exchanges();
  void report_failure(const Status& failure);
  /// Repeats update() when it is due, and reports failures and RabbitMQ's clients.
  void follow();
  /// Completes the shovels' results with what the source reports. Returns false if those reports
  /// may still be out of date.
  bool check_results(const BrokerView& source, ShovelGroup::Results& results) const;

  Console& console_;
  RabbitMqCluster& rabbitmq_;
  SegueCluster& segue_;
  Options options_;
  Broker& source_;
  Broker& destination_;
  const std::shared_ptr<PublishRate> rate_;
  SystemClock clock_;
  ShovelGroup shovels_{console_};

  bool is_complete_ = true;  // no object or client is left out or refused
  std::set<std::string> printed_;
  /// The objects that the destination has had. An application may have deleted them there since.
  std::set<std::string> imported_;
  std::map<std::string, int> reads_;  // how many consecutive reads have found each other object
  /// Since when each auto-delete queue has been without a consumer. Unset before the first read.
  std::optional<std::map<Definitions::Key, TimePoint>> idle_since_;
  PlanMemory memory_;
  std::map<Definitions::Key, std::string> obstacles_;  // of the last plan
  bool has_started_ = false;
  TimePoint next_update_{};
  TimePoint next_client_list_{};
  std::string last_failure_;
  std::optional<std::set<RabbitMqCluster::Client>> listed_clients_;
};

}  // namespace segue::cli
