#pragma once

#include <memory>
#include <string>
#include <vector>

#include "common/base/clock.h"
#include "common/base/random.h"
#include "common/base/running_clock.h"
#include "common/config/config.h"
#include "common/net/listener.h"
#include "common/process/logging.h"
#include "node/catalog/catalog_fetcher.h"
#include "node/catalog/catalog_start.h"
#include "node/catalog/node_catalog.h"
#include "node/dead_letter/dead_letter_links.h"
#include "node/host/memory_data_center.h"
#include "node/peer/link_server.h"
#include "node/peer_dispatch.h"
#include "storage/api/disk_data_center.h"
#include "storage/io/file_system.h"

namespace segue::node {

/// The kind of startup failure, which determines the exit code.
enum class StartFailure { kDataDirectory, kStorage, kNetwork };

/// Assembles a node process: recovers its data, loads the catalog, listens for peers and runs the
/// event loop. Must be created, run and destroyed on the reactor thread.
class Node {
 public:
  struct Environment {
    const ClusterConfig& config;
    std::string id;                                // this node's id in `config`
    std::vector<DefinitionsDocument> definitions;  // applied at startup on the catalog leader
    ZmqContext& context;
    storage::FileSystem& files;
    ShutdownSignals& signals;
    const Clock& clock;
    Random& random;
    Logger& log;
  };

  /// The objects in `environment` must outlive the node.
  explicit Node(Environment environment);
  ~Node();
  Node(const Node&) = delete;
  Node& operator=(const Node&) = delete;

  /// Recovers the data, loads the catalog and starts listening. On error, `failure` tells which
  /// part of startup failed.
  Status start(StartFailure& failure);
  /// Replaces the catalog with another node's copy. Call instead of start(). Without `accept_loss`,
  /// fails if the data directory is empty or anything would be discarded.
  Status recover(bool accept_loss, StartFailure& failure);
  /// Runs the event loop until SIGTERM or SIGINT. After recover(), only saves the result.
  void run();

 private:
  Status open_data();
  Status recover_data(bool accept_loss);
  CatalogFetcher catalog_fetcher() const;
  Status open_disk();
  /// Validates the catalog before recovery modifies any file.
  Status check_catalog(const storage::VerifiedLog& log);
  Status load_catalog();
  Status listen();
  NodeCatalog::Options catalog_options();
  LinkServer::Options link_options() const;
  NodeLink::Options outgoing_link() const;
  void connect_dead_letters();
  v1::PeerHello hello() const;

  Environment environment_;
  RunningClock clock_{environment_.clock};
  const NodeConfig& self_;
  const std::uint64_t incarnation_;
  Wakeup wakeup_;
  Poller poller_;
  Listener listener_;
  ZmqServerTransport transport_;
  ZmqLinkTransport leader_transport_;
  LinkServer links_;
  MemoryDataCenter memory_;
  storage::OpenedDisk opened_;
  CatalogStart catalog_start_;
  bool recovering_ = false;
  std::unique_ptr<NodeCatalog> catalog_;
  std::unique_ptr<PeerDispatch> dispatch_;
  std::unique_ptr<DeadLetterLinks> dead_letters_;
};

}  // namespace segue::node
