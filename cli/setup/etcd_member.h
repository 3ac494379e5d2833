#pragma once

// Sets up the members of the etcd that Segue runs itself, in the service segue-etcd. A member has
// the name of its machine's node. See https://etcd.io/docs/v3.4/op-guide/runtime-configuration/

#include <map>
#include <string>

#include "cli/setup/bundle.h"
#include "cli/setup/machine.h"
#include "cli/terminal/console.h"
#include "common/config/config.h"
#include "common/http_client/http_client.h"

namespace segue::cli {

inline constexpr const char* kEtcdDirectory = "/var/lib/segue-etcd";

/// Returns the peer URL of each member, by name.
std::map<std::string, std::string> etcd_members(const ClusterConfig& config);

/// Returns the EnvironmentFile of the member on the machine of `node`. With these settings, a
/// member without data runs join_etcd(), unless start_etcd_member() has prepared its start.
std::string etcd_settings(const ClusterConfig& config, const NodeConfig& node);

/// Returns the options for a request to `etcd` with the nodes' certificate.
HttpOptions etcd_request(const EtcdConfig& etcd);

/// Starts this machine's member. If the other members are running without it, adds it in place of
/// its lost predecessor or of a retired machine's member. Requires that `bundle` is installed.
///
/// Returns PRECONDITION_FAILED if etcd refuses the change, or has a member that `bundle` lacks.
/// Unless `may_found` is set, also fails rather than start a member that could form a new etcd.
Status start_etcd_member(Console& console, const ClusterConfig& config, const Bundle& bundle,
                         const ServiceUser& user, bool may_found);

/// Prepares the start of the member `name`, which has never been healthy. `members` has the peer
/// URL of each, and `others` the client URLs of the rest. If the member has run before, waits for
/// their quorum, and has them accept it under a new identity. If it `has_data` from an earlier
/// attempt, it does not wait for long. Otherwise it reports on `peer_listen`, which is host:port,
/// that it is empty.
///
/// Returns the environment variables for joining them as shell assignments, or an empty string if
/// the member must help to form a new etcd. That requires that all others are empty too, or that
/// one is already forming it, because a silent member may have the only data. Returns
/// CONNECTION_FORCED if it is interrupted, and another error if it cannot listen.
Result<std::string> join_etcd(Console& console, const std::string& name,
                              const std::map<std::string, std::string>& members,
                              const EtcdConfig& others, const std::string& peer_listen,
                              bool has_data);

}  // namespace segue::cli
