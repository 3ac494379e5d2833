#include "common/config/config_reloader.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <signal.h>

#include <algorithm>
#include <array>
#include <optional>
#include <string_view>
#include <utility>
#include <variant>

#include "common/base/check.h"
#include "common/config/config_keys.h"

namespace segue {
namespace {

constexpr auto kReloadedKeys = std::to_array<std::string_view>({
    "storage.free_disk_limit",
    "moves.automatic",
    "limits.max_message_bytes",
    "limits.max_unconfirmed",
    "limits.publish_credit_bytes",
    "limits.delivery_window_bytes",
    "limits.max_sessions",
    "limits.max_sessions_per_user",
    "limits.max_requests_in_flight",
    "limits.max_consumers_per_session",
    "security.cluster_key_file",
    "security.router_key_file",
    "security.client_keys_file",
    "security.trusted_proxies",
    "tls.certificate_file",
    "tls.key_file",
    "tls.ciphers",
    "http.allowed_hosts",
    "tls.client_ca_file",
    "logging.level",
});

/// Returns true if `key` can be reloaded. Some values of such a key still require a restart; see
/// revert_unsafe_changes().
bool is_reloaded(std::string_view key) {
  return key.starts_with("replication.") || key == "nodes[].zone" ||
         std::ranges::count(kReloadedKeys, key) > 0;
}

sigset_t reload_signal() {
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGHUP);
  return signals;
}

/// Returns the element that ConfigKey::field needs, or nullopt if `key` is for the other role.
std::optional<std::size_t> own_element(const ConfigKey& key, const ClusterConfig& config,
                                       const std::string& id) {
  const auto index = [](const auto* own, const auto& all) {
    return own == nullptr ? std::nullopt : std::optional<std::size_t>(own - all.data());
  };
  if (id.empty()) return 0;
  if (key.path.starts_with("routers[]")) return index(config.find_router(id), config.routers);
  if (key.path.starts_with("nodes[]")) return index(config.find_node(id), config.nodes);
  return 0;
}

/// Reverts the edits of reloadable keys whose new values require a restart.
void revert_unsafe_changes(const ClusterConfig& running, const LimitsConfig& at_start,
                           ClusterConfig& edited, ReloadPlan& plan) {
  std::vector<std::string>& need_restart = plan.need_restart;
  // Sockets and flow-control windows were sized for these two limits.
  for (const auto& [key, limit] :
       {std::pair("limits.max_message_bytes", &LimitsConfig::max_message_bytes),
        std::pair("limits.publish_credit_bytes", &LimitsConfig::publish_credit_bytes)}) {
    if (edited.limits.*limit <= at_start.*limit) continue;
    edited.limits.*limit = at_start.*limit;
    need_restart.emplace_back(key);
  }
  if (running.replication.enabled()) {
    if (!edited.replication.enabled()) {
      plan.refusal =
          "replication cannot be turned off; restore replication.etcd.endpoints, and "
          "set replication.factor to 1 to keep one copy of each shard";
    }
    // The leases that other nodes hold rely on this timeout.
    const auto timeout = running.replication.failure_timeout;
    if (std::exchange(edited.replication.failure_timeout, timeout) != timeout) {
      need_restart.emplace_back("replication.failure_timeout");
    }
  }
  // Encryption stays on or off, because the addresses that it protects do not change either.
  const SecurityConfig& before = running.security;
  SecurityConfig& after = edited.security;
  if (before.cluster_key_files.empty() != after.cluster_key_files.empty()) {
    after.cluster_key_files = before.cluster_key_files;
    after.cluster_keys = before.cluster_keys;
    need_restart.emplace_back("security.cluster_key_file");
  }
  if (before.router_key_file.empty() != after.router_key_file.empty()) {
    after.router_key_file = before.router_key_file;
    after.client_keys_file = before.client_keys_file;
    after.router_keys = before.router_keys;
    need_restart.emplace_back("security.router_key_file");
  }
}

/// Returns true if `key` names key files whose contents differ.
bool has_other_keys(std::string_view key, const SecurityConfig& a, const SecurityConfig& b) {
  if (key == "security.cluster_key_file")
    return a.cluster_keys.peer_keys != b.cluster_keys.peer_keys;
  if (key == "security.router_key_file")
    return a.router_keys.secret_key != b.router_keys.secret_key;
  return key == "security.client_keys_file" && a.router_keys.peer_keys != b.router_keys.peer_keys;
}

/// Copies the value of a key, and returns true if it was different.
bool copy_field(const ConfigField& from, const ConfigField& to) {
  return std::visit(
      [&]<typename T>(T* value) { return std::exchange(*std::get<T*>(to), *value) != *value; },
      from);
}

/// Copies the reloadable settings without moving `to`'s other members, which are referenced.
void copy_reloaded(ClusterConfig& from, ClusterConfig& to) {
  for (const ConfigKey& key : config_keys()) {
    if (std::ranges::count(kReloadedKeys, key.path) == 0) continue;
    copy_field(key.field(from, 0), key.field(to, 0));
  }
  to.replication = from.replication;
  for (NodeConfig& node : to.nodes) {
    if (const NodeConfig* edited = from.find_node(node.id)) node.zone = edited->zone;
  }
  to.security.cluster_keys = from.security.cluster_keys;
  to.security.router_keys = from.security.router_keys;
}

}  // namespace

ReloadPlan plan_reload(const ClusterConfig& running, ClusterConfig edited,
                       const LimitsConfig& at_start, const std::string& id) {
  ReloadPlan plan{running};
  if (running.find_router(id) != nullptr) edited.replication = running.replication;
  revert_unsafe_changes(running, at_start, edited, plan);
  ClusterConfig scratch = running;
  for (const ConfigKey& key : config_keys()) {
    const auto from = own_element(key, edited, id);
    const auto to = own_element(key, scratch, id);
    if (!from || !to) continue;
    if (copy_field(key.field(edited, *from), key.field(scratch, *to)) ||
        has_other_keys(key.path, running.security, edited.security)) {
      (is_reloaded(key.path) ? plan.applied : plan.need_restart).emplace_back(key.path);
    }
  }
  copy_reloaded(edited, plan.config);
  return plan;
}

void ConfigReloader::block_signal() {
  const sigset_t signals = reload_signal();
  SEGUE_CHECK(::pthread_sigmask(SIG_BLOCK, &signals, nullptr) == 0);
}

void ConfigReloader::poll(const Apply& apply) {
  const sigset_t signals = reload_signal();
  const timespec no_wait{};
  if (::sigtimedwait(&signals, nullptr, &no_wait) != SIGHUP) return;
  if (const Status reloaded = reload(apply); !reloaded) {
    log_.error("config_not_reloaded",
               {{"reason", reloaded}, {"effect", "all previous settings stay in force"}});
  }
}

Status ConfigReloader::reload(const Apply& apply) {
  SEGUE_ASSIGN_OR_RETURN(edited, load_server_config(role_, arguments_));
  ReloadPlan plan = plan_reload(config_, std::move(edited), at_start_, arguments_.id);
  if (!plan.refusal.empty()) return {Code::kInvalidConfig, arguments_.config + ": " + plan.refusal};
  SEGUE_RETURN_IF_ERROR(apply(plan.config));
  copy_reloaded(plan.config, config_);
  log_.set_level(server_log_level(config_, arguments_));
  const std::string applied = fmt::to_string(fmt::join(plan.applied, ","));
  const std::string need_restart = fmt::to_string(fmt::join(plan.need_restart, ","));
  if (!need_restart.empty()) log_.warn("config_needs_restart", {{"keys", need_restart}});
  log_.audit("config_reloaded", {{"file", arguments_.config}, {"changed", applied}});
  return {};
}

}  // namespace segue
