#pragma once

#include <memory>
#include <string>

#include "cli/local_cluster/local_cluster.h"
#include "common/base/status.h"

namespace segue::bench {

/// Creates a directory, and deletes it recursively on destruction.
class ScratchDirectory {
 public:
  explicit ScratchDirectory(std::string path);
  ~ScratchDirectory();
  ScratchDirectory(const ScratchDirectory&) = delete;
  ScratchDirectory& operator=(const ScratchDirectory&) = delete;
  const std::string& path() const { return path_; }

 private:
  std::string path_;
};

/// A cluster of a router (r1) and nodes (n1, n2, ...) that confirms after fsync and uses a
/// temporary data directory. Not thread-safe.
class TestBed {
 public:
  /// Starts a router and one node from the directory `binaries`, without waiting for them.
  /// `storage` is YAML that follows the `storage` section, and may add keys to it.
  static Result<std::unique_ptr<TestBed>> start(const std::string& directory,
                                                const std::string& binaries,
                                                const std::string& storage = "");
  /// Like start(), but with up to 254 nodes, which are connected by TCP.
  static Result<std::unique_ptr<TestBed>> start_nodes(const std::string& directory,
                                                      const std::string& binaries,
                                                      std::uint32_t nodes,
                                                      const std::string& storage = "");
  ~TestBed();

  /// Returns the endpoint of r1.
  const std::string& router() const { return router_; }
  const std::string& directory() const { return scratch_.path(); }
  cli::LocalCluster& cluster() { return *cluster_; }
  /// Returns the process id of a router or node, or -1 if it is not running.
  pid_t pid(const std::string& id) const;

 private:
  explicit TestBed(const std::string& directory);
  Status launch(const std::string& binaries, const std::string& yaml);

  ScratchDirectory scratch_;
  std::string router_;
  std::unique_ptr<cli::LocalCluster> cluster_;
};

}  // namespace segue::bench
