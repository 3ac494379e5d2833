#include "cli/setup/cluster_layout.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "cli/setup/bundle.h"
#include "common/config/config_values.h"
#include "common/config/listeners.h"

namespace segue::cli {

namespace {

constexpr std::size_t kEtcdMembers = 3;
// Listens on all interfaces, with IPv4 and IPv6. A host's own name would not do, because Debian
// resolves it to a loopback address.
constexpr const char* kAllInterfaces = "::";

/// Returns a setting as text. YAML reads an id such as 1 as a number.
std::string setting_text(const JsonValue& value) {
  return value.is_string() ? value.get<std::string>() : value.dump();
}

std::string member_host(const JsonValue& member) {
  return host_of(setting_text(member["endpoint"]));
}

std::string listen_key(const ListenerType& type) {
  return fmt::format("{}_listen", type.name);
}

/// Returns the keys of the listeners at which clients need no password. They must never become
/// reachable from more places than before.
std::set<std::string> anonymous_listeners(const JsonValue& config) {
  std::set<std::string> keys;
  for (const ListenerType& type : listener_types()) {
    const JsonValue::json_pointer user(fmt::format("/{}/anonymous_user", type.protocol));
    if (config.contains(user) && !config[user].is_null() && config[user] != "")
      keys.insert(listen_key(type));
  }
  return keys;
}

/// Returns true if a listener's address exists on only one machine.
bool is_machine_address(const std::string& address) {
  if (address.empty() || address.starts_with("ipc://") || address.find('$') != std::string::npos)
    return false;
  const std::string host = host_of(address);
  return host != "0.0.0.0" && host != "::" && !is_local_endpoint(make_address("tcp://", host, "1"));
}

/// Moves a router or node to `host`. Keeps its port, or uses `default_port` if it has none. Does
/// not change the listeners in `kept`.
void move_member(JsonValue& member, const std::string& host, const std::string& default_port,
                 const std::set<std::string>& kept = {}) {
  const std::string endpoint = setting_text(member["endpoint"]);
  const std::string port = endpoint.starts_with("tcp://") ? port_of(endpoint) : default_port;
  member["endpoint"] = make_address("tcp://", host, port);
  member["listen"] = make_address("tcp://", kAllInterfaces, port);
  for (auto& [key, value] : member.items()) {
    if (!key.ends_with("_listen") || kept.contains(key)) continue;
    const std::string address = setting_text(value);
    const bool is_wildcard = address.starts_with("0.0.0.0:") || address.starts_with("[::]:");
    if (!is_wildcard && !is_machine_address(address)) continue;
    value = make_address(key == "plain_listen" ? "tcp://" : "", kAllInterfaces, port_of(address));
  }
}

void set_default(JsonValue& section, const char* key, const JsonValue& value) {
  if (section[key].is_null()) section[key] = value;
}

}  // namespace

std::vector<std::string> machine_hosts(const JsonValue& config) {
  std::vector<std::string> hosts;
  for (const JsonValue& node : config["nodes"]) hosts.push_back(member_host(node));
  return hosts;
}

void place_single_broker(JsonValue& config, const ClusterConfig& broker, const std::string& host) {
  JsonValue& router = config["routers"][0];
  const std::set<std::string> anonymous = anonymous_listeners(config);
  move_member(router, host, "5680", anonymous);
  for (const ListenerConfig& listener : enabled_listeners(broker.routers.front())) {
    if (anonymous.contains(listen_key(listener))) continue;
    router[listen_key(listener)] = make_address("", kAllInterfaces, port_of(listener.address));
    if (listener.tls) continue;
    // Each protocol in use also gets its listener with TLS.
    const ListenerType& secure = listener_type(fmt::format("{}s", listener.name));
    set_default(router, listen_key(secure).c_str(),
                make_address("", kAllInterfaces, std::to_string(secure.port)));
  }

  JsonValue& node = config["nodes"][0];
  move_member(node, host, "7411");
  // In one process, the node's queues could also use the router's share of the memory.
  const std::uint64_t node_limit = broker.nodes.front().memory_limit;
  const std::uint64_t router_limit = broker.routers.front().memory_limit;
  if (node_limit != kAutoMemoryLimit && router_limit != kAutoMemoryLimit)
    node["memory_limit"] = format_size(node_limit + router_limit);
}

void add_listeners(JsonValue& config, std::string_view protocol) {
  for (JsonValue& router : config["routers"]) {
    for (const ListenerType& type : listener_types()) {
      if (type.protocol != protocol) continue;
      set_default(router, listen_key(type).c_str(),
                  make_address("", kAllInterfaces, std::to_string(type.port)));
    }
  }
}

void size_memory(JsonValue& config, std::uint64_t machine_bytes) {
  const std::uint64_t quarter = (machine_bytes / 4) >> 20 << 20;  // rounded down to MiB
  for (JsonValue& node : config["nodes"]) node["memory_limit"] = format_size(2 * quarter);
  for (JsonValue& router : config["routers"]) router["memory_limit"] = format_size(quarter);
}

void add_cluster_settings(JsonValue& config) {
  set_default(config["security"], "cluster_key_file", "cluster.key");
  set_default(config["security"], "router_key_file", "router.key");
  config["security"]["require_login"] = true;
  set_default(config["tls"], "certificate_file", kMachineFile);
  set_default(config["tls"], "key_file", kMachineFile);
  JsonValue& replication = config["replication"];
  if (setting_text(replication["factor"]) == "1") replication.erase("factor");
  set_default(replication, "factor", 3);
  if (replication["etcd"].contains("endpoints")) return;
  replication["etcd"] = {{"endpoints", JsonValue::array()},
                         {"ca_file", kAuthorityFile},
                         {"certificate_file", kMachineFile},
                         {"key_file", kMachineFile}};
}

void add_machine(JsonValue& config, const std::string& host, const std::set<std::string>& retired) {
  std::set<std::string> used = retired;
  for (const char* list : {"routers", "nodes"}) {
    for (const JsonValue& member : config[list]) used.insert(setting_text(member["id"]));
  }
  std::size_t number = config["nodes"].size() + 1;
  while (used.contains(fmt::format("n{}", number)) || used.contains(fmt::format("r{}", number)))
    ++number;
  const std::set<std::string> anonymous = anonymous_listeners(config);
  for (const char* list : {"routers", "nodes"}) {
    JsonValue member = config[list].front();
    member["id"] = fmt::format("{}{}", list[0], number);
    member.erase("zone");
    member.erase("data_dir");
    for (const std::string& key : anonymous) {
      if (member.contains(key) && is_machine_address(setting_text(member[key]))) member.erase(key);
    }
    move_member(member, host, list[0] == 'r' ? "5680" : "7411", anonymous);
    config[list].push_back(std::move(member));
  }
}

void remove_machine(JsonValue& config, const std::string& host, std::set<std::string>& retired) {
  for (const char* list : {"routers", "nodes"}) {
    std::erase_if(config[list].get_ref<JsonValue::array_t&>(), [&](const JsonValue& member) {
      if (member_host(member) != host) return false;
      retired.insert(setting_text(member["id"]));
      return true;
    });
  }
  if (config.contains("catalog") && retired.contains(setting_text(config["catalog"]["leader"])))
    config.erase("catalog");
}

bool has_own_etcd(const JsonValue& config) {
  const JsonValue::json_pointer certificate("/replication/etcd/certificate_file");
  return config.contains(certificate) && config[certificate] == kMachineFile;
}

void choose_etcd_members(JsonValue& config) {
  const std::vector<std::string> hosts = machine_hosts(config);
  JsonValue& endpoints = config["replication"]["etcd"]["endpoints"];
  JsonValue::array_t members;
  for (const JsonValue& url : endpoints) {
    if (std::ranges::count(hosts, host_of(setting_text(url))) > 0) members.push_back(url);
  }
  for (const std::string& host : hosts) {
    const JsonValue url = make_address("https://", host, kEtcdClientPort);
    if (members.size() < kEtcdMembers && std::ranges::count(members, url) == 0)
      members.push_back(url);
  }
  endpoints = std::move(members);
}

std::vector<JsonValue*> file_settings(JsonValue& config) {
  std::vector<JsonValue*> paths;
  for (auto& [key, value] : config.items()) {
    if (value.is_object()) std::ranges::copy(file_settings(value), std::back_inserter(paths));
    if (key != "definitions" && !key.ends_with("_file")) continue;
    // Iterating over a single value yields that value.
    for (JsonValue& path : value) {
      if (path.is_string()) paths.push_back(&path);
    }
  }
  return paths;
}

}  // namespace segue::cli
