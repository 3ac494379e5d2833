#include "cli/local_cluster/local_etcd.h"

#include <unistd.h>

#include <filesystem>
#include <sstream>

#include "common/config/config.h"

namespace segue::cli {

namespace {

Result<std::string> find_etcd() {
  std::istringstream path(process_environment()("PATH").value_or("/usr/bin"));
  for (std::string directory; std::getline(path, directory, ':');) {
    const std::string program = directory + "/etcd";
    if (::access(program.c_str(), X_OK) == 0) return std::filesystem::absolute(program).string();
  }
  return Status(Code::kResourceError,
                "a replicated cluster needs etcd 3.4 or later, but there is no `etcd` in $PATH; on "
                "Debian or Ubuntu, install it with `sudo apt-get install etcd-server`");
}

}  // namespace

Result<LocalEtcd> LocalEtcd::prepare(const std::string& data_dir) {
  SEGUE_ASSIGN_OR_RETURN(program, find_etcd());
  // etcd requires the form host:port, and uses it as a file name in its working directory.
  const std::string socket = "etcd-client:0";
  const std::string peer_socket = "etcd-peer:0";
  LocalEtcd etcd;
  etcd.url = "unix://" + data_dir + "/" + socket;
  etcd.command.program = program;
  etcd.command.directory = data_dir;
  etcd.command.stale_files = {data_dir + "/" + socket, data_dir + "/" + peer_socket};
  etcd.command.arguments = {
      "--data-dir=" + directory(data_dir), "--listen-client-urls=unix://" + socket,
      "--advertise-client-urls=unix://" + socket, "--auto-compaction-retention=1h",
      // The only member has no peers, and starts serving within one election timeout. Shorter
      // intervals, or more threads, would cost CPU time while it is idle.
      "--listen-peer-urls=unix://" + peer_socket, "--heartbeat-interval=200",
      "--election-timeout=1000", "--backend-batch-interval=1s"};
  // etcd would send its own traffic to a proxy in its environment.
  etcd.command.environment = {"GOMAXPROCS=1", "NO_PROXY=*", "no_proxy=*"};
  return etcd;
}

}  // namespace segue::cli
