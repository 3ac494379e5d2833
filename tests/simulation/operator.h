#pragma once

#include <deque>

#include "tests/simulation/client.h"
#include "tests/simulation/cluster.h"

namespace segue::simulation {

/// The client that declares queues, changes the cluster and watches its status.
class Operator final : public Client {
 public:
  Operator(World& world, Network& network, Ledger& ledger, Cluster& cluster)
      : Client(world, network, ledger, "operator"), cluster_(cluster) {}

  /// These requests are made in order, and each is repeated until it succeeds.
  void declare(const QueuePlan& queue);
  void change(const v1::ClusterChange& change);
  bool is_idle() const { return requests_.empty(); }

  /// Starts making random changes, including ones that must be refused.
  void start_changes();
  void stop_changes() { restless_ = false; }
  /// Returns true if the latest status showed all members up, and no move or drain in progress.
  bool sees_stable_cluster() const { return stable_; }
  /// Starts polling the queues. Call after the last publish.
  void watch_queues() { watches_queues_ = true; }
  /// Returns true once consecutive listings have shown no message. One is not enough, because it
  /// can miss a dead letter that travels between two nodes.
  bool sees_empty_queues() const { return empty_listings_ >= 2; }

 private:
  Duration act() override;
  void on_status(const v1::ClusterStatusOk& status);
  void on_queues(const v1::Reply& reply);
  v1::ClusterChange random_change(const v1::ClusterStatusOk& status);
  void cancel_moves();
  void try_change(const v1::ClusterChange& change);

  Cluster& cluster_;
  std::deque<v1::Request> requests_;
  bool restless_ = false;
  bool stable_ = false;
  bool watches_queues_ = false;
  int empty_listings_ = 0;
};

}  // namespace segue::simulation
