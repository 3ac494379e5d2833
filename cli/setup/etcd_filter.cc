#include "cli/setup/etcd_filter.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <memory>
#include <sstream>

#include "cli/setup/bundle.h"
#include "cli/setup/machine.h"
#include "cli/setup/setup_files.h"
#include "common/base/utf8.h"
#include "common/config/config_values.h"
#include "common/zmq/name_lookup.h"

namespace segue::cli {

namespace {

constexpr const char* kFilterFile = "/etc/systemd/system/segue-etcd.service.d/networks.conf";

std::vector<std::string> words_of(const std::string& text) {
  std::istringstream words(text);
  return {std::istream_iterator<std::string>(words), {}};
}

std::vector<std::string> name_servers() {
  std::vector<std::string> servers;
  std::ifstream file("/etc/resolv.conf");
  for (std::string line; std::getline(file, line);) {
    // A link-local address ends with the name of its interface.
    const std::vector<std::string> words = words_of(line.substr(0, line.find('%')));
    if (words.size() >= 2 && words[0] == "nameserver" && IpAddress::parse(words[1]))
      servers.push_back(words[1]);
  }
  return servers;
}

/// Returns the addresses of `host`, except those of loopback, which Debian gives its own name.
std::vector<IpAddress> outside_addresses(const std::string& host) {
  const Result<std::vector<std::string>> found = NameLookup::system_resolver(host);
  std::vector<IpAddress> addresses;
  for (const std::string& text : found ? *found : std::vector<std::string>()) {
    const std::optional<IpAddress> address = IpAddress::parse(text);
    if (address && !is_local_endpoint(make_address("tcp://", text, "1")))
      addresses.push_back(*address);
  }
  return addresses;
}

}  // namespace

Result<std::vector<IpNetwork>> parse_networks(const std::string& text) {
  std::vector<IpNetwork> networks;
  for (const std::string& word : words_of(text)) {
    const std::optional<IpNetwork> network = IpNetwork::parse(word);
    if (!network) return unexpected_value("an IP address or a network such as 10.0.0.0/24", word);
    networks.push_back(*network);
  }
  return networks;
}

Status check_etcd_networks(const ClusterConfig& config, const std::string& networks) {
  SEGUE_ASSIGN_OR_RETURN(allowed, parse_networks(networks));
  if (allowed.empty()) return {};
  const auto is_allowed = [&list = allowed](const IpAddress& address) {
    return std::ranges::any_of(list, [&](const IpNetwork& one) { return one.contains(address); });
  };
  for (const NodeConfig& node : config.nodes) {
    const std::string host = host_of(node.endpoint);
    const std::vector<IpAddress> addresses = outside_addresses(host);
    if (addresses.empty() || std::ranges::any_of(addresses, is_allowed)) continue;
    return {
        Code::kPreconditionFailed,
        fmt::format("node {} on {} has the address {}, but etcd would admit only {}. Every node "
                    "is a client of etcd, so run `segue cluster init` again with an "
                    "--etcd-network for each of their networks",
                    node.id, printable(host), addresses.front().text(),
                    fmt::join(words_of(networks), ", "))};
  }
  return {};
}

Status install_etcd_filter(const std::string& networks) {
  std::error_code ignored;  // replace_file() reports a missing directory
  if (words_of(networks).empty()) {
    if (!std::filesystem::remove(kFilterFile, ignored)) return {};
    return systemctl({"daemon-reload"});
  }
  const std::string settings = fmt::format(
      "# Written by `segue cluster install`.\n[Service]\nIPAddressDeny=any\n"
      "IPAddressAllow=localhost {}\n# The name servers.\nIPAddressAllow=localhost {}\n",
      fmt::join(words_of(networks), " "), fmt::join(name_servers(), " "));
  if (const Result<std::string> old = read_setup_file(kFilterFile); old && *old == settings)
    return {};
  std::filesystem::create_directories(std::filesystem::path(kFilterFile).parent_path(), ignored);
  SEGUE_RETURN_IF_ERROR(replace_file(kFilterFile, settings, 0644));
  return systemctl({"daemon-reload"});
}

bool has_etcd_filter() {
  return may_exist(kFilterFile);
}

bool has_handshake_fault(const std::string& program) {
  const std::unique_ptr<FILE, int (*)(FILE*)> output(
      ::popen((program + " --version 2>/dev/null").c_str(), "re"), ::pclose);
  char line[256];
  while (output != nullptr && std::fgets(line, sizeof line, output.get()) != nullptr) {
    unsigned minor = 0;
    unsigned patch = 0;
    if (std::sscanf(line, "Go Version: go1.%u.%u", &minor, &patch) < 1) continue;
    return minor < 21 || (minor == 21 && patch < 8) || (minor == 22 && patch == 0);
  }
  return false;
}

}  // namespace segue::cli
