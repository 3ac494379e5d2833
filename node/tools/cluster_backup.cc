#include "node/tools/cluster_backup.h"

#include <fmt/core.h>

#include <functional>
#include <set>
#include <utility>

#include "common/catalog/catalog_state.h"
#include "storage/catalog/catalog_db.h"
#include "storage/directory/node_directories.h"

namespace segue::node {

namespace {

using NodeCopier =
    std::function<Result<storage::BackupManifest>(const std::string& from, const std::string& to)>;

/// Returns the directories in `root` of the nodes that were not removed from their cluster. Without
/// any, returns `root` itself, so that the attempt to copy it reports the problem.
std::vector<std::string> nodes_to_copy(storage::FileSystem& files, const std::string& root) {
  auto nodes = storage::find_node_directories(files, root);
  if (!nodes) return {root};
  std::erase_if(*nodes, [&](const std::string& node) { return files.exists(node + ".removed"); });
  return nodes->empty() ? std::vector{root} : *std::move(nodes);
}

/// Copies each of `nodes` from `root` to the same relative path in `target`.
Result<std::vector<CopiedNode>> copy_nodes(storage::FileSystem& files,
                                           const std::vector<std::string>& nodes,
                                           const std::string& root, const std::string& target,
                                           const NodeCopier& copy) {
  std::vector<CopiedNode> copied;
  for (const std::string& node : nodes) {
    std::string to = target + node.substr(root.size());
    auto manifest = copy(node, to);
    if (!manifest) {
      for (const CopiedNode& earlier : copied) (void)storage::remove_tree(files, earlier.directory);
      return manifest.status();
    }
    copied.push_back({std::move(to), *std::move(manifest)});
  }
  return copied;
}

/// Checks that `backups` includes the catalog leader and every shard's owner, according to their
/// newest catalog.
Status check_owners_present(storage::FileSystem& files, const std::string& root,
                            const std::vector<std::string>& backups) {
  std::set<std::string> present;
  PackedEntries newest;
  for (const std::string& backup : backups) {
    SEGUE_ASSIGN_OR_RETURN(manifest, storage::read_backup_manifest(files, backup));
    present.insert(manifest.identity.node_id);
    SEGUE_ASSIGN_OR_RETURN(catalog, storage::CatalogDb::peek(files, backup + "/catalog.db"));
    if (catalog.last_index() > newest.last_index()) newest = std::move(catalog);
  }
  CatalogState state;
  state.reset(newest, newest.last_index());
  std::set<std::string> needed{state.leader().id()};
  for (const v1::ShardPlacement& placement : state.placements()) needed.insert(placement.node());
  for (const std::string& node : needed) {
    if (node.empty() || present.contains(node)) continue;
    return Status(Code::kCorruption,
                  fmt::format("{}: has no backup of node {}. Use a complete backup, or restore "
                              "each subdirectory separately; nothing was restored",
                              root, node));
  }
  return {};
}

}  // namespace

Result<std::vector<CopiedNode>> back_up_nodes(storage::FileSystem& files, const Clock& clock,
                                              const std::string& directory,
                                              const std::string& target,
                                              const storage::BackupProgress& progress) {
  return copy_nodes(files, nodes_to_copy(files, directory), directory, target,
                    [&](const std::string& from, const std::string& to) {
                      return storage::back_up(files, clock, from, to, progress);
                    });
}

Result<std::vector<CopiedNode>> restore_nodes(storage::FileSystem& files, const std::string& source,
                                              const std::string& directory,
                                              const storage::BackupProgress& progress) {
  const std::vector<std::string> backups = nodes_to_copy(files, source);
  if (backups.front() != source)
    SEGUE_RETURN_IF_ERROR(check_owners_present(files, source, backups));
  return copy_nodes(files, backups, source, directory,
                    [&](const std::string& from, const std::string& to) {
                      return storage::restore(files, from, to, progress);
                    });
}

}  // namespace segue::node
