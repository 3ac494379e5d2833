#include "common/json/objects/cluster_json.h"

#include "common/catalog/replica_sets.h"
#include "common/json/objects/object_json.h"
#include "common/monitoring/cluster_health.h"
#include "common/text/enum_text.h"

namespace segue {

namespace {

void write_progress(JsonWriter& json, const Progress& progress) {
  json.field("bytes_left", progress.bytes_left);
  if (const auto seconds = progress.seconds_left()) json.field("seconds_left", *seconds);
}

void write_replicas(JsonWriter& json, const v1::ShardDescription& shard) {
  json.field("home", home_of(shard)).field("under_replicated", is_under_replicated(shard));
  json.array_field("in_sync", in_sync_nodes(shard)).key("replicas").begin_array();
  for (const v1::ReplicaSet::Replica& replica : newest_replica_set(shard).replicas()) {
    json.begin_object().field("node", replica.node()).field("in_sync", replica.in_sync());
    // The lag is unknown without a report from the leader.
    if (const auto& follower = follower_report(shard, replica.node()); !follower.node().empty()) {
      json.field("rebuilding", follower.rebuilding()).field("lag_entries", follower.lag_entries());
      json.field("lag_bytes", follower.lag_bytes());
      if (!replica.in_sync()) write_progress(json, progress_of(follower));
    }
    json.end_object();
  }
  json.end_array();
}

/// Returns the API's name for the phase of a move that is queued or running.
const char* api_phase(MovePhase phase) {
  if (phase >= MovePhase::kSwitching) return "sealed";
  if (phase == MovePhase::kCatchingUp) return "catching_up";
  return phase == MovePhase::kCopying ? "copying" : "queued";
}

std::string segment_json(const v1::SegmentDescription& segment) {
  JsonWriter json;
  json.begin_object().field("first", segment.first()).field("last", segment.last());
  json.field("generation", segment.generation()).field("priority", segment.priority());
  json.field("state", enum_text(v1::SegmentDescription::State_Name(segment.state())));
  json.field("bytes", segment.bytes()).field("valid_bytes", segment.valid_bytes());
  json.field("messages", segment.messages()).field("valid_messages", segment.valid());
  if (segment.has_expires_ms()) json.field("expires_ms", segment.expires_ms());
  return json.end_object().take();
}

}  // namespace

std::string node_json(const v1::NodeDescription& node, const v1::ClusterStatusOk& status) {
  JsonWriter json;
  json.begin_object().field("name", node.id()).field("type", "disc");
  json.field("running", node.connected()).field("endpoint", node.endpoint());
  json.field("shards", node.shards()).field("draining", node.draining());
  json.field("catalog_leader", node.id() == status.catalog_leader()).field("zone", node.zone());
  json.field("being_drained", node.draining()).field("drained", is_drained(status, node));
  json.field("drain_problem", drain_problem(status, node));
  json.field("silent_ms", node.silent_ms()).field("down_reason", node.down_reason());
  if (!node.connected()) return json.end_object().take();
  json.field("os_pid", std::to_string(node.pid()));
  json.field("uptime", node.uptime_ms()).field("queues", node.queues());
  json.field("mem_used", node.memory_bytes()).field("mem_limit", node.memory_limit());
  json.field("mem_alarm", node.blocked_by() == v1::ALARM_MEMORY);
  json.field("disk_free", node.disk_free_bytes());
  json.field("disk_free_alarm", node.blocked_by() == v1::ALARM_DISK);
  json.field("disk_free_limit", node.capacity().free_disk_limit_bytes());
  json.field("processors", node.capacity().processors());
  json.field("fd_total", node.capacity().descriptors()).field("rates_mode", "basic");
  // These describe the Erlang runtime, but rabbitmqadmin requires them.
  json.field("run_queue", 0).field("proc_total", 0).key("enabled_plugins").raw("[]");
  json.field("wal_bytes", node.wal_bytes()).field("load", double{node.load()});
  json.field("blocked_reason", node.blocked_reason()).field("quarantined", node.quarantined());
  json.field("etcd_problem", node.etcd_problem());
  json.array_field("unhealthy_etcd_members", node.unhealthy_etcd_members());
  json.field("certificate_expires_ms", node.certificate_expires_ms());
  json.field("slow_reason", node.slow_reason()).field("clock_skew_ms", node.clock_skew_ms());
  json.field("resize_ms", node.resize_ms()).field("catalog_diverged", node.catalog_diverged());
  json.key("declare_waits_ms").begin_object();
  for (const auto& [id, wait_ms] : node.declare_waits_ms()) json.field(id, wait_ms);
  json.end_object();
  json.array_field("set_aside_shards", node.set_aside_shards());
  json.field("consumers", node.consumers()).key("partitions").raw("[]");
  write_message_counts(json, node.ready(), node.unacked());
  write_message_stats(json, node.traffic());
  return json.end_object().take();
}

void write_alarms(JsonWriter& json, const std::vector<Alarm>& alarms) {
  json.key("alarms").begin_array();
  for (const Alarm& alarm : alarms) {
    json.begin_object().field("node", alarm.member);
    json.field("resource", enum_text(v1::AlarmKind_Name(alarm.kind)));
    json.field("reason", alarm.reason).end_object();
  }
  json.end_array();
}

std::string router_json(const v1::RouterDescription& router) {
  JsonWriter json;
  json.begin_object().field("name", router.id()).field("endpoint", router.endpoint());
  json.field("running", !router.down()).field("self", router.self());
  json.array_field("unreachable_nodes", router.unreachable_nodes());
  if (router.pid() == 0) return json.end_object().take();
  json.field("os_pid", std::to_string(router.pid()));
  json.field("connections", router.sessions()).field("unconfirmed", router.unconfirmed());
  json.field("message_rate", double{router.message_rate()});
  json.field("uptime", router.uptime_ms()).field("mem_used", router.memory_bytes());
  return json.field("mem_limit", router.memory_limit()).end_object().take();
}

std::string shard_json(const v1::ShardDescription& shard) {
  const v1::ShardReport& report = shard.report();
  JsonWriter json;
  json.begin_object().field("shard", shard.shard()).field("node", shard.node());
  json.field("available", shard.available()).field("queues", shard.queues());
  json.field("blocked_reason", shard.blocked_reason());
  json.field("move_failure", shard.placement().move_failure());
  json.field("move_reason", shard.placement().move_reason());
  json.field("pinned", is_pinned(shard.placement())).field("epoch", shard.placement().epoch());
  if (shard.has_load()) json.field("load", double{shard.load()});
  if (shard.has_follower_load()) json.field("follower_load", double{shard.follower_load()});
  // During a move, the node's report is about the move.
  const bool is_reported = shard.problem().empty() && !shard.placement().has_move();
  json.field("problem", is_reported ? report.problem() : shard.problem());
  if (has_replicas(shard)) write_replicas(json, shard);
  if (shard.has_report()) json.field("bytes", report.bytes());
  if (!shard.placement().has_move()) return json.key("move").null().end_object().take();
  json.key("move").begin_object().field("target", shard.placement().move().target());
  json.field("phase", api_phase(move_phase(shard)));
  json.field("copied_bytes", report.copied_bytes()).field("total_bytes", report.total_bytes());
  write_progress(json, progress_of_move(shard));
  json.field("elapsed_ms", report.elapsed_ms()).field("problem", report.problem());
  return json.end_object().end_object().take();
}

std::string planned_move_json(const v1::PlannedMove& move) {
  JsonWriter json;
  json.begin_object().field("shard", move.shard()).field("source", move.source());
  json.field("target", move.target()).field("bytes", move.bytes());
  return json.field("bytes_per_second", move.bytes_per_second()).end_object().take();
}

std::string planned_load_json(const v1::PlannedLoad& load) {
  JsonWriter json;
  json.begin_object().field("node", load.node()).field("before", double{load.before()});
  return json.field("after", double{load.after()}).end_object().take();
}

std::string segments_json(const v1::ListSegmentsOk& page) {
  JsonWriter json;
  json.begin_object().field("node", page.node()).field("paused", page.paused());
  json.field("running", page.running()).field("more", page.more());
  return json.key("items").raw(json_array(page.segments(), segment_json)).end_object().take();
}

std::string garbage_json(const v1::GarbageDescription& gc) {
  JsonWriter json;
  json.begin_object().field("node", gc.node());
  if (gc.has_error()) return json.field("error", gc.error().text()).end_object().take();
  json.field("paused", gc.paused()).field("running", gc.running());
  json.field("paused_queues", gc.paused_queues()).field("waiting_queues", gc.waiting_queues());
  json.field("debt_bytes", gc.debt_bytes()).field("bytes_per_second", gc.bytes_per_second());
  json.field("publish_limit_bytes_per_second", gc.publish_limit_bytes_per_second());
  json.field("copies", gc.copies()).field("failed_copies", gc.failed_copies());
  json.field("copied_bytes", gc.copied_bytes()).field("reclaimed_bytes", gc.reclaimed_bytes());
  json.field("dropped_bytes", gc.dropped_bytes()).field("last_pause_us", gc.last_pause_us());
  json.field("longest_pause_us", gc.longest_pause_us());
  json.field("scrub_bytes_per_second", gc.scrub_bytes_per_second());
  json.field("scrubbed_bytes", gc.scrubbed_bytes()).field("scrub_passes", gc.scrub_passes());
  if (gc.scrub_passes() > 0) json.field("last_scrub_ago_ms", gc.last_scrub_ago_ms());
  return json.field("scrub_found", gc.scrub_found()).end_object().take();
}

}  // namespace segue
