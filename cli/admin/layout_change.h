#pragma once

#include <string>

#include "segue/v1/client.pb.h"

namespace segue::cli {

/// Returns true if a shard or the catalog leadership is moving, or is about to move. Leaves out an
/// automatic move of replicas while the catalog has no leader, because it can then neither end nor
/// be cancelled.
bool layout_is_changing(const v1::ClusterStatusOk& cluster);

/// Returns true if an automatic move has yet to hand its shard over.
bool can_cancel_automatic_move(const v1::ClusterStatusOk& cluster);

/// Returns true if a shard is led away from its home or has a surplus replica, as after a cancelled
/// move or when a node has been added. Its record will then change again.
bool replicas_are_settling(const v1::ClusterStatusOk& cluster);

/// Describes the first shard or catalog leadership that has moved between two reports of one
/// cluster, or the first change of replicas or nodes. Returns an empty string if there is none.
std::string layout_change(const v1::ClusterStatusOk& before, const v1::ClusterStatusOk& after);

}  // namespace segue::cli
