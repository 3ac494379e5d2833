#pragma once

#include <chrono>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "common/base/status.h"
#include "common/config/config.h"

namespace segue {

/// The type of a configuration value.
enum class ConfigType {
  kId,
  kEndpoint,
  kListen,
  kPath,
  kPaths,         // a path or a list of paths
  kSize,          // bytes
  kCount,         // an integer
  kMilliseconds,  // an integer without a unit suffix
  kDuration,      // an integer with a unit suffix, such as 30s
  kBoolean,
  kChoice,
};

/// Points to the ClusterConfig member that stores a key's value.
using ConfigField = std::variant<std::string*, std::uint64_t*, std::uint32_t*,
                                 std::chrono::milliseconds*, bool*, std::vector<std::string>*>;

/// The schema of one configuration key, used for parsing and validation. Tests check it against
/// deploy/cluster.example.yaml and the defaults in ClusterConfig.
struct ConfigKey {
  std::string_view path;  // "limits.max_sessions"; "nodes[].id" for a key of each element
  ConfigType type;
  bool required;
  std::string_view default_text;  // in YAML syntax; empty if `description` gives the default
  std::uint64_t min;              // sizes in bytes, durations in milliseconds
  std::uint64_t max;
  std::string_view choices;  // for kChoice, e.g. "a|b"
  std::string_view description;
  ConfigField (*field)(ClusterConfig& config, std::size_t element);
};

/// Returns all keys in documentation order.
std::span<const ConfigKey> config_keys();

/// Parses `text` and stores it in `config`. `element` is the index for keys under `routers` and
/// `nodes`. A kPaths value is appended. Returns INVALID_CONFIG for an invalid value.
Status set_config_value(const ConfigKey& key, std::string_view text, ClusterConfig& config,
                        std::size_t element);

/// Returns a summary such as "Unit: bytes. From 1KiB to 1GiB. Default: 16MiB."
std::string config_key_facts(const ConfigKey& key);

}  // namespace segue
