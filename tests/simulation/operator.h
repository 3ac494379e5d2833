#pragma once

#include <deque>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <utility>

#include "tests/simulation/client.h"
#include "tests/simulation/cluster.h"

namespace segue::simulation {

/// The client that declares queues, changes the cluster and watches its status.
class Operator final : public Client {
 public:
  using QueueTest = std::function<bool(const v1::QueueDescription&)>;

  Operator(World& world, Network& network, Ledger& ledger, Cluster& cluster)
      : Client(world, network, ledger, "operator"), cluster_(cluster) {}

  /// These requests are made in order, and each is repeated until it succeeds.
  void declare(const QueuePlan& queue);
  void pause(const QueuePlan& queue, bool paused);
  void change(const v1::ClusterChange& change);
  void ask(const v1::Request& request) { requests_.push_back(request); }
  bool is_idle() const { return requests_.empty(); }
  /// Return the reply to the last of these requests, and its message bodies.
  const v1::Reply& reply() const { return reply_; }
  const std::string& bodies() const { return bodies_; }

  /// Returns the last error of these requests, or an empty string if there has been none.
  const std::string& refusal() const { return refusal_; }

  /// Starts making random changes, including ones that must be refused.
  void start_changes();
  void stop_changes() { restless_ = false; }
  /// From now on, runs the equivalent of `segue cluster recover` whenever a node asks for it.
  void start_recovering() { recovers_ = true; }
  /// Returns true if the latest status showed all members up, no move or drain in progress, and
  /// every shard led by its home.
  bool sees_stable_cluster() const { return stable_; }
  /// Starts polling the queues, or stops if `expected` is null. Call after the last publish.
  void watch_queues(QueueTest expected);
  /// Returns true once all queues were as expected in consecutive listings. One is not enough,
  /// because it can miss a dead letter that travels between two nodes.
  bool sees_expected_queues() const { return good_listings_ >= 2; }

 private:
  Duration act() override;
  /// Runs the command again, which starts with no knowledge of the catalog.
  void on_attempt_failed() override { catalog_index_ = 0; }
  void on_frame(const v1::RouterFrame& frame, std::string_view bodies) override;
  void send_next_request();
  void poll_status();
  void recover_records();
  void on_status(const v1::ClusterStatusOk& status);
  void on_queues(const v1::Reply& reply);
  v1::ClusterChange random_change(const v1::ClusterStatusOk& status);
  void change_at_random(const v1::ClusterStatusOk& status);
  static void add(SimulatedNode& joiner, v1::ClusterChange& change);
  void cancel_moves();
  void try_change(const v1::ClusterChange& change);

  Cluster& cluster_;
  std::deque<v1::Request> requests_;
  // For each queue name, the number of pause requests that may still take effect, because they got
  // no reply or failed with CATALOG_UNAVAILABLE.
  std::map<std::string, int> pauses_in_doubt_;
  TimePoint rests_until_{};  // makes no random change before then
  bool restless_ = false;
  bool stable_ = false;
  bool recovers_ = false;
  v1::Reply reply_;
  std::string bodies_;
  std::string refusal_;
  QueueTest expected_;
  int good_listings_ = 0;
};

}  // namespace segue::simulation
