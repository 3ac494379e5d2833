#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "common/config/config.h"
#include "common/process/process_load.h"
#include "common/zmq/node_link.h"
#include "node/base/peer/link_server.h"
#include "node/cluster/replication/record_store.h"
#include "storage/api/disk_data_center.h"
#include "storage/catalog/catalog_db.h"

namespace segue::node {

/// Gives a Node its sockets, storage threads and database. Implemented by NodeProcess and by the
/// simulator. Reactor thread only.
class NodePlatform {
 public:
  using ShardsReady =
      std::function<Status(storage::DiskDataCenter&, std::vector<storage::RecoveredShard>)>;
  using Replay = std::function<Status(const storage::ReplayedRecord&)>;

  virtual ~NodePlatform() = default;

  /// Returns the transport on which peers reach this node.
  virtual ServerTransport& server() = 0;
  /// Returns an unopened transport to `endpoint`. Its frames wake the event loop.
  virtual std::unique_ptr<LinkTransport> connect(const std::string& endpoint) = 0;
  /// See storage::open_disk_data_center(). The platform sets `options.wakeup`.
  virtual Result<storage::OpenedDisk> open_disk(storage::DiskOptions options,
                                                const ShardsReady& shards_ready,
                                                const Replay& replay) = 0;
  /// See CatalogDb::peek().
  virtual Result<PackedEntries> peek_catalog(const std::string& path) = 0;
  /// See CatalogDb::open().
  virtual Result<std::unique_ptr<storage::CatalogDb>> open_catalog(const std::string& path) = 0;
  /// Returns a client of the etcd cluster in `config`. Its results wake the event loop.
  virtual std::unique_ptr<RecordStore> open_record_store(const ClusterConfig& config) = 0;
  /// Returns how busy the process has been since the previous call.
  virtual ProcessLoad take_load() = 0;
};

}  // namespace segue::node
