#pragma once

#include <memory>
#include <string>

#include "cli/local_cluster/child_process.h"
#include "common/base/status.h"

namespace segue::cli {

/// The address and the command line of a local cluster's etcd, which has one member. LocalCluster
/// runs the process.
class LocalEtcd {
 public:
  /// Finds etcd in $PATH, and reserves a loopback port until the result is destroyed. Creates no
  /// files. Returns RESOURCE_ERROR if etcd is not installed.
  static Result<std::unique_ptr<LocalEtcd>> prepare(const std::string& data_dir);
  /// Returns the directory in which the etcd of the cluster in `data_dir` stores its data.
  static std::string directory(const std::string& data_dir) { return data_dir + "/etcd"; }

  ~LocalEtcd();
  LocalEtcd(const LocalEtcd&) = delete;
  LocalEtcd& operator=(const LocalEtcd&) = delete;

  const std::string& url() const { return url_; }
  const ChildProcess::Options& command() const { return command_; }

 private:
  LocalEtcd() = default;
  Status reserve_port();

  int socket_ = -1;
  std::string url_;
  ChildProcess::Options command_;
};

}  // namespace segue::cli
