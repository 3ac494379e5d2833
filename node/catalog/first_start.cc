#include "node/catalog/first_start.h"

#include <fmt/format.h>

#include <set>

#include "common/catalog/membership.h"
#include "common/config/config_values.h"
#include "common/text/host_port.h"

namespace segue::node {

bool has_no_data(storage::FileSystem& files, const NodeConfig& node) {
  return !files.exists(node.data_dir + "/wal") && !files.exists(node.data_dir + "/shards") &&
         !files.exists(node.data_dir + "/catalog.db");
}

bool has_removed_marker(storage::FileSystem& files, const NodeConfig& node) {
  return files.exists(node.marker_path("removed"));
}

Status lost_data_error(const NodeConfig& node, const std::string& evidence) {
  return Status(
      Code::kInvalidConfig,
      fmt::format(
          "data directory {} is empty, but {}. Check that its volume is mounted and readable, or "
          "restore a backup with `segue restore`. To give up the messages of node {}, run it once "
          "with --accept-data-loss (docs/how-to/recover-the-catalog.md)",
          node.data_dir, evidence, node.id));
}

Result<std::optional<FetchedCatalog>> check_first_start(storage::FileSystem& files,
                                                        const NodeConfig& node, bool leads,
                                                        CatalogFetcher& fetcher,
                                                        const CatalogFetcher::Pause& pause) {
  if (const std::string marker = node.marker_path("started"); files.exists(marker)) {
    return lost_data_error(node, marker + " shows that it was in use");
  }
  // The leader does not wait for other nodes, because in a new cluster they wait for the leader. A
  // removed node has an outdated configuration, so it must neither create nor confirm a new
  // cluster.
  const bool removed = has_removed_marker(files, node);
  Result<FetchedCatalog> existing = leads && !removed ? fetcher.fetch_any() : fetcher.wait(pause);
  if (!existing) return std::optional<FetchedCatalog>();
  if (removed && existing->state.awaits(node.id)) {
    return Status(
        Code::kInvalidConfig,
        fmt::format(
            "node {} was removed from its cluster, but node {} has the catalog of a new cluster "
            "that includes it. Stop both nodes, or delete {} to join the new cluster",
            node.id, existing->node, node.marker_path("removed")));
  }
  if (catalog_leader_id(existing->state, leads ? node.id : "") == node.id) {
    return lost_data_error(
        node, fmt::format("node {} already has the cluster's catalog", existing->node));
  }
  if (existing->state.expects_data_on(node.id)) {
    return lost_data_error(node, "the catalog shows that this node owns shards and has run before");
  }
  return leads ? std::optional(std::move(existing).value()) : std::nullopt;
}

Status check_new_cluster(const ClusterConfig& config) {
  std::set<std::string> hosts;
  for (const NodeConfig& node : config.nodes) {
    if (!is_local_endpoint(node.endpoint)) hosts.insert(host_of(node.endpoint));
  }
  if (config.replication.is_factor_stated || hosts.size() < 2) return {};
  return {Code::kNotAllowed,
          fmt::format(
              "cannot create a cluster on {} hosts, because the configuration does not set "
              "replication.factor. Set it to 3 to survive the loss of a disk "
              "(docs/how-to/replicate.md), or to 1 to keep one copy of each message. If the "
              "cluster already exists, check this node's volume, and start the other nodes first",
              hosts.size())};
}

Status write_start_marker(storage::FileSystem& files, const NodeConfig& node) {
  const std::string marker = node.marker_path("started");
  if (files.exists(marker)) return {};
  SEGUE_RETURN_IF_ERROR(files.remove(node.marker_path("removed")));
  SEGUE_RETURN_IF_ERROR(files.open(marker, storage::OpenMode::kReadWrite).status());
  return files.sync_directory(storage::parent_of(marker));
}

Status write_removed_marker(storage::FileSystem& files, const NodeConfig& node) {
  const std::string marker = node.marker_path("removed");
  SEGUE_RETURN_IF_ERROR(files.open(marker, storage::OpenMode::kReadWrite).status());
  SEGUE_RETURN_IF_ERROR(files.remove(node.marker_path("started")));
  return files.sync_directory(storage::parent_of(marker));
}

}  // namespace segue::node
