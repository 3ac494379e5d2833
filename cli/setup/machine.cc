#include "cli/setup/machine.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <grp.h>
#include <netdb.h>
#include <pwd.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <fstream>

#include "cli/local_cluster/child_process.h"
#include "cli/setup/bundle.h"
#include "common/config/listeners.h"

namespace segue::cli {

namespace {

std::vector<std::string> tcp_ports(const std::vector<std::string>& addresses) {
  std::vector<std::string> ports;
  for (const std::string& address : addresses) {
    if (!address.empty() && !address.starts_with("ipc://") && port_of(address) != "0")
      ports.push_back(port_of(address));
  }
  return ports;
}

}  // namespace

Variables read_variables(const std::string& path) {
  Variables variables;
  std::ifstream file(path);
  for (std::string line; std::getline(file, line);) {
    const std::size_t equals = line.find('=');
    if (line.starts_with('#') || equals == std::string::npos) continue;
    std::string value = line.substr(equals + 1);
    if (value.starts_with('"') || value.starts_with('\''))
      value = value.substr(1, value.size() - 2);
    variables[line.substr(0, equals)] = value;
  }
  return variables;
}

Variables service_variables() {
  Variables variables = read_variables("/etc/default/segue");
  variables.merge(read_variables(installed_path(kEnvironmentFile)));
  return variables;
}

Result<ServiceUser> enter_service_environment() {
  if (::geteuid() != 0) return Status(Code::kAccessRefused, "run this command with sudo");
  const passwd* const account = ::getpwnam("segue");
  if (account == nullptr || ::chdir("/var/lib/segue") != 0) {
    return Status(Code::kPreconditionFailed,
                  "the user segue or /var/lib/segue is missing; install Segue's Debian package");
  }
  for (const auto& [name, value] : service_variables()) ::setenv(name.c_str(), value.c_str(), 1);
  return ServiceUser{account->pw_uid, account->pw_gid};
}

AsServiceUser::AsServiceUser(const ServiceUser& user) {
  SEGUE_CHECK(::setgroups(0, nullptr) == 0 && ::setegid(user.gid) == 0 && ::seteuid(user.uid) == 0);
}

AsServiceUser::~AsServiceUser() {
  SEGUE_CHECK(::seteuid(0) == 0 && ::setegid(0) == 0);
}

Status systemctl(std::vector<std::string> arguments) {
  arguments.insert(arguments.begin(), {"systemctl", "--quiet"});
  SEGUE_ASSIGN_OR_RETURN(process, ChildProcess::start({"/usr/bin/env", arguments, ""}));
  std::optional<ChildProcess::End> end;
  while (!end) end = process.wait(-1);
  if (end->exit_code == 0) return {};
  return {Code::kPreconditionFailed,
          fmt::format("`{}` failed; run `sudo segue doctor`, and `sudo journalctl -u 'segue-*'`",
                      fmt::join(arguments, " "))};
}

bool is_own_host(const std::string& host) {
  addrinfo* found = nullptr;
  if (::getaddrinfo(host.c_str(), nullptr, nullptr, &found) != 0) return false;
  bool is_own = false;
  for (const addrinfo* address = found; address != nullptr; address = address->ai_next) {
    const int socket = ::socket(address->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    is_own |= ::bind(socket, address->ai_addr, address->ai_addrlen) == 0;
    ::close(socket);
  }
  ::freeaddrinfo(found);
  return is_own;
}

std::vector<std::string> listen_ports(const RouterConfig& router) {
  std::vector<std::string> addresses = {router.listen, router.plain_listen, router.metrics_listen};
  for (const ListenerConfig& listener : enabled_listeners(router))
    addresses.push_back(listener.address);
  return tcp_ports(addresses);
}

std::vector<std::string> listen_ports(const NodeConfig& node) {
  return tcp_ports({node.listen, node.metrics_listen});
}

Result<bool> check_port(const std::string& port, uid_t uid) {
  constexpr unsigned kListening = 0x0A;
  std::vector<uid_t> owners;
  // Each line has a socket's local address and port, state and owner; see proc(5).
  for (const char* table : {"/proc/net/tcp", "/proc/net/tcp6"}) {
    std::ifstream sockets(table);
    for (std::string line; std::getline(sockets, line);) {
      unsigned number = 0;
      unsigned state = 0;
      uid_t owner = 0;
      if (std::sscanf(line.c_str(), "%*s %*[^:]:%x %*s %x %*s %*s %*s %u", &number, &state,
                      &owner) == 3 &&
          state == kListening && std::to_string(number) == port) {
        owners.push_back(owner);
      }
    }
  }
  if (owners.empty() || std::ranges::count(owners, uid) > 0) return !owners.empty();
  const passwd* const account = ::getpwuid(owners.front());
  return Status(Code::kResourceError,
                fmt::format("a program of the user {} listens on port {}; find it with `sudo ss "
                            "-ltnp` and stop it, or choose another port in cluster.yaml",
                            account ? account->pw_name : std::to_string(owners.front()), port));
}

std::vector<std::string> configured_files(const ClusterConfig& config) {
  const EtcdConfig& etcd = config.replication.etcd;
  std::vector<std::string> paths = {config.security.router_key_file,
                                    config.security.client_keys_file,
                                    config.tls.certificate_file,
                                    config.tls.key_file,
                                    config.tls.client_ca_file,
                                    config.oauth.keys_file,
                                    config.oauth.ca_file,
                                    etcd.ca_file,
                                    etcd.certificate_file,
                                    etcd.key_file};
  std::ranges::copy(config.security.cluster_key_files, std::back_inserter(paths));
  std::ranges::copy(config.definitions, std::back_inserter(paths));
  std::erase(paths, "");
  std::ranges::sort(paths);
  paths.erase(std::unique(paths.begin(), paths.end()), paths.end());
  return paths;
}

}  // namespace segue::cli
