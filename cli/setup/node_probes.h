#pragma once

#include <string>
#include <vector>

#include "common/base/status.h"
#include "common/config/config.h"
#include "segue/v1/peer.pb.h"

namespace segue::cli {

inline constexpr const char* kRestartTogetherAdvice =
    "install the same package on every machine, stop segue.target on all of them, and then start "
    "it on all; see docs/how-to/restart-and-upgrade.md#upgrade-all-at-once";

struct ProbedNode {
  std::string id;
  std::string version;            // its member_version(), or empty if it has not answered
  Result<v1::PeerHelloOk> reply;  // see NodeProbe::poll()
};

/// Shakes hands with each node, as a router would. Blocks for up to 2 s for each silent one.
std::vector<ProbedNode> probe_nodes(const ClusterConfig& config, const CurveKeys& cluster_keys);

}  // namespace segue::cli
