#pragma once

#include <functional>
#include <memory>
#include <string>

#include "common/base/clock.h"
#include "common/config/config.h"
#include "common/process/logging.h"
#include "storage/io/file_system.h"

namespace segue::node {

/// Makes the decisions before a node runs that depend on whether it can turn to etcd and to other
/// replicas. A node without the replication settings has only its own data directory.
class StartupPolicy {
 public:
  /// Waits between attempts to reach etcd.
  using Pause = std::function<void(const Status& reason, Duration duration)>;

  /// `config` must outlive the result.
  static std::unique_ptr<StartupPolicy> create(const ClusterConfig& config);
  virtual ~StartupPolicy() = default;

  /// Returns true if `node` must not start without the configured definitions files.
  virtual bool needs_definitions(const std::string& node) const = 0;
  /// Returns true if etcd has records of this cluster, but the node's catalog is empty or predates
  /// them. May block until etcd answers.
  virtual bool has_missed_replication(const NodeConfig& node, storage::FileSystem& files,
                                      Logger& log, const Pause& pause) const = 0;
  /// Empties the data directory of a stopped node, so that its next start rebuilds all its
  /// replicas. The files are kept in a subdirectory. `reason` is for the log.
  ///
  /// First blocks until etcd shows that `node` is in no shard's in-sync set. Returns false, and
  /// changes nothing, if the cluster is not replicated or that does not happen within 20 failure
  /// timeouts. Also returns false after logging an I/O error.
  virtual bool discard_damaged_data(const NodeConfig& node, const std::string& reason,
                                    storage::FileSystem& files, const Clock& clock,
                                    Logger& log) const = 0;
  /// Returns what the operator should do about damage that keeps `node` from starting.
  virtual std::string damage_advice(const NodeConfig& node) const = 0;
};

}  // namespace segue::node
