#include "node/catalog/first_start.h"

#include <fmt/core.h>

#include <filesystem>

namespace segue::node {
namespace {

std::string start_marker_path(const NodeConfig& node) {
  std::filesystem::path directory = std::filesystem::absolute(node.data_dir).lexically_normal();
  if (!directory.has_filename()) directory = directory.parent_path();
  return directory.string() + ".started";
}

}  // namespace

bool has_no_data(storage::FileSystem& files, const NodeConfig& node) {
  return !files.exists(node.data_dir + "/wal") && !files.exists(node.data_dir + "/shards") &&
         !files.exists(node.data_dir + "/catalog.db");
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

Status check_first_start(storage::FileSystem& files, const NodeConfig& node, bool leads,
                         CatalogFetcher& fetcher) {
  if (const std::string marker = start_marker_path(node); files.exists(marker)) {
    return lost_data_error(node, marker + " shows that it was in use");
  }
  if (leads) {
    // The leader does not wait for other nodes, because in a new cluster they wait for the leader.
    const Result<FetchedCatalog> existing = fetcher.fetch();
    if (!existing) return {};
    return lost_data_error(
        node, fmt::format("node {} already has the cluster's catalog", existing->node));
  }
  if (!fetcher.wait().state.expects_data_on(node.id)) return {};
  return lost_data_error(node, "the catalog shows that this node owns shards and has run before");
}

Status write_start_marker(storage::FileSystem& files, const NodeConfig& node) {
  const std::string marker = start_marker_path(node);
  if (files.exists(marker)) return {};
  SEGUE_RETURN_IF_ERROR(files.open(marker, storage::OpenMode::kReadWrite).status());
  return files.sync_directory(storage::parent_of(marker));
}

}  // namespace segue::node
