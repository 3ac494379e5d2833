#pragma once

// Distinguishes a node's first start from a start on a lost or unmounted data directory. The
// evidence of an earlier run is kept outside the directory: in the other nodes' catalogs, and in
// the marker file `<data directory>.started`.

#include <optional>
#include <string>

#include "common/base/status.h"
#include "common/config/config.h"
#include "node/catalog/catalog_fetcher.h"
#include "storage/io/file_system.h"

namespace segue::node {

/// Returns true if `node`'s data directory is missing, or has neither messages nor a catalog.
bool has_no_data(storage::FileSystem& files, const NodeConfig& node);
/// Returns true if write_removed_marker() was called, and the node has not started since.
bool has_removed_marker(storage::FileSystem& files, const NodeConfig& node);
/// Returns the INVALID_CONFIG error for an empty data directory. `evidence` completes the sentence
/// "the directory is empty, but ...".
Status lost_data_error(const NodeConfig& node, const std::string& evidence);
/// Returns lost_data_error() if `node` has run before. Writes nothing. Blocks until the leader
/// answers, unless the configuration says that the node `leads` the catalog and it was never
/// removed.
///
/// If the node `leads` but is joining an existing cluster, returns that cluster's catalog. The node
/// must adopt it instead of creating a new one.
Result<std::optional<FetchedCatalog>> check_first_start(storage::FileSystem& files,
                                                        const NodeConfig& node, bool leads,
                                                        CatalogFetcher& fetcher,
                                                        const CatalogFetcher::Pause& pause);
/// Returns NOT_ALLOWED if `config` must not create a new cluster, because its nodes are on several
/// hosts and it does not state the replication factor. Loopback addresses do not count.
Status check_new_cluster(const ClusterConfig& config);
/// Durably creates the marker file, unless it exists.
Status write_start_marker(storage::FileSystem& files, const NodeConfig& node);
/// Replaces the marker file with `<data directory>.removed`. That file keeps `segue up` from
/// starting the node, until write_start_marker() deletes it.
Status write_removed_marker(storage::FileSystem& files, const NodeConfig& node);

}  // namespace segue::node
