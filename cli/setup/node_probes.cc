#include "cli/setup/node_probes.h"

#include <chrono>
#include <memory>

#include "common/zmq/cluster_protocol.h"
#include "common/zmq/node_probe.h"

namespace segue::cli {

std::vector<ProbedNode> probe_nodes(const ClusterConfig& config, const CurveKeys& cluster_keys) {
  ZmqContext context;
  Poller poller;
  const LinkConnector connect = [&](const std::string& endpoint) {
    return std::make_unique<ZmqLinkTransport>(context, poller, endpoint, ZmqSocket::Options(),
                                              &cluster_keys);
  };
  std::vector<ProbedNode> nodes;
  for (const NodeConfig& node : config.nodes) {
    NodeLink::Options options{node.id, node.endpoint, {}};
    options.hello.set_protocol_version(kClusterProtocolVersion);
    options.hello.set_cluster(config.cluster);
    options.hello.set_id("doctor");
    NodeProbe probe(options, connect, SystemClock().now());
    auto reply = probe.poll(SystemClock().now());
    for (; !reply; reply = probe.poll(SystemClock().now()))
      poller.wait(std::chrono::milliseconds(10));
    nodes.push_back({node.id, probe.node_version(), *reply});
  }
  return nodes;
}

}  // namespace segue::cli
