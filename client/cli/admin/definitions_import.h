#pragma once

#include <cstddef>
#include <deque>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "client/cli/admin/cluster_definitions.h"
#include "common/definitions/definitions.h"

namespace segue::cli {

/// Imports a definitions file by creating the objects that the cluster lacks. Requests are
/// pipelined in dependency order. Not thread-safe.
class DefinitionsImport {
 public:
  struct Options {
    bool update = false;   // update differing objects in place where possible
    bool dry_run = false;  // only predict which objects the cluster would refuse
  };

  DefinitionsImport(Console& console, VhostSessions& sessions, Options options)
      : console_(console), sessions_(sessions), options_(options) {}

  /// Determines which objects in `wanted` are missing from `current` or differ from it.
  void plan(const Definitions& wanted, const Definitions& current);
  /// Creates or updates the objects that plan() selected, stopping early on a fatal error or an
  /// interrupt. Calls `on_refusal` for each refused object. A dry run validates the changes locally
  /// instead of sending them, and ignores the cluster's queue limit.
  void run(
      const std::function<void(const std::string& object, const std::string& why)>& on_refusal);

  std::size_t equal() const { return equal_; }
  std::size_t created() const { return created_; }
  std::size_t changed() const { return changed_; }
  const std::vector<std::pair<std::string, std::string>>& refusals() const { return refusals_; }
  /// Returns the number of objects left unprocessed by a failure or an interrupt.
  std::size_t not_done() const { return jobs_.size() - created_ - changed_ - refusals_.size(); }
  /// Returns the error that aborted the import, if any.
  const std::optional<client::Error>& failure() const { return failure_; }
  /// Returns the exit code if a connection failed to open. The error has already been printed.
  const std::optional<int>& exit_code() const { return exit_code_; }

 private:
  using Reply = std::function<client::Status()>;  // blocks until the reply arrives
  struct Job {
    DefinedObject wanted;
    /// Describes how the cluster's object differs from `wanted`. Empty if the cluster has no such
    /// object.
    std::string difference;
    bool exists() const { return !difference.empty(); }
  };

  void dry_run();
  /// Returns an error if the job can be refused without contacting the cluster.
  std::optional<client::Error> check_locally(const Job& job) const;
  /// Sends the job's request. Returns nullopt if its virtual host cannot be reached.
  std::optional<Reply> send(const Job& job);
  void finished(const Job& job, const client::Status& status);
  bool stopped() const;

  Console& console_;
  VhostSessions& sessions_;
  Options options_;
  std::vector<Job> jobs_;
  CatalogState catalog_;
  std::set<std::string> vhosts_;  // existing virtual hosts
  std::size_t equal_ = 0;
  std::size_t created_ = 0;
  std::size_t changed_ = 0;
  std::vector<std::pair<std::string, std::string>> refusals_;
  std::function<void(const std::string&, const std::string&)> on_refusal_;
  std::optional<client::Error> failure_;
  std::optional<int> exit_code_;
};

}  // namespace segue::cli
