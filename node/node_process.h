#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "common/base/random.h"
#include "common/service/service_loop.h"
#include "node/base/exit_codes.h"
#include "node/startup_policy.h"

namespace segue {
class LinkTransport;
}

namespace segue::node {

struct DefinitionsDocument;

/// With fewer file descriptors, a node could not even create its sockets and open its log.
inline constexpr std::uint64_t kMinDescriptors = 64;
/// The file descriptors that incoming connections must leave for data files.
inline constexpr std::uint64_t kStorageDescriptors = 512;

/// Runs a Node on the operating system: owns its sockets, and performs the startup steps that block
/// on other nodes. Must be created, run and destroyed on the loop's thread.
///
/// The parts are hidden in the .cc file, so that a program need not compile the node's headers.
class NodeProcess : public Service {
 public:
  /// Requires that `config` lists `id`. The catalog leader applies `definitions` at startup. The
  /// other referenced objects must outlive the result.
  static std::unique_ptr<NodeProcess> create(const ClusterConfig& config, const std::string& id,
                                             std::vector<DefinitionsDocument>&& definitions,
                                             storage::FileSystem& files, Random& random,
                                             ServiceLoop& loop);

  /// Recovers the data, loads the catalog and starts listening. On error, sets `failure` to the
  /// process's exit code.
  virtual Status start(const StartupPolicy& policy, ExitCode& failure) = 0;
  /// Replaces the catalog with another node's copy. Call instead of start(). Without `accept_loss`,
  /// fails if the data directory is empty or anything would be discarded.
  virtual Status recover(bool accept_loss, ExitCode& failure) = 0;
  /// Closes the links, and logs that the node has stopped. Call once is_finished() is true.
  virtual void finish() = 0;

  // ---- These and the functions of Service require a successful start() or recover(). After
  // recover(), running the service only saves the result.

  /// Returns true if this node is the catalog leader.
  virtual bool leads_catalog() = 0;
  /// Keeps all disk writes off the loop's thread. See DiskLog::stop_writing_inline().
  virtual void stop_writing_inline() = 0;
  /// Returns true if only one of the node's threads, such as the WAL thread, has woken the event
  /// loop, so that no socket has input.
  virtual bool was_woken_alone() const = 0;
  /// Returns a function that connects a peer in this process to the node. See LocalLinks.
  virtual std::function<std::unique_ptr<LinkTransport>()> local_connector() = 0;
  /// These return true if frames of such peers wait for the node, or for the peer.
  virtual bool has_local_requests() const = 0;
  virtual bool has_local_replies() const = 0;
};

}  // namespace segue::node
