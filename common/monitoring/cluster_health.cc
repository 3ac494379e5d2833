#include "common/monitoring/cluster_health.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <set>
#include <utility>

#include "common/base/utf8.h"
#include "common/names/mqtt_names.h"
#include "common/names/mqtt_topics.h"
#include "common/proto_helpers/listing.h"
#include "common/text/number_format.h"
#include "common/text/shell_words.h"
#include "common/text/time_text.h"

namespace segue {

namespace {

MovePhase replicated_move_phase(const v1::ShardDescription& shard, const std::string& target) {
  if (shard.node() == target) return MovePhase::kFinishing;
  const v1::ReplicaSet::Replica* replica = find_replica(newest_replica_set(shard), target);
  if (replica == nullptr) return MovePhase::kQueued;
  if (replica->in_sync()) return MovePhase::kSwitching;
  return follower_report(shard, target).rebuilding() ? MovePhase::kCopying : MovePhase::kCatchingUp;
}

std::string down_node_reason(const v1::ClusterStatusOk& cluster, const v1::NodeDescription& node) {
  const std::size_t replicas = replicas_on(cluster, node.id());
  return "it is unreachable and holds " + (replicas == 0
                                               ? counted(node.shards(), "shard")
                                               : "a replica of " + counted(replicas, "shard"));
}

std::string keys_full_reason(const v1::NodeDescription& node) {
  std::string text = fmt::format(
      "it has no memory for new retained topics or last-value keys in {}. Remove some, or raise "
      "the node's memory_limit",
      counted(node.vhosts_out_of_keys(), "virtual host"));
  if (node.largest_key_prefixes().empty()) return text;
  const v1::KeyPrefix& first = node.largest_key_prefixes(0);
  const bool is_retained = first.queue() == kMqttRetainedQueue;
  std::vector<std::string> filters;
  for (const v1::KeyPrefix& one : node.largest_key_prefixes()) {
    // Swapping dots and slashes again restores the topic.
    const std::string prefix = is_retained ? level_key_of_topic(one.prefix()) : one.prefix();
    filters.push_back(
        fmt::format("{} ({})", in_quotes(prefix + "#", kMaxTopicBytes), grouped(one.keys())));
  }
  return fmt::format("{}. In virtual host {}, most {} match {}", text, in_quotes(first.vhost()),
                     is_retained ? "retained topics" : "keys of queue " + in_quotes(first.queue()),
                     fmt::join(filters, ", "));
}

std::string stopped_queues_reason(const v1::NodeDescription& node) {
  std::vector<std::string> queues;
  std::uint64_t unnamed = 0;
  for (const v1::QueueSize& one : node.stopped_queues()) {
    if (one.queue().empty()) {
      ++unnamed;
    } else {
      queues.push_back(fmt::format("queue {} in virtual host {} ({})",
                                   in_quotes(one.queue(), kMaxTopicBytes), in_quotes(one.vhost()),
                                   human_bytes(one.bytes())));
    }
  }
  if (unnamed > 0) queues.push_back(counted(unnamed, queues.empty() ? "queue" : "other queue"));
  return fmt::format(
      "its disk is nearly full, so publishes to the largest backlogs are stopped: {}. Consume or "
      "purge their messages, lower a stream's retention, or enlarge the volume",
      fmt::join(queues, ", "));
}

std::string catalog_full_reason(const v1::ClusterStatusOk& cluster) {
  const std::string text =
      "the catalog is full or nearly full, so new queues, bindings and MQTT sessions may be "
      "refused. Delete some, or raise memory_limit";
  std::vector<std::string> queues;
  for (const v1::QueueSize& one : cluster.largest_queues()) {
    queues.push_back(fmt::format("{} in {} ({})", in_quotes(one.queue(), kMaxTopicBytes),
                                 in_quotes(one.vhost()), human_bytes(one.bytes())));
  }
  if (queues.empty()) return text;
  return fmt::format("{}. With the bindings to them, the largest queues or exchanges are {}", text,
                     fmt::join(queues, ", "));
}

std::string memory_wait_reason(const v1::RouterDescription& router) {
  return fmt::format(
      "{} has waited {} for the router's memory.{} Fix or close slow clients, or raise the "
      "router's memory_limit",
      router.memory_wait_is_upload() ? "a publisher's upload" : "a delivery to a consumer",
      human_duration(router.memory_wait_ms()), holders_sentence(router.memory_holders()));
}

void add_node_alarms(const v1::ClusterStatusOk& cluster, const v1::NodeDescription& node,
                     std::vector<Alarm>& alarms) {
  if (!node.connected()) {
    alarms.push_back(
        {v1::ALARM_NODE_DOWN, node.id(), down_node_reason(cluster, node), node.shards() > 0});
  }
  if (node.blocked_by() != v1::ALARM_NONE) {
    alarms.push_back({node.blocked_by(), node.id(), node.blocked_reason(), true});
  }
  if (!node.stopped_queues().empty())
    alarms.push_back({v1::ALARM_QUEUE_STOPPED, node.id(), stopped_queues_reason(node), true});
  if (!node.slow_reason().empty()) {
    alarms.push_back({v1::ALARM_SLOW_NODE, node.id(), node.slow_reason(), false});
  }
  if (node.quarantined() > 0) {
    alarms.push_back({v1::ALARM_QUARANTINE, node.id(),
                      "the node has quarantined " + counted(node.quarantined(), "corrupt message"),
                      false});
  }
  if (std::string problem = set_aside_problem(node); !problem.empty()) {
    alarms.push_back({v1::ALARM_COPY_SET_ASIDE, node.id(), std::move(problem), false});
  }
  if (std::string problem = resize_problem(node); !problem.empty()) {
    alarms.push_back({v1::ALARM_RESIZE_BLOCKED, node.id(), std::move(problem), false});
  }
  if (node.vhosts_out_of_keys() > 0)
    alarms.push_back({v1::ALARM_KEYS_FULL, node.id(), keys_full_reason(node), false});
  if (node.clock_skew_ms() != 0) {
    alarms.push_back(
        {v1::ALARM_CLOCK_SKEW, node.id(),
         fmt::format("its clock differs from the router's by {} ms", node.clock_skew_ms()), false});
  }
}

void add_replication_alarms(const v1::ClusterStatusOk& cluster, std::vector<Alarm>& alarms) {
  const auto& shards = cluster.shards();
  const auto is_stopped = [](const auto& shard) { return !shard.problem().empty(); };
  if (const auto first = std::ranges::find_if(shards, is_stopped); first != shards.end()) {
    const auto count = static_cast<std::uint64_t>(std::ranges::count_if(shards, is_stopped));
    // This alarm goes first, because the console shows only a few.
    alarms.insert(alarms.begin(),
                  {v1::ALARM_SHARD_UNAVAILABLE, "",
                   fmt::format("{} cannot be served; shard {}: {}", counted(count, "shard"),
                               first->shard(), first->problem()),
                   true});
  }
  if (const std::size_t count = under_replicated_shards(cluster).size(); count > 0) {
    alarms.push_back({v1::ALARM_UNDER_REPLICATED, "",
                      "a replica is missing or out of sync in " + counted(count, "shard"), false});
  }
  std::map<std::string, std::vector<std::string>> reporters;  // by the URL of an etcd member
  for (const v1::NodeDescription& node : cluster.nodes()) {
    if (!node.etcd_problem().empty())
      alarms.push_back({v1::ALARM_ETCD, node.id(), node.etcd_problem(), false});
    for (const std::string& url : node.unhealthy_etcd_members())
      reporters[url].push_back(node.id());
  }
  for (const auto& [url, nodes] : reporters) {
    alarms.push_back(
        {v1::ALARM_ETCD_MEMBER, "",
         fmt::format("the etcd member at {} has been unreachable or unhealthy for over a minute, "
                     "as seen from {}. Repair it before another member fails "
                     "(docs/how-to/respond-to-failures.md#an-etcd-member-is-down)",
                     printable(url), fmt::join(nodes, ", ")),
         false});
  }
}

void add_certificate_alarms(const v1::ClusterStatusOk& cluster, std::vector<Alarm>& alarms) {
  std::map<std::string, Validity> certificates;  // by member
  const auto add = [&](const std::string& member, const auto& process) {
    if (process.certificate_expires_ms() != 0)
      certificates[member] = {process.certificate_issued_ms(), process.certificate_expires_ms()};
  };
  for (const auto& node : cluster.nodes()) add(node.id(), node);
  for (const v1::RouterDescription& router : cluster.routers()) {
    for (const v1::Listener& listener : router.listeners()) add(router.id(), listener);
  }
  for (const auto& [member, validity] : certificates) {
    std::string problem = certificate_problem(validity, cluster.wall_ms());
    if (!problem.empty()) alarms.push_back({v1::ALARM_CERTIFICATE, member, problem, false});
  }
}

}  // namespace

bool has_replicas(const v1::ShardDescription& shard) {
  return shard.placement().mode() != v1::ShardPlacement::MODE_SINGLE;
}

const v1::ReplicaSet& newest_replica_set(const v1::ShardDescription& shard) {
  const v1::ReplicaSet* newest = &shard.placement().replica_set();
  for (const v1::ReplicaReport& report : shard.replicas()) {
    if (report.replica_set().version() > newest->version()) newest = &report.replica_set();
  }
  return *newest;
}

const v1::ReplicaReport::Follower& follower_report(const v1::ShardDescription& shard,
                                                   std::string_view node) {
  for (const v1::ReplicaReport& report : shard.replicas()) {
    if (report.node() != shard.node()) continue;
    for (const v1::ReplicaReport::Follower& follower : report.followers()) {
      if (follower.node() == node) return follower;
    }
  }
  return v1::ReplicaReport::Follower::default_instance();
}

std::vector<std::string> in_sync_nodes(const v1::ShardDescription& shard) {
  std::vector<std::string> nodes;
  for (const v1::ReplicaSet::Replica& replica : newest_replica_set(shard).replicas()) {
    if (replica.in_sync()) nodes.push_back(replica.node());
  }
  std::ranges::sort(nodes);
  return nodes;
}

bool is_under_replicated(const v1::ShardDescription& shard) {
  const v1::ReplicaSet& set = newest_replica_set(shard);
  return has_replicas(shard) && (set.version() == 0 || count_in_sync(set) < set.factor());
}

const std::string& home_of(const v1::ShardDescription& shard) {
  const std::string& home = shard.placement().home();
  return home.empty() ? shard.node() : home;  // a shard gets its home when it passes to etcd
}

MovePhase move_phase(const v1::ShardDescription& shard) {
  const v1::ShardPlacement& placement = shard.placement();
  if (!placement.has_move()) {
    return placement.previous_node().empty() ? MovePhase::kNone : MovePhase::kFinishing;
  }
  switch (shard.report().phase()) {
    case v1::ShardReport::PHASE_QUEUED:
      return MovePhase::kQueued;
    case v1::ShardReport::PHASE_COPYING:
      return MovePhase::kCopying;
    case v1::ShardReport::PHASE_CATCHING_UP:
      return MovePhase::kCatchingUp;
    case v1::ShardReport::PHASE_SEALED:
      return MovePhase::kSwitching;
    default:
      break;
  }
  // A leader reports no phase once nothing is left to copy, and then the records show the rest.
  if (has_replicas(shard)) return replicated_move_phase(shard, placement.move().target());
  return shard.has_report() ? MovePhase::kQueued : MovePhase::kUnreported;
}

std::optional<std::uint64_t> Progress::seconds_left() const {
  if (bytes_left == 0 || bytes_per_second == 0) return std::nullopt;
  return (bytes_left - 1) / bytes_per_second + 1;
}

Progress& Progress::operator+=(const Progress& other) {
  bytes_left += other.bytes_left;
  bytes_per_second += other.bytes_per_second;
  return *this;
}

Progress progress_of(const v1::ReplicaReport::Follower& follower) {
  return {follower.rebuilding() ? follower.snapshot_bytes_left() : follower.lag_bytes(),
          follower.bytes_per_second()};
}

Progress progress_of(const v1::ShardReport& report) {
  return {report.total_bytes() - std::min(report.total_bytes(), report.copied_bytes()),
          report.bytes_per_second()};
}

Progress progress_of_move(const v1::ShardDescription& shard) {
  return progress_of(shard.report());
}

Progress progress_of_recovery(const v1::ClusterStatusOk& cluster, const v1::NodeDescription& node) {
  Progress total;
  for (const v1::ShardDescription& shard : cluster.shards()) {
    if (is_in_sync(newest_replica_set(shard), node.id()) || is_set_aside(node, shard.shard()))
      continue;
    total += progress_of(follower_report(shard, node.id()));
  }
  return total;
}

bool is_set_aside(const v1::NodeDescription& node, std::uint32_t shard) {
  return std::ranges::count(node.set_aside_shards(), shard) > 0;
}

std::string set_aside_problem(const v1::NodeDescription& node) {
  std::string kept = node.catalog_diverged() ? "catalog changes" : "";
  if (!node.set_aside_shards().empty()) {
    kept += (kept.empty() ? "entries of " : " and entries of ") +
            counted(static_cast<std::uint64_t>(node.set_aside_shards_size()), "shard");
  }
  if (kept.empty()) return {};
  return fmt::format(
      "it has committed {} that the cluster has lost, so confirmed messages may be missing. Other "
      "nodes may have started from old disks. Do not delete its data directory. To go back to its "
      "data, stop the other nodes and use `segue shard force-leader`. To accept the loss, {}. Read "
      "\"A copy is set aside\" in docs/how-to/respond-to-failures.md first",
      kept,
      node.catalog_diverged()
          ? "start it with a new data directory"
          : fmt::format("run `segue shard discard-copies {}`", shell_operand(node.id())));
}

std::string resize_problem(const v1::NodeDescription& node) {
  constexpr std::uint64_t kBlockedResizeMs = 120'000;
  if (node.resize_ms() < kBlockedResizeMs) return {};
  return fmt::format(
      "a resize has been blocked for {} by the messages of an old partition. `segue queue list` "
      "marks the queue as resizing, and `segue queue show` names the key and its consumer",
      human_duration(node.resize_ms()));
}

std::string holders_sentence(const google::protobuf::RepeatedPtrField<v1::MemoryHolder>& holders) {
  std::vector<std::string> names;
  for (const v1::MemoryHolder& holder : holders) {
    const v1::SessionDescription& session = holder.session();
    names.push_back(fmt::format("{} on connection {} with {}", client_text(session),
                                short_connection_id(session.router(), session.id()),
                                human_bytes(holder.bytes())));
  }
  return names.empty() ? "" : fmt::format(" The largest holders are {}.", fmt::join(names, ", "));
}

std::string certificate_problem(Validity validity, std::int64_t now_ms) {
  constexpr std::chrono::milliseconds kMaxNotice = std::chrono::days(31);
  const auto [issued_ms, expires_ms] = validity;
  // certbot and cert-manager renew a certificate when a third of its lifetime is left.
  const std::int64_t notice_ms =
      std::clamp<std::int64_t>((expires_ms - issued_ms) / 4, 0, kMaxNotice.count());
  if (expires_ms == 0 || expires_ms > now_ms + notice_ms) return {};
  std::string time;
  append_time(time, expires_ms);
  return fmt::format(
      "its certificate {} on {}. Replace it, or run `segue cluster init --renew` if that command "
      "issued it (docs/how-to/set-up-a-cluster.md#renew-the-certificates)",
      expires_ms > now_ms ? "expires" : "expired", time.substr(0, time.find('T')));
}

std::string version_problem(const v1::ClusterStatusOk& cluster) {
  std::map<std::string, std::set<std::string>> members;  // by version
  for (const auto& [id, version] : cluster.member_versions()) members[version].insert(id);
  if (members.size() < 2) return {};
  std::string text = "Members run different versions. ";
  for (const auto& [version, ids] : members)
    text += fmt::format("{}: {}. ", version, fmt::join(ids, ", "));
  return text + "Upgrade the older ones. Members with different cluster protocols cannot connect.";
}

const v1::NodeDescription* find_node(const v1::ClusterStatusOk& cluster, std::string_view id) {
  const auto found = std::ranges::find(cluster.nodes(), id, &v1::NodeDescription::id);
  return found == cluster.nodes().end() ? nullptr : &*found;
}

std::size_t replicas_on(const v1::ClusterStatusOk& cluster, std::string_view node) {
  return static_cast<std::size_t>(std::ranges::count_if(cluster.shards(), [&](const auto& shard) {
    // The catalog refuses to remove a node as long as its own copy of the record lists that node.
    return shard.placement().home() == node ||
           find_replica(newest_replica_set(shard), node) != nullptr ||
           find_replica(shard.placement().replica_set(), node) != nullptr;
  }));
}

bool is_drained(const v1::ClusterStatusOk& cluster, const v1::NodeDescription& node) {
  return node.draining() && node.shards() == 0 && cluster.catalog_leader() != node.id() &&
         replicas_on(cluster, node.id()) == 0 &&
         std::ranges::none_of(cluster.shards(), [&](const auto& shard) {
           return shard.placement().previous_node() == node.id();
         });
}

std::string drain_problem(const v1::ClusterStatusOk& cluster, const v1::NodeDescription& node) {
  if (!node.draining()) return {};
  const v1::ShardDescription* named = nullptr;
  std::uint64_t stopped = 0;
  for (const v1::ShardDescription& shard : cluster.shards()) {
    if (home_of(shard) != node.id() || is_moving(shard)) continue;
    ++stopped;
    // Prefer a failure, because its cause must be removed before the drain is repeated.
    if (named == nullptr || !shard.placement().move_failure().empty()) named = &shard;
  }
  if (named == nullptr) return {};
  const std::string& failure = named->placement().move_failure();
  return fmt::format(
      "its drain has stopped for {}, because the move of shard {} was {}. Run `segue node drain "
      "{}` to finish the drain, or `segue node drain {}` to keep the node",
      counted(stopped, "shard"), named->shard(),
      failure.empty() ? "cancelled" : "given up (" + failure + ")", shell_operand(node.id()),
      shell_operand(node.id(), "--cancel"));
}

bool nodes_are_empty(const v1::ClusterStatusOk& cluster) {
  std::set<std::string> empty;
  for (const v1::ShardDescription& shard : cluster.shards()) {
    for (const v1::ReplicaReport& report : shard.replicas()) {
      if (report.role() != v1::ReplicaReport::ROLE_NONE || report.stale()) return false;
      empty.insert(report.node());
    }
  }
  return !empty.empty() && std::ranges::all_of(cluster.nodes(), [&](const auto& node) {
    return !node.connected() || empty.contains(node.id());
  });
}

std::vector<Alarm> alarms_of(const v1::ClusterStatusOk& cluster) {
  std::vector<Alarm> alarms;
  if (!cluster.catalog_available()) {
    alarms.push_back({v1::ALARM_CATALOG, cluster.catalog_leader(),
                      "the catalog leader is unavailable, so declares fail", true});
  }
  if (cluster.catalog_nearly_full())
    alarms.push_back({v1::ALARM_CATALOG_FULL, "", catalog_full_reason(cluster), false});
  for (const v1::NodeDescription& node : cluster.nodes()) add_node_alarms(cluster, node, alarms);
  for (const v1::RouterDescription& router : cluster.routers()) {
    if (!router.unreachable_nodes().empty()) {
      alarms.push_back({v1::ALARM_ROUTER_CUT_OFF, router.id(),
                        fmt::format("the router has no connection to {}",
                                    fmt::join(router.unreachable_nodes(), ", ")),
                        true});
    }
    if (router.memory_wait_ms() >= kLongMemoryWaitMs)
      alarms.push_back({v1::ALARM_MEMORY_WAIT, router.id(), memory_wait_reason(router), false});
    if (!router.down()) continue;
    alarms.push_back(
        {v1::ALARM_ROUTER_DOWN, router.id(), "the router is connected to no node", false});
  }
  add_replication_alarms(cluster, alarms);
  add_certificate_alarms(cluster, alarms);
  return alarms;
}

std::vector<std::uint32_t> under_replicated_shards(const v1::ClusterStatusOk& cluster) {
  std::vector<std::uint32_t> numbers;
  for (const v1::ShardDescription& shard : cluster.shards()) {
    if (is_under_replicated(shard)) numbers.push_back(shard.shard());
  }
  return numbers;
}

bool healthy(const v1::ClusterStatusOk& cluster) {
  return std::ranges::all_of(cluster.shards(), &v1::ShardDescription::available) &&
         std::ranges::none_of(alarms_of(cluster), [](const Alarm& alarm) {
           return alarm.kind == v1::ALARM_CATALOG || alarm.kind == v1::ALARM_NODE_DOWN ||
                  alarm.kind == v1::ALARM_ROUTER_DOWN || alarm.kind == v1::ALARM_ROUTER_CUT_OFF;
         });
}

bool degraded(const v1::ClusterStatusOk& cluster) {
  const auto is_blocked = [](const auto& node) { return node.blocked_by() != v1::ALARM_NONE; };
  if (std::ranges::any_of(cluster.nodes(), is_blocked)) return true;
  return std::ranges::any_of(alarms_of(cluster), [](const Alarm& alarm) {
    return alarm.kind == v1::ALARM_UNDER_REPLICATED || alarm.kind == v1::ALARM_ETCD ||
           alarm.kind == v1::ALARM_ETCD_MEMBER || alarm.kind == v1::ALARM_SLOW_NODE ||
           alarm.kind == v1::ALARM_COPY_SET_ASIDE || alarm.kind == v1::ALARM_MEMORY_WAIT ||
           alarm.kind == v1::ALARM_QUEUE_STOPPED;
  });
}

}  // namespace segue
