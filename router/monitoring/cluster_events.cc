#include "router/monitoring/cluster_events.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "common/monitoring/cluster_health.h"
#include "common/text/enum_text.h"
#include "common/text/number_format.h"

namespace segue::router {

namespace {

void add_event(std::vector<v1::ClusterEvent>& events, v1::ClusterEvent::Kind kind, std::string text,
               const std::vector<std::uint32_t>& shards = {}) {
  events.emplace_back().set_kind(kind);
  events.back().mutable_shards()->Add(shards.begin(), shards.end());
  events.back().set_text(std::move(text));
}

/// Returns a text such as "node down (n2)".
std::string alarm_title(const Alarm& alarm) {
  std::string title = enum_text(v1::AlarmKind_Name(alarm.kind));
  std::ranges::replace(title, '_', ' ');
  return alarm.member.empty() ? title : fmt::format("{} ({})", title, alarm.member);
}

std::string shards_text(const std::vector<std::uint32_t>& shards) {
  if (shards.size() > 8) return counted(shards.size(), "shard");
  return fmt::format("shard{} {}", shards.size() == 1 ? "" : "s", fmt::join(shards, ", "));
}

}  // namespace

std::vector<v1::ClusterEvent> ClusterEvents::observe(const v1::ClusterStatusOk& status,
                                                     bool is_recorder) {
  std::vector<v1::ClusterEvent> events;
  compare_shards(status, events);
  if (!is_recorder) events.clear();
  compare_alarms(status, is_recorder, events);
  return events;
}

void ClusterEvents::compare_alarms(const v1::ClusterStatusOk& status, bool is_recorder,
                                   std::vector<v1::ClusterEvent>& events) {
  std::map<std::string, bool> earlier = std::exchange(alarms_, {});
  for (const Alarm& alarm : alarms_of(status)) {
    const std::string title = alarm_title(alarm);
    if (alarms_.insert(earlier.extract(title)).inserted ||
        !alarms_.emplace(title, is_recorder).second)
      continue;
    if (is_recorder)
      add_event(events, v1::ClusterEvent::KIND_ALARM, fmt::format("{}: {}", title, alarm.reason));
  }
  for (const auto& [title, was_logged] : earlier) {
    if (is_recorder || was_logged)
      add_event(events, v1::ClusterEvent::KIND_ALARM_CLEARED, "cleared: " + title);
  }
}

void ClusterEvents::compare_shards(const v1::ClusterStatusOk& status,
                                   std::vector<v1::ClusterEvent>& events) {
  std::map<std::pair<v1::ClusterEvent::Kind, std::string>, std::vector<std::uint32_t>> changes;
  std::map<std::string, std::vector<std::uint32_t>> replica_changes;  // by the start of the text
  shards_.resize(static_cast<std::size_t>(status.shards_size()));
  for (const v1::ShardDescription& shard : status.shards()) {
    if (shard.node().empty()) continue;
    Shard& now = shards_[shard.shard()];
    const std::uint64_t epoch = shard.placement().epoch();
    // Only the new leader knows how it took over, so wait until it serves the shard.
    if (!now.leader.empty() && now.epoch != epoch && !shard.available()) continue;
    const Shard before = std::exchange(now, {shard.node(), epoch, home_of(shard), {}});
    for (const auto& replica : newest_replica_set(shard).replicas()) {
      now.replicas.insert(replica.node());
      if (!before.replicas.empty() && !before.replicas.contains(replica.node()))
        replica_changes[replica.node() + " received a replica"].push_back(shard.shard());
    }
    for (const std::string& node : before.replicas) {
      if (!now.replicas.empty() && !now.replicas.contains(node))
        replica_changes[node + " gave up its replica"].push_back(shard.shard());
    }
    if (before.leader.empty()) continue;
    const bool was_elected = shard.elected_epoch() > before.epoch;
    const bool was_moved = !has_replicas(shard) || before.home != home_of(shard) ||
                           shard.placement().move().target() == shard.node();
    const auto kind = was_elected ? v1::ClusterEvent::KIND_FAILOVER : v1::ClusterEvent::KIND_MOVE;
    if (before.leader != shard.node()) {
      const char* const verb = was_elected ? "failed over" : was_moved ? "moved" : "changed leader";
      std::string text = fmt::format("{} from {} to {}", verb, before.leader, shard.node());
      if (const std::string& reason = shard.placement().move_reason();
          was_moved && !was_elected && !reason.empty())
        text += ", because " + reason;
      changes[{kind, std::move(text)}].push_back(shard.shard());
    } else if (was_elected && !before.replicas.empty()) {
      // A shard that had no replicas has only just started to replicate.
      changes[{kind, fmt::format("elected {} again", shard.node())}].push_back(shard.shard());
    }
  }
  for (const auto& [change, shards] : replica_changes)
    add_event(events, v1::ClusterEvent::KIND_MOVE, change + " of " + shards_text(shards), shards);
  for (const auto& [change, shards] : changes)
    add_event(events, change.first, shards_text(shards) + " " + change.second, shards);
}

}  // namespace segue::router
