#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "client/operator_calls.h"
#include "common/base/status.h"
#include "segue/client.h"

namespace segue::bench {

/// Waits until every node is connected and every shard is served and not moving. Fails if a move
/// was given up.
Result<v1::ClusterStatusOk> wait_until_settled(client::Connection& connection);

/// Requests `change`, and returns the cluster's state once the resulting moves have finished.
Result<v1::ClusterStatusOk> change_and_wait(client::Connection& connection,
                                            const v1::ClusterChange& change);

/// Returns a queue name that starts with `prefix` and hashes to `shard`.
std::string queue_on_shard(const v1::ClusterStatusOk& cluster, std::uint32_t shard,
                           const std::string& prefix);

/// Returns one queue name for each node, on the node's highest shard.
std::vector<std::string> queue_on_each_node(const v1::ClusterStatusOk& cluster);

}  // namespace segue::bench
