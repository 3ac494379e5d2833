#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/clock.h"
#include "common/base/random.h"
#include "common/base/running_clock.h"
#include "common/config/config.h"
#include "common/process/logging.h"
#include "node/base/peer/link_server.h"
#include "node/catalog/catalog_fetcher.h"
#include "node/catalog/catalog_start.h"
#include "node/catalog/node_catalog.h"
#include "node/cluster/placement/placement_controller.h"
#include "node/cluster/replication/replicator.h"
#include "node/cluster/single_copy/catalog_placement.h"
#include "node/node_platform.h"
#include "node/peer_dispatch.h"
#include "node/reactor.h"
#include "node/shards/dead_letter/dead_letter_links.h"
#include "node/shards/host/memory_data_center.h"
#include "storage/api/disk_data_center.h"
#include "storage/io/file_system.h"

namespace segue::node {

/// Assembles a node from its parts. It reaches sockets and threads only through NodePlatform, so
/// the same code runs in NodeProcess and in the simulator. Reactor thread only.
class Node {
 public:
  struct Environment {
    const ClusterConfig& config;
    std::string id;                                // this node's id in `config`
    std::vector<DefinitionsDocument> definitions;  // applied at startup
    storage::FileSystem& files;
    const Clock& clock;
    Random& random;
    Logger& log;
    bool joins = false;  // see join()
  };

  /// `platform` and the objects in `environment` must outlive the node.
  Node(Environment environment, NodePlatform& platform);
  ~Node();
  Node(const Node&) = delete;
  Node& operator=(const Node&) = delete;

  /// Declares that the cluster exists and is replicated. The node then never creates a catalog, and
  /// never serves data from before the conversion. Call before start().
  void join() { environment_.joins = true; }
  /// Recovers the data and loads the catalog. Blocks on the disk, but never on another node.
  /// A node with an empty data directory adopts `first_catalog`, if given.
  Status start(std::optional<FetchedCatalog> first_catalog = std::nullopt);
  /// Like start(), but replaces the catalog with `source` and begins a shutdown, which saves the
  /// result. Without `accept_loss`, fails if anything would be discarded.
  Status recover(FetchedCatalog source, bool accept_loss);
  /// Adopts the limits and replication settings of `config` that can change while the node runs.
  /// Requires start().
  void set_limits(const ClusterConfig& config);

  /// These require a successful start() or recover().
  Reactor& reactor() { return *reactor_; }
  const Reactor& reactor() const { return *reactor_; }
  storage::DiskLog& disk() { return *opened_.disk; }
  NodeCatalog& catalog() { return *catalog_; }
  MemoryDataCenter& memory() { return memory_; }
  const MemoryDataCenter& memory() const { return memory_; }
  PlacementController& placement() { return *placement_; }
  Replicator& replicator() { return *replicator_; }
  const LinkServer& links() const { return links_; }
  const LoadMeter& load() const { return load_; }

  /// Returns the options for a link from this node, without the target's id and endpoint.
  NodeLink::Options outgoing_link() const;

 private:
  Status open_disk();
  /// Validates the catalog before recovery modifies any file.
  Status check_catalog(const storage::VerifiedLog& log, const PackedEntries& stored);
  Status load_catalog();
  /// Creates the parts that need both the data and the catalog.
  void assemble();
  NodeCatalog::Options catalog_options();
  /// Compares the definitions with those of the last start, and records this start.
  LastStart record_definitions();
  LinkServer::Options link_options() const;
  void connect_dead_letters();
  void create_placement();
  Status check_replication_settings();
  void configure_replication(const ClusterConfig& config);
  /// If the data directory was restored from a backup, makes its shards and its claims in etcd
  /// wait for a current catalog.
  void distrust_restored_placement();

  Environment environment_;
  NodePlatform& platform_;
  const LinkConnector connect_ = [this](const std::string& endpoint) {
    return platform_.connect(endpoint);
  };
  RunningClock clock_{environment_.clock};
  const NodeConfig& self_;
  const std::uint64_t incarnation_;
  LinkServer links_;
  MemoryDataCenter memory_;
  FenceKeeper fences_;
  LoadMeter load_;
  storage::OpenedDisk opened_;
  CatalogStart catalog_start_;
  bool recovering_ = false;
  std::unique_ptr<NodeCatalog> catalog_;
  std::unique_ptr<CatalogPlacement> placement_store_;
  PlacementRecords etcd_records_{clock_, environment_.random, environment_.log};
  std::unique_ptr<PlacementController> placement_;
  std::unique_ptr<Replicator> replicator_;
  std::unique_ptr<NodeHistory> history_;
  std::unique_ptr<PeerDispatch> dispatch_;
  std::unique_ptr<DeadLetterLinks> dead_letters_;
  std::unique_ptr<Reactor> reactor_;
};

}  // namespace segue::node
