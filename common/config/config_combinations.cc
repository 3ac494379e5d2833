#include <fmt/format.h>
#include <algorithm>
#include <map>

#include "common/config/automatic_moves.h"
#include "common/config/config_reader.h"
#include "common/config/config_values.h"
#include "common/config/listeners.h"
#include "common/text/number_format.h"

namespace segue {
namespace {

// Bytes that flow control charges for each published message in addition to its body (see Publish
// in client.proto).
constexpr std::uint64_t kMessageCost = 64;

/// Reports a configuration value that must be unique but is used twice, such as a node id.
class Duplicates {
 public:
  Duplicates(const ConfigReader& reader, ConfigProblems& problems)
      : reader_(reader), problems_(problems) {}

  void check(const std::string& value, const std::string& path) {
    if (value.empty()) return;  // an empty value was already reported as missing or invalid
    const auto [first, is_new] = first_.emplace(value, path);
    if (is_new) return;
    problems_.add(
        reader_.position(path), path,
        fmt::format("expected a unique value, found {}, which is also {} in line {}",
                    in_quotes(value), first->second, reader_.position(first->second).line));
  }

 private:
  const ConfigReader& reader_;
  ConfigProblems& problems_;
  std::map<std::string, std::string> first_;
};

void check_duplicates(const ConfigReader& reader, const ClusterConfig& config,
                      ConfigProblems& problems) {
  Duplicates ids(reader, problems);
  Duplicates endpoints(reader, problems);
  for (std::size_t i = 0; i < config.routers.size(); ++i) {
    const std::string path = fmt::format("routers[{}]", i);
    ids.check(config.routers[i].id, path + ".id");
    endpoints.check(config.routers[i].endpoint, path + ".endpoint");
  }
  for (std::size_t i = 0; i < config.nodes.size(); ++i) {
    const std::string path = fmt::format("nodes[{}]", i);
    ids.check(config.nodes[i].id, path + ".id");
    endpoints.check(config.nodes[i].endpoint, path + ".endpoint");
  }
}

/// A size and its configuration key.
struct NamedSize {
  std::string path;
  std::uint64_t bytes;
};

/// Checks that two configured sizes satisfy `small + extra <= large`. An error points to the key of
/// `large` if the configuration file sets that key, and otherwise to the key of `small`.
class Fits {
 public:
  Fits(const ConfigReader& reader, ConfigProblems& problems)
      : reader_(reader), problems_(problems) {}

  void check(const NamedSize& small, const NamedSize& large, std::uint64_t extra) {
    if (small.bytes + extra <= large.bytes) return;
    const std::string more = extra > 0 ? fmt::format(" and {} bytes more", extra) : "";
    if (reader_.has(large.path)) {
      problems_.add(reader_.position(large.path), large.path,
                    fmt::format("expected at least {} ({}){}, found {}", small.path,
                                format_size(small.bytes), more, format_size(large.bytes)));
    } else {
      problems_.add(
          reader_.position(small.path), small.path,
          fmt::format("expected at most {} ({}){}, found {}", large.path, format_size(large.bytes),
                      extra > 0 ? fmt::format(" less {} bytes", extra) : "",
                      format_size(small.bytes)));
    }
  }

 private:
  const ConfigReader& reader_;
  ConfigProblems& problems_;
};

void check_sizes(const ConfigReader& reader, const ClusterConfig& config,
                 ConfigProblems& problems) {
  constexpr std::uint64_t kWalRecordRoom = 4096;
  Fits fits(reader, problems);
  const NamedSize message{"limits.max_message_bytes", config.limits.max_message_bytes};
  const NamedSize frame{"limits.max_frame_bytes", config.limits.max_frame_bytes};
  const NamedSize credit{"limits.publish_credit_bytes", config.limits.publish_credit_bytes};
  const NamedSize window{"limits.node_publish_window_bytes",
                         config.limits.node_publish_window_bytes};
  const NamedSize wal_file{"storage.wal_file_bytes", config.storage.wal_file_bytes};
  const NamedSize checkpoint{"storage.checkpoint_wal_bytes", config.storage.checkpoint_wal_bytes};
  const NamedSize reserve{"storage.wal_reserve_bytes", config.storage.wal_reserve_bytes};
  fits.check(message, frame, 0);
  // The largest message must fit in both flow-control limits, or it could never be published.
  fits.check(message, credit, kMessageCost);
  fits.check(message, window, kMessageCost);
  // The messages of one frame are written as one WAL record, and a record cannot span WAL files.
  fits.check(frame, wal_file, kWalRecordRoom);
  fits.check(wal_file, checkpoint, 0);
  fits.check(reserve, checkpoint, 0);
  fits.check(window, {"memory_limit", config.memory_limit}, 0);
  for (std::size_t i = 0; i < config.nodes.size(); ++i) {
    const std::string path = fmt::format("nodes[{}].memory_limit", i);
    if (reader.has(path)) fits.check(window, {path, config.nodes[i].memory_limit}, 0);
  }
}

void check_durations(const ConfigReader& reader, const ClusterConfig& config,
                     ConfigProblems& problems) {
  const TimeoutsConfig& timeouts = config.timeouts;
  if (timeouts.reconnect_min <= timeouts.reconnect_max) return;
  const std::string_view path =
      reader.has("timeouts.reconnect_min") ? "timeouts.reconnect_min" : "timeouts.reconnect_max";
  problems.add(reader.position(path), path,
               fmt::format("expected reconnect_min to be at most reconnect_max, found {} and {}",
                           format_duration(timeouts.reconnect_min),
                           format_duration(timeouts.reconnect_max)));
}

void check_nodes(const ConfigReader& reader, const ClusterConfig& config,
                 ConfigProblems& problems) {
  if (config.nodes.size() > config.shards) {
    const std::string_view path = reader.has("shards") ? "shards" : "nodes";
    problems.add(
        reader.position(path), path,
        fmt::format("expected at least one shard for each node, found {} and {}",
                    counted(config.shards, "shard"), counted(config.nodes.size(), "node")));
  }
  if (!config.nodes.empty() && !config.catalog_leader.empty() &&
      config.find_node(config.catalog_leader) == nullptr) {
    problems.add(reader.position("catalog.leader"), "catalog.leader",
                 fmt::format("expected a node's id ({}), found {}", config.node_ids(),
                             in_quotes(config.catalog_leader)));
  }
}

void check_client_keys(const ConfigReader& reader, ConfigProblems& problems) {
  constexpr std::string_view kClientKeys = "security.client_keys_file";
  if (!reader.has(kClientKeys) || reader.has("security.router_key_file")) return;
  problems.add(reader.position(kClientKeys), kClientKeys,
               "requires security.router_key_file, because only encrypted connections have keys");
}

void check_certificate(const ConfigReader& reader, const ClusterConfig& config,
                       ConfigProblems& problems) {
  if (config.tls.require_client_certificate && !reader.has("tls.client_ca_file")) {
    constexpr std::string_view kRequire = "tls.require_client_certificate";
    problems.add(reader.position(kRequire), kRequire, "requires tls.client_ca_file");
  }
  if (reader.has("tls.certificate_file") && reader.has("tls.key_file")) return;
  for (std::size_t i = 0; i < config.routers.size(); ++i) {
    for (const ListenerConfig& listener : enabled_listeners(config.routers[i])) {
      if (!listener.tls) continue;
      const std::string path = fmt::format("routers[{}].{}_listen", i, listener.name);
      problems.add(reader.position(path), path, "requires tls.certificate_file and tls.key_file");
    }
  }
}

void check_path_prefix(const ConfigReader& reader, std::string_view prefix,
                       ConfigProblems& problems) {
  if (prefix.empty() ||
      (prefix.starts_with('/') && !prefix.ends_with('/') && is_alphanumeric(prefix, "/.-_~") &&
       !prefix.starts_with("//") && prefix != "/api")) {
    return;
  }
  constexpr std::string_view kKey = "http.path_prefix";
  problems.add(reader.position(kKey), kKey,
               "expected a path such as /segue, other than /api and without a final slash, found " +
                   in_quotes(prefix));
}

void check_oauth(const ConfigReader& reader, const OauthConfig& oauth, ConfigProblems& problems) {
  const auto report = [&](std::string_view key, const std::string& text) {
    problems.add(reader.position(key), key, text);
  };
  if (oauth.enabled() && oauth.issuer.empty())
    report("oauth.resource_server_id", "requires oauth.issuer");
  for (const char* key : {"oauth.issuer", "oauth.client_id"}) {
    if (reader.has(key) && !oauth.enabled()) report(key, "requires oauth.resource_server_id");
  }
  if (!oauth.jwks_uri.empty() && !oauth.keys_file.empty())
    report("oauth.keys_file", "excludes oauth.jwks_uri");
  // An issuer that is only compared with a claim need not be a URL.
  const bool visits_issuer =
      (oauth.jwks_uri.empty() && oauth.keys_file.empty()) || !oauth.client_id.empty();
  for (const auto& [key, url] : {std::pair("oauth.issuer", visits_issuer ? oauth.issuer : ""),
                                 std::pair("oauth.jwks_uri", oauth.jwks_uri)}) {
    if (!url.empty() && !is_secure_url(url))
      report(key, "expected an https:// URL, found " + in_quotes(url));
  }
  for (const std::string& name : oauth.algorithms) {
    const bool known =
        (name.starts_with("RS") || name.starts_with("PS") || name.starts_with("ES")) &&
        name.size() == 5 &&
        (name.ends_with("256") || name.ends_with("384") || name.ends_with("512"));
    if (!known)
      report("oauth.algorithms",
             "expected RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384 or ES512, found " +
                 in_quotes(name));
  }
  for (const std::string& alias : oauth.scope_aliases) {
    // Every scope has a colon, so this also finds an equals sign inside a scope.
    const std::size_t scope = alias.find_first_not_of("= ", alias.rfind('='));
    if (alias.find(':', scope) >= alias.find(' ', scope)) {
      report("oauth.scope_aliases",
             fmt::format("expected ALIAS=SCOPE, found {}; the alias ends at the last equals sign, "
                         "so write one in a scope as %3D",
                         in_quotes(alias)));
    }
  }
}

void check_replication(const ConfigReader& reader, const ClusterConfig& config,
                       ConfigProblems& problems) {
  const ReplicationConfig& replication = config.replication;
  const EtcdConfig& etcd = replication.etcd;
  const auto refuse_if = [&](bool wrong, std::string_view key, std::string_view problem) {
    const std::string path = fmt::format("replication.{}", key);
    if (wrong) problems.add(reader.position(path), path, problem);
  };
  refuse_if(replication.factor > 1 && !replication.enabled(), "factor",
            "a factor above 1 requires replication.etcd.endpoints; see docs/how-to/replicate.md");
  refuse_if(replication.factor > config.nodes.size(), "factor",
            fmt::format("expected at most the number of nodes ({}), found {}; each replica of a "
                        "shard needs its own node",
                        config.nodes.size(), replication.factor));
  refuse_if(replication.min_in_sync > replication.factor, "min_in_sync",
            fmt::format("expected at most replication.factor ({}), found {}", replication.factor,
                        replication.min_in_sync));
  refuse_if(
      etcd.prefix.empty() || etcd.prefix.ends_with('/'), "etcd.prefix",
      "expected a prefix such as /segue, without a final slash, found " + in_quotes(etcd.prefix));
  const bool has_tls = std::ranges::any_of(
      etcd.endpoints, [](const std::string& url) { return url.starts_with("https://"); });
  constexpr std::string_view kNeedsTls = "requires an https:// URL in replication.etcd.endpoints";
  refuse_if(!has_tls && !etcd.ca_file.empty(), "etcd.ca_file", kNeedsTls);
  refuse_if(!has_tls && !etcd.certificate_file.empty(), "etcd.certificate_file", kNeedsTls);
  refuse_if(!etcd.certificate_file.empty() && etcd.key_file.empty(), "etcd.certificate_file",
            "requires replication.etcd.key_file");
  refuse_if(!etcd.key_file.empty() && etcd.certificate_file.empty(), "etcd.key_file",
            "requires replication.etcd.certificate_file");
  refuse_if(!etcd.user.empty() && etcd.password.empty(), "etcd.user",
            "requires a replication.etcd.password that is not empty");
  refuse_if(!etcd.password.empty() && etcd.user.empty(), "etcd.password",
            "requires replication.etcd.user");
  Duplicates urls(reader, problems);
  for (std::size_t i = 0; i < etcd.endpoints.size(); ++i) {
    urls.check(etcd.endpoints[i], fmt::format("replication.etcd.endpoints[{}]", i));
  }
}

}  // namespace

void check_combinations(const ConfigReader& reader, const ClusterConfig& config,
                        ConfigProblems& problems) {
  // A rejected value leaves its default in place, which would cause misleading errors here.
  if (problems.empty()) check_replication(reader, config, problems);
  check_duplicates(reader, config, problems);
  check_sizes(reader, config, problems);
  check_durations(reader, config, problems);
  check_nodes(reader, config, problems);
  check_client_keys(reader, problems);
  check_certificate(reader, config, problems);
  check_path_prefix(reader, config.http.path_prefix, problems);
  check_oauth(reader, config.oauth, problems);
  if (const auto moves = parse_automatic_moves(config.moves.automatic); !moves)
    problems.add(reader.position("moves.automatic"), "moves.automatic", moves.status().message());
}

}  // namespace segue
