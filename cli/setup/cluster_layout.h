#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <vector>

#include "common/config/config.h"
#include "common/json/reader/json_input.h"

namespace segue::cli {

// These functions edit a valid cluster configuration in the form that parse_yaml() returns, and
// leave all unrelated settings as they are. A machine is a host with one node, and usually one
// router. They do no I/O.

/// Returns the host of each node.
std::vector<std::string> machine_hosts(const JsonValue& config);

/// Turns a single broker into the first machine of a cluster, at `host`. `broker` is the parsed
/// form of `config`. Opens the listeners for clients to the network, and adds TLS listeners. Leaves
/// those of a protocol with an anonymous_user as they are.
void place_single_broker(JsonValue& config, const ClusterConfig& broker, const std::string& host);

/// Gives every router the protocol's listeners that it lacks, on all interfaces.
void add_listeners(JsonValue& config, std::string_view protocol);

/// Gives every node half of a machine's memory, and every router a quarter. The rest is left for
/// etcd and the operating system.
void size_memory(JsonValue& config, std::uint64_t machine_bytes);

/// Adds what `config` lacks of these: keys, required logins, the routers' certificate, and
/// replication with three copies.
void add_cluster_settings(JsonValue& config);

/// Adds a node and a router on `host`, with the settings of the first ones. Their ids are new, and
/// not among the `retired` ones.
void add_machine(JsonValue& config, const std::string& host, const std::set<std::string>& retired);

/// Removes the node and the router on `host`, and adds their ids to `retired`.
void remove_machine(JsonValue& config, const std::string& host, std::set<std::string>& retired);

/// Returns true if the machines run the etcd members, and false if the operator provides an etcd.
bool has_own_etcd(const JsonValue& config);

/// Drops the etcd members of removed machines, and chooses further machines until three have one.
void choose_etcd_members(JsonValue& config);

/// Returns the values in `config` that name a file, such as a key or a definitions file.
std::vector<JsonValue*> file_settings(JsonValue& config);

}  // namespace segue::cli
