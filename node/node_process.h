#pragma once

#include <memory>
#include <string>

#include "common/metrics/histogram.h"
#include "common/service/service_loop.h"
#include "common/zmq/listener.h"
#include "common/zmq/zmq_socket.h"
#include "node/base/exit_codes.h"
#include "node/base/peer/local_links.h"
#include "node/catalog/catalog_fetcher.h"
#include "node/node.h"
#include "node/node_platform.h"
#include "node/startup_policy.h"

namespace segue::node {

/// With fewer file descriptors, a node could not even create its sockets and open its log.
inline constexpr std::uint64_t kMinDescriptors = 64;
/// The file descriptors that incoming connections must leave for data files.
inline constexpr std::uint64_t kStorageDescriptors = 512;

/// Runs a Node on the operating system: owns its sockets, and performs the startup steps that block
/// on other nodes. Must be created, run and destroyed on the loop's thread.
class NodeProcess final : public Service, private NodePlatform {
 public:
  /// The referenced objects must outlive this one.
  NodeProcess(Node::Environment environment, ServiceLoop& loop);

  /// Recovers the data, loads the catalog and starts listening. On error, sets `failure` to the
  /// process's exit code.
  Status start(const StartupPolicy& policy, ExitCode& failure);
  /// Replaces the catalog with another node's copy. Call instead of start(). Without `accept_loss`,
  /// fails if the data directory is empty or anything would be discarded.
  Status recover(bool accept_loss, ExitCode& failure);
  /// Closes the links, and logs that the node has stopped. Call once is_finished() is true.
  void finish();

  // ---- These require a successful start() or recover(). After recover(), running the service only
  // saves the result.

  void run_iteration() override;
  Duration idle_time() const override;
  /// A second call skips the checkpoints, so that the next start replays the WAL.
  void stop(int signal) override;
  bool is_finished() const override { return node_.reactor().is_finished(); }
  Status reload(const ClusterConfig& config) override;
  void on_memory_measured(MemoryUse use) override;
  /// Returns the memory that the node counts for messages.
  std::uint64_t load_bytes() const override { return node_.memory().message_bytes(); }
  std::string why_not_ready() override;
  std::unique_ptr<metrics::Snapshot> snapshot() override;

  /// Returns true if this node is the catalog leader.
  bool leads_catalog() { return node_.catalog().leads(); }
  /// Keeps all disk writes off the loop's thread. See DiskLog::stop_writing_inline().
  void stop_writing_inline() { node_.disk().stop_writing_inline(); }
  /// Returns true if only one of the node's threads, such as the WAL thread, has woken the event
  /// loop, so that no socket has input.
  bool was_woken_alone() const {
    return poller_.ready().size() == 1 && poller_.ready()[0].fd == wakeup_.fd() &&
           poller_.sockets_are_idle();
  }
  LocalLinks& local_links() { return local_links_; }

 private:
  ServerTransport& server() override { return local_links_; }
  std::unique_ptr<LinkTransport> connect(const std::string& endpoint) override;
  Result<storage::OpenedDisk> open_disk(storage::DiskOptions options,
                                        const ShardsReady& shards_ready,
                                        const Replay& replay) override;
  Result<PackedEntries> peek_catalog(const std::string& path) override;
  Result<std::unique_ptr<storage::CatalogDb>> open_catalog(const std::string& path) override;

  Status open_data(const StartupPolicy& policy);
  Status recover_data(bool accept_loss);
  CatalogFetcher catalog_fetcher();
  /// Waits between attempts to fetch the catalog. If the cluster has refused this node, passes
  /// `reason` on to everyone who connects, so that `segue node add` can report it.
  void pause_first_start(const Status& reason, Duration duration);
  /// Binds the listener, unless it is already bound or has no address.
  Status bind();
  Status listen();
  /// Follows changes of the members and users, and updates `readiness_problem_`.
  void check_cluster();
  /// Records that the node has left its cluster, so that it never starts a new one by accident.
  void note_removal();
  std::unique_ptr<RecordStore> open_record_store(const ClusterConfig& config) override;

  const ClusterConfig& config_;
  const NodeConfig& self_;
  storage::FileSystem& files_;
  const Clock& system_clock_;
  Random& random_;
  Logger& log_;
  ServiceLoop& loop_;
  Poller& poller_;
  ZmqContext context_;
  Wakeup wakeup_;
  Listener listener_;
  ZmqServerTransport remote_links_{listener_};
  LocalLinks local_links_{remote_links_};
  bool bound_ = false;
  bool accepts_loss_ = false;
  bool is_busy_ = true;
  bool has_seen_users_ = false;
  TimePoint next_check_{};
  std::string readiness_problem_;  // as of the last check
  metrics::Histogram wal_syncs_;
  Node node_;
};

}  // namespace segue::node
