#include "cli/local_cluster/local_etcd.h"

#include <fmt/core.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <sstream>

#include "common/config/config.h"

namespace segue::cli {

namespace {

Result<std::string> find_etcd() {
  std::istringstream path(process_environment()("PATH").value_or("/usr/bin"));
  for (std::string directory; std::getline(path, directory, ':');) {
    const std::string program = directory + "/etcd";
    if (::access(program.c_str(), X_OK) == 0) return program;
  }
  return Status(Code::kResourceError,
                "a replicated cluster needs etcd 3.4 or later, but there is no `etcd` in $PATH; on "
                "Debian or Ubuntu, install it with `sudo apt-get install etcd-server`");
}

}  // namespace

Result<std::unique_ptr<LocalEtcd>> LocalEtcd::prepare(const std::string& data_dir) {
  const Result<std::string> program = find_etcd();
  if (!program) return program.status();
  std::unique_ptr<LocalEtcd> etcd(new LocalEtcd);
  SEGUE_RETURN_IF_ERROR(etcd->reserve_port());
  etcd->command_.program = *program;
  etcd->command_.arguments = {
      "--data-dir=" + directory(data_dir), "--listen-client-urls=" + etcd->url_,
      "--advertise-client-urls=" + etcd->url_, "--auto-compaction-retention=1h",
      // The only member has no peers, and starts serving after one election timeout.
      "--listen-peer-urls=http://127.0.0.1:0", "--heartbeat-interval=50", "--election-timeout=250"};
  return etcd;
}

LocalEtcd::~LocalEtcd() {
  if (socket_ >= 0) ::close(socket_);
}

// A bound socket that does not listen lets etcd bind the port too. It keeps the kernel from giving
// the port to another program while etcd starts or restarts.
Status LocalEtcd::reserve_port() {
  socket_ = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t size = sizeof address;
  const int on = 1;
  if (socket_ < 0 || ::bind(socket_, reinterpret_cast<sockaddr*>(&address), size) != 0 ||
      ::getsockname(socket_, reinterpret_cast<sockaddr*>(&address), &size) != 0 ||
      ::setsockopt(socket_, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0) {
    return Status(Code::kIoError,
                  fmt::format("no free port on 127.0.0.1 for etcd: {}", std::strerror(errno)));
  }
  url_ = fmt::format("http://127.0.0.1:{}", ntohs(address.sin_port));
  return Status::ok();
}

}  // namespace segue::cli
