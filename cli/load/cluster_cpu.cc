#include "cli/load/cluster_cpu.h"

#include <algorithm>

#include "cli/local_cluster/child_process.h"
#include "common/process/machine.h"

namespace segue::cli {

std::map<std::string, pid_t> cluster_processes(const v1::ClusterStatusOk& cluster) {
  const std::string here = machine_name();
  std::map<std::string, pid_t> processes;
  const auto add = [&](const std::string& id, std::uint32_t pid, const std::string& machine) {
    if (pid == 0 || here.empty() || machine != here) return;
    // A segue-server is both a router and a node. It counts once, under the router's id.
    const auto is_same = [&](const auto& other) { return other.second == static_cast<pid_t>(pid); };
    if (std::ranges::none_of(processes, is_same)) processes[id] = static_cast<pid_t>(pid);
  };
  for (const v1::RouterDescription& router : cluster.routers()) {
    add(router.id(), router.pid(), router.machine());
  }
  for (const v1::NodeDescription& node : cluster.nodes())
    add(node.id(), node.pid(), node.machine());
  return processes;
}

std::map<std::string, double> cluster_cpu_seconds(const std::map<std::string, pid_t>& processes) {
  std::map<std::string, double> seconds;
  for (const auto& [id, pid] : processes) {
    if (const auto used = process_cpu_seconds(pid)) seconds[id] = *used;
  }
  return seconds;
}

}  // namespace segue::cli
