#include "common/config/config_security.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <algorithm>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/utf8.h"
#include "common/config/config_values.h"
#include "common/config/listeners.h"
#include "common/process/text_file.h"
#include "common/zmq/curve_keys.h"
#include "common/zmq/key_file.h"

namespace segue {
namespace {

Status exposed_listener(std::string_view id, std::string_view listen, std::string_view remedy) {
  return {Code::kInvalidConfig,
          fmt::format(
              "{} would listen on {}, beyond loopback, without protection; {} (see "
              "docs/how-to/secure-a-cluster.md), or accept the risk with 'security.insecure: true'",
              id, listen, remedy)};
}

Status check_etcd_password(const EtcdConfig& etcd) {
  constexpr std::string_view kHttp = "http://";
  if (etcd.password.empty()) return {};
  for (const std::string& url : etcd.endpoints) {
    if (!url.starts_with(kHttp) || is_local_endpoint("tcp://" + url.substr(kHttp.size()))) continue;
    return {Code::kInvalidConfig,
            fmt::format("replication.etcd.password would be sent to {} unencrypted; use https:// "
                        "(see docs/how-to/replicate.md), or accept the risk with "
                        "'security.insecure: true'",
                        url)};
  }
  return {};
}

}  // namespace

Status check_exposure(const ClusterConfig& config) {
  const SecurityConfig& security = config.security;
  if (security.insecure) return {};
  const auto check_listener = [&](const auto& server, bool has_key, const char* key) -> Status {
    if (is_local_endpoint(server.listen) || (has_key && security.require_login)) return {};
    std::string missing = has_key ? "" : key;
    if (!security.require_login)
      missing += fmt::format("{}security.require_login", has_key ? "" : " and ");
    return exposed_listener(server.id, server.listen, "set " + missing);
  };
  for (const RouterConfig& router : config.routers) {
    SEGUE_RETURN_IF_ERROR(
        check_listener(router, !security.router_key_file.empty(), "security.router_key_file"));
    if (!router.plain_listen.empty() && !is_local_endpoint(router.plain_listen)) {
      return exposed_listener(router.id, router.plain_listen, "remove plain_listen");
    }
    for (const ListenerConfig& listener : enabled_listeners(router)) {
      if (security.require_login || is_local_endpoint("tcp://" + listener.address)) continue;
      return exposed_listener(router.id, listener.address, "set security.require_login");
    }
  }
  for (const NodeConfig& node : config.nodes) {
    if (node.listen.empty()) continue;
    SEGUE_RETURN_IF_ERROR(
        check_listener(node, !security.cluster_key_files.empty(), "security.cluster_key_file"));
  }
  return check_etcd_password(config.replication.etcd);
}

std::vector<OpenLogin> logins_without_secret(const ClusterConfig& config,
                                             const RouterConfig& router) {
  std::vector<OpenLogin> logins;
  bool is_exposed = !is_local_endpoint(router.listen);
  for (const ListenerConfig& listener : enabled_listeners(router)) {
    if (listener.tls && listener.protocol != "http" && config.tls.require_client_certificate)
      continue;
    const bool is_local = is_local_endpoint("tcp://" + listener.address);
    is_exposed |= !is_local;
    const std::string_view user = anonymous_user(config, listener.protocol);
    if (user.empty()) continue;
    const std::string login = fmt::format("logs in at {}_listen {} as {}, without a password",
                                          listener.name, listener.address, in_quotes(user));
    if (!is_local) {
      logins.push_back(
          {"anyone who can connect " + login,
           fmt::format("remove {}.anonymous_user, or listen on 127.0.0.1", listener.protocol)});
    } else if (listener.websocket != nullptr &&
               std::ranges::count(listener.websocket(config).allowed_origins, "*") > 0) {
      logins.push_back(
          {"any web page " + login,
           fmt::format("list only your own origins in {}.allowed_origins", listener.protocol)});
    }
  }
  if (is_exposed && config.security.allow_remote_guest) {
    logins.push_back({"if the user 'guest' has its usual password, anyone who can connect logs in",
                      "create another user, and remove security.allow_remote_guest"});
  }
  if (is_exposed && !config.security.require_login && !config.oauth.enabled()) {
    logins.push_back({"while the cluster has no users, anyone who can connect is an administrator",
                      "set security.require_login"});
  }
  return logins;
}

void warn_of_open_node_ports(const ClusterConfig& config, Logger& log) {
  if (!config.security.cluster_key_files.empty()) return;
  std::vector<std::string_view> open;
  for (const NodeConfig& node : config.nodes) {
    if (node.listen.empty()) continue;
    if (!node.listen.starts_with("ipc://") || node.listen.starts_with("ipc://@"))
      open.push_back(node.listen);
  }
  if (open.empty()) return;
  log.warn(
      "node_port_open",
      {{"listen", fmt::format("{}", fmt::join(open, " "))},
       {"advice",
        "the cluster has users, but any process that can connect to a node can become "
        "administrator; set security.cluster_key_file (see docs/how-to/secure-a-cluster.md)"}});
}

Status load_cluster_keys(SecurityConfig& security) {
  CurveKeys& keys = security.cluster_keys;
  for (const std::string& path : security.cluster_key_files) {
    SEGUE_ASSIGN_OR_RETURN(secret, read_secret_key(path));
    if (keys.secret_key.empty()) keys.secret_key = secret;
    keys.peer_keys.push_back(public_key_of(secret));
  }
  return {};
}

Status load_router_keys(SecurityConfig& security) {
  if (security.router_key_file.empty()) return {};
  SEGUE_ASSIGN_OR_RETURN(secret, read_secret_key(security.router_key_file));
  security.router_keys.secret_key = secret;
  if (security.client_keys_file.empty()) return {};
  SEGUE_ASSIGN_OR_RETURN(clients, read_public_keys(security.client_keys_file));
  // Admit the router's own key too, so that health checks on its machine need no other.
  clients.push_back(public_key_of(secret));
  security.router_keys.peer_keys = std::move(clients);
  return {};
}

Status check_etcd_files(const EtcdConfig& etcd) {
  constexpr std::size_t kMaxPemBytes = 4 << 20;
  for (const auto& [key, path] :
       {std::pair("ca_file", etcd.ca_file), std::pair("certificate_file", etcd.certificate_file),
        std::pair("key_file", etcd.key_file)}) {
    if (path.empty()) continue;
    const Result<std::string> text = read_text_file(path, kMaxPemBytes);
    if (text && text->find("-----BEGIN ") != std::string::npos) continue;
    return {Code::kInvalidConfig,
            fmt::format("cannot read replication.etcd.{} '{}': {}", key, path,
                        text ? "it is not in PEM format" : text.status().message())};
  }
  return {};
}

}  // namespace segue
