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

/// A cluster of one router (r1) and one node (n1) that confirms after fsync and uses a temporary
/// data directory. Not thread-safe.
class TestBed {
 public:
  /// Starts the programs found in the directory `binaries`, without waiting until they are ready.
  /// `storage` is YAML that is appended to the configuration, which ends in that section.
  static Result<std::unique_ptr<TestBed>> start(const std::string& directory,
                                                const std::string& binaries,
                                                const std::string& storage = "");
  ~TestBed();

  const std::string& router() const { return router_; }
  const std::string& directory() const { return scratch_.path(); }
  cli::LocalCluster& cluster() { return *cluster_; }

 private:
  explicit TestBed(const std::string& directory) : scratch_(directory) {}

  ScratchDirectory scratch_;
  std::string router_;
  std::unique_ptr<cli::LocalCluster> cluster_;
};

}  // namespace segue::bench
