#include "node/node_snapshot.h"

#include <algorithm>
#include <filesystem>
#include <functional>
#include <map>
#include <string_view>
#include <tuple>
#include <utility>

#include "common/catalog/replica_sets.h"
#include "common/metrics/report.h"
#include "common/rules/queue_kind.h"
#include "node/shards/host/backlog_monitor.h"
#include "storage/directory/data_directory.h"

namespace segue::node {
namespace {

// Keeps one step well below a millisecond.
constexpr std::size_t kQueuesPerSnapshotStep = 256;

double seconds_of(std::uint64_t milliseconds) {
  return static_cast<double>(milliseconds) / 1000;
}

}  // namespace

NodeSnapshot::NodeSnapshot(Node& node, const ClusterConfig& config, const NodeConfig& self,
                           const metrics::Histogram& wal_syncs)
    : node_(node),
      wal_syncs_(wal_syncs),
      max_queues_(config.metrics.max_queues),
      data_dir_(self.data_dir),
      memory_limit_(self.memory_limit),
      free_disk_limit_(config.storage.free_disk_limit),
      host_(node.memory().statistics()),
      shards_(node.placement().statistics()),
      leads_catalog_(node.catalog().leads()),
      catalog_is_current_(node.catalog().is_current()),
      declare_waits_(node.reactor().declare_waits().recent()),
      accepted_links_(node.links().accepted_links()),
      replication_(node.replicator().statistics()),
      replicas_(node.replicator().reports()) {
  declare_waits_.try_emplace(self.id);  // so that the metric exists before the first wait
  for (std::size_t kind = 0; kind < links_.size(); ++kind) {
    links_[kind] = node.links().count_links(static_cast<v1::PeerKind>(kind));
  }
  stopped_.try_emplace({"", ""});  // so that the metric exists before the first stop
  for (const v1::Backlog& backlog : node.memory().backlogs().backlogs()) {
    const auto* const queue = node.catalog().state().find_queue(QueueId(backlog.queue_id()));
    if (backlog.allowance_bytes() > 0 || queue == nullptr) continue;
    const bool is_named = max_queues_ > 0 && !has_private_name(*queue);
    ++stopped_[{is_named ? queue->vhost() : "", is_named ? queue->name() : ""}];
  }
}

Step NodeSnapshot::collect() {
  const std::vector<QueueId> ids =
      node_.catalog().local_queues().list(visited_through_, kQueuesPerSnapshotStep);
  for (const QueueId id : ids) {
    if (const auto statistics = node_.memory().statistics(id)) add_queue(id, *statistics);
    visited_through_ = id;
  }
  return ids.size() == kQueuesPerSnapshotStep ? Step::kRetryLater : Step::kDone;
}

bool NodeSnapshot::ListedQueue::outranks(const ListedQueue& other) const {
  return std::tuple(statistics.messages(), statistics.published > 0, other.id.value) >
         std::tuple(other.statistics.messages(), other.statistics.published > 0, id.value);
}

void NodeSnapshot::add_queue(QueueId id, const QueueStatistics& statistics) {
  ++queues_;
  all_.ready += statistics.ready;
  all_.unacked += statistics.unacked;
  all_.delayed += statistics.delayed;
  all_.dead_lettering += statistics.dead_lettering;
  all_.body_bytes += statistics.body_bytes;
  all_.disk_bytes += statistics.disk_bytes;
  all_.backlog_age_ms = std::max(all_.backlog_age_ms, statistics.backlog_age_ms);

  ListedQueue queue{id, statistics};
  const bool full = listed_.size() == max_queues_;
  if (full && (listed_.empty() || !queue.outranks(listed_.front()))) return;
  const v1::QueueDefinition* definition = node_.catalog().state().find_queue(id);
  if (definition == nullptr || has_private_name(*definition)) return;
  queue.vhost = definition->vhost();
  queue.name = definition->name();
  // The queue itself reports these.
  if (definition->partition_of() != 0) queue.statistics.consumers = queue.statistics.paused = 0;
  if (full) {
    std::ranges::pop_heap(listed_, &ListedQueue::outranks);
    listed_.pop_back();
  }
  listed_.push_back(std::move(queue));
  std::ranges::push_heap(listed_, &ListedQueue::outranks);
}

void NodeSnapshot::write(metrics::Report& report) const {
  write_messages(report);
  write_resources(report);
  write_storage(report);
  write_cluster(report);
  if (replication_) {
    write_replication(report);
    write_led_shards(report);
  }
  write_queues(report);
}

void NodeSnapshot::write_messages(metrics::Report& report) const {
  const NodeActivity& activity = host_.activity;
  report.counter("segue_node_published_messages_total", "Messages added to queues.")
      .add(activity.traffic.total(Flow::kPublished));
  report.counter("segue_node_delivered_messages_total", "Deliveries, including redeliveries.")
      .add(activity.traffic.total(Flow::kDelivered));
  report.counter("segue_node_acked_messages_total", "Acknowledged deliveries.")
      .add(activity.traffic.total(Flow::kAcked));
  std::uint64_t dead_lettered = 0;
  report.counter("segue_node_discarded_messages_total", "Messages dropped and not dead-lettered.");
  activity.discards.each([&](const char* reason, const DiscardCounts::Count& count) {
    report.add(count.dropped, {{"reason", reason}});
    dead_lettered += count.dead_lettered;
  });
  report.counter("segue_node_dead_lettered_messages_total", "Messages that became dead letters.")
      .add(dead_lettered);
  report.gauge("segue_node_messages", "Messages in all queues.")
      .add(all_.ready, {{"state", "ready"}})
      .add(all_.unacked, {{"state", "unacked"}})
      .add(all_.delayed, {{"state", "delayed"}})
      .add(all_.dead_lettering, {{"state", "dead_lettering"}});
  report.gauge("segue_node_message_bytes", "The size of all message bodies.").add(all_.body_bytes);
  report.gauge("segue_node_oldest_message_age_seconds", "The age of the oldest ready message.")
      .add(seconds_of(all_.backlog_age_ms));
  report.gauge("segue_node_consumers", "Consumers of all queues.").add(activity.consumers);
  report.gauge("segue_node_queues", "Queues that the node serves.").add(queues_);
  report.gauge("segue_node_omitted_queues", "Queues that have no series of their own.")
      .add(queues_ - listed_.size());
}

void NodeSnapshot::write_resources(metrics::Report& report) const {
  report.gauge("segue_memory_limit_bytes", "The configured memory_limit.").add(memory_limit_);
  report.gauge("segue_node_message_memory_bytes", "Memory that holds messages.")
      .add(host_.message_memory_bytes);
  report.gauge("segue_node_disk_used_bytes", "The size of the WAL and segment files in use.")
      .add(host_.disk.wal_bytes, {{"kind", "wal"}})
      .add(host_.disk.held_wal_bytes, {{"kind", "held_wal"}})
      .add(all_.disk_bytes, {{"kind", "segments"}});
  report.gauge("segue_node_disk_free_bytes", "Free space on the data directory's file system.")
      .add(host_.disk.free_bytes);
  report.gauge("segue_node_disk_free_limit_bytes", "The configured storage.free_disk_limit.")
      .add(free_disk_limit_);
  report.gauge("segue_node_alarm", "1 while a shortage restricts clients, otherwise 0.")
      .add(host_.memory_alarm, {{"alarm", "memory"}})
      .add(host_.metadata_alarm, {{"alarm", "metadata"}})
      .add(host_.disk_alarm && !host_.disk_full, {{"alarm", "disk_busy"}})
      .add(host_.disk_full, {{"alarm", "disk_full"}});
  report.gauge("segue_node_stopped_queues", "Queues whose backlogs have nearly filled the disk.");
  for (const auto& [key, count] : stopped_)
    report.add(count, {{"vhost", key.first}, {"queue", key.second}});
}

void NodeSnapshot::write_storage(metrics::Report& report) const {
  const storage::GcStats& gc = host_.disk.gc;
  report.histogram("segue_node_fsync_duration_seconds", "The duration of WAL syncs.", wal_syncs_);
  report.gauge("segue_node_wal_since_checkpoint_bytes", "WAL that a restart would replay.")
      .add(host_.disk.wal_bytes_since_checkpoint);
  report.counter("segue_node_gc_compactions_total", "Compactions and merges of segments.")
      .add(gc.copies, {{"result", "completed"}})
      .add(gc.failed_copies, {{"result", "failed"}});
  report.counter("segue_node_gc_copied_bytes_total", "Bytes written by compactions and merges.")
      .add(gc.copied_bytes);
  report.counter("segue_node_gc_reclaimed_bytes_total", "Disk space freed from segments.")
      .add(gc.reclaimed_bytes + gc.dropped_bytes);
  report.gauge("segue_node_gc_debt_bytes", "Garbage that awaits compaction.").add(gc.debt_bytes);
  report
      .gauge("segue_node_gc_publish_limit_bytes_per_second",
             "The rate to which each router slows publishes for compaction, or 0.")
      .add(gc.publish_limit_bytes_per_second);
  report.gauge("segue_node_gc_paused", "1 while compaction is paused for the entire node.")
      .add(gc.paused);
  report.counter("segue_node_scrubbed_bytes_total", "Bytes verified by the scrubber.")
      .add(host_.disk.scrub.bytes);
  report.gauge("segue_node_quarantined_messages", "Damaged messages in the quarantine file.")
      .add(host_.disk.quarantined);
  std::error_code ignored;
  report.gauge("segue_node_data_set_aside", "1 while the node keeps damaged data that it replaced.")
      .add(std::filesystem::exists(
          std::filesystem::path(data_dir_) / storage::kDamagedDirectoryName, ignored));
}

void NodeSnapshot::write_cluster(metrics::Report& report) const {
  report.gauge("segue_node_links", "Open links from other members.")
      .add(links_[v1::PEER_KIND_ROUTER], {{"kind", "router"}})
      .add(links_[v1::PEER_KIND_NODE], {{"kind", "catalog"}})
      .add(links_[v1::PEER_KIND_DEAD_LETTERS], {{"kind", "dead_letters"}})
      .add(links_[v1::PEER_KIND_TRANSFER], {{"kind", "move"}})
      .add(links_[v1::PEER_KIND_REPLICATION], {{"kind", "replication"}});
  report.counter("segue_node_links_accepted_total", "Links accepted from other members.")
      .add(accepted_links_);
  report.gauge("segue_node_catalog_leader", "1 on the node that leads the catalog.")
      .add(leads_catalog_);
  report.gauge("segue_node_catalog_current", "1 while the node has caught up with a live leader.")
      .add(catalog_is_current_);
  report.gauge("segue_node_declare_wait_seconds",
               "How long declares waited for a process in the last minute.");
  for (const auto& [id, wait] : declare_waits_) {
    report.add(std::chrono::duration<double>(wait).count(), {{"process", id}});
  }
  std::uint64_t serving = 0;
  std::uint64_t unavailable = 0;
  if (replicas_.empty()) {
    serving = shards_.serving;
    unavailable = shards_.placed - shards_.serving;
  }
  for (const v1::ReplicaReport& replica : replicas_) {
    serving += replica.serving();
    unavailable += !replica.serving() && !replica.problem().empty();
  }
  report.gauge("segue_node_shards", "Shards that the node serves, or knows to be unavailable.")
      .add(serving, {{"state", "serving"}})
      .add(unavailable, {{"state", "unavailable"}});
  report.gauge("segue_node_load_ratio", "The share of the time in which the node is busy.")
      .add(load_);
  report.gauge("segue_shard_load_ratio", "The part of that load which a shard causes.");
  for (const v1::NodeLoad::Shard& shard : shard_loads_.shards()) {
    report.add(static_cast<double>(shard.recent_work() * shard_loads_.recent_cost()),
               {{"shard", std::to_string(shard.shard())},
                {"role", shard.leads() ? "leader" : "follower"}});
  }
  report.gauge("segue_node_moves", "Shard moves that are queued or running.")
      .add(shards_.outgoing, {{"direction", "out"}})
      .add(shards_.incoming, {{"direction", "in"}});
  report.gauge("segue_node_move_remaining_bytes", "Bytes that the running move has yet to send.")
      .add(shards_.progress.bytes_left);
  report.gauge("segue_node_move_remaining_seconds", "The estimated time to send them, or 0.")
      .add(shards_.progress.seconds_left().value_or(0));
  report.gauge("segue_node_failed_moves", "Shards whose last move was given up.")
      .add(shards_.failed);
}

void NodeSnapshot::write_replication(metrics::Report& report) const {
  const std::uint64_t behind = replication_->out_of_sync;
  report.gauge("segue_node_replicas", "Replicas that are placed on the node.")
      .add(replicas_.size() - behind, {{"state", "in_sync"}})
      .add(behind, {{"state", "out_of_sync"}});
  report.counter("segue_node_failovers_total", "Shards that the node claimed for lack of a leader.")
      .add(replication_->failovers);
  report.counter("segue_node_handovers_total", "Shards that the node handed over.")
      .add(replication_->handovers);
  report.counter("segue_node_rebuilds_total", "Snapshots sent to rebuild a replica.")
      .add(replication_->rebuilds);
  report.counter("segue_node_damaged_copies_total", "Copies dropped because of damage.")
      .add(replication_->damaged_copies);
  report
      .gauge("segue_node_set_aside_copies", "Copies with committed entries that the leader lacks.")
      .add(replication_->set_aside_copies);
  report.gauge("segue_node_retained_log_bytes", "Committed entries kept for lagging replicas.")
      .add(replication_->retained_bytes);
  report.gauge("segue_node_etcd_reachable", "1 while the node can read from etcd.")
      .add(replication_->etcd_reachable);
  report.gauge("segue_node_frozen_shards", "Shards whose record in etcd is missing or outdated.")
      .add(replication_->frozen_shards);
  report.gauge("segue_node_slow", "1 while the node is much slower than its peers.")
      .add(replication_->slow == PaceMonitor::Cause::kDisk, {{"cause", "disk"}})
      .add(replication_->slow == PaceMonitor::Cause::kLink, {{"cause", "link"}});
  report.gauge("segue_node_round_trip_seconds", "The round trip to another replica's node.");
  for (const auto& [peer, time] : replication_->round_trips) {
    report.add(std::chrono::duration<double>(time).count(), {{"node", peer}});
  }
}

void NodeSnapshot::write_led_shards(metrics::Report& report) const {
  using Follower = v1::ReplicaReport::Follower;
  const auto add_shards = [&](const auto& value) {
    for (const v1::ReplicaReport& shard : replicas_) {
      if (shard.role() != v1::ReplicaReport::ROLE_LEADER) continue;
      report.add(value(shard.replica_set()), {{"shard", std::to_string(shard.shard())}});
    }
  };
  const auto add_followers = [&](const auto& value) {
    for (const v1::ReplicaReport& shard : replicas_) {
      for (const Follower& follower : shard.followers()) {
        report.add(value(shard.replica_set(), follower),
                   {{"shard", std::to_string(shard.shard())}, {"node", follower.node()}});
      }
    }
  };
  report.gauge("segue_shard_leader_epoch", "The epoch in which the node leads the shard.");
  add_shards([](const auto& set) { return set.epoch(); });
  report.gauge("segue_shard_replication_factor", "The number of replicas that the shard needs.");
  add_shards([](const auto& set) { return set.factor(); });
  report.gauge("segue_shard_in_sync_replicas", "The size of the in-sync set, with the leader.");
  add_shards([](const auto& set) { return count_in_sync(set); });
  report.gauge("segue_shard_follower_in_sync", "1 while the follower is in the in-sync set.");
  add_followers(
      [](const auto& set, const Follower& follower) { return is_in_sync(set, follower.node()); });
  const auto recovery = [](const v1::ReplicaSet& set, const Follower& follower) {
    return is_in_sync(set, follower.node()) ? Progress() : progress_of(follower);
  };
  report.gauge("segue_shard_follower_remaining_bytes", "Bytes left until the follower is in sync.");
  add_followers([&](const auto& set, const Follower& follower) {
    return recovery(set, follower).bytes_left;
  });
  report.gauge("segue_shard_follower_remaining_seconds", "The estimated time until then, or 0.");
  add_followers([&](const auto& set, const Follower& follower) {
    return recovery(set, follower).seconds_left().value_or(0);
  });
  report.gauge("segue_shard_follower_lag_entries", "Log entries that the follower has not synced.");
  add_followers([](const auto&, const Follower& follower) { return follower.lag_entries(); });
  report.gauge("segue_shard_follower_lag_bytes", "The size of the lag that is still in memory.");
  add_followers([](const auto&, const Follower& follower) { return follower.lag_bytes(); });
}

void NodeSnapshot::write_queues(metrics::Report& report) const {
  // Partitions share their name, and so does a queue that was recreated during the visit.
  std::map<std::pair<std::string_view, std::string_view>, QueueStatistics> by_name;
  for (const ListedQueue& queue : listed_) by_name[{queue.vhost, queue.name}] += queue.statistics;
  const auto add_each = [&](const auto& value) {
    for (const auto& [key, statistics] : by_name) {
      report.add(std::invoke(value, statistics),
                 {{"vhost", std::string(key.first)}, {"queue", std::string(key.second)}});
    }
  };
  // Most queues never discard a message, so a series starts with its first message.
  const auto add_discards = [&](std::uint64_t DiscardCounts::Count::* field) {
    for (const auto& queue : by_name) {
      queue.second.discards.each([&](const char* reason, const DiscardCounts::Count& count) {
        if (count.*field == 0) return;
        report.add(count.*field, {{"vhost", std::string(queue.first.first)},
                                  {"queue", std::string(queue.first.second)},
                                  {"reason", reason}});
      });
    }
  };
  report.counter("segue_queue_published_messages_total", "Messages added to the queue.");
  add_each(&QueueStatistics::published);
  report.counter("segue_queue_delivered_messages_total", "Deliveries, including redeliveries.");
  add_each(&QueueStatistics::delivered);
  report.counter("segue_queue_acked_messages_total", "Acknowledged deliveries.");
  add_each(&QueueStatistics::acked);
  report.counter("segue_queue_discarded_messages_total", "Messages dropped and not dead-lettered.");
  add_discards(&DiscardCounts::Count::dropped);
  report.counter("segue_queue_dead_lettered_messages_total", "Messages that became dead letters.");
  add_discards(&DiscardCounts::Count::dead_lettered);
  report.gauge("segue_queue_ready_messages", "Messages that wait for a consumer.");
  add_each(&QueueStatistics::ready);
  report.gauge("segue_queue_unacked_messages", "Messages that are delivered and not yet settled.");
  add_each(&QueueStatistics::unacked);
  report.gauge("segue_queue_delayed_messages", "Messages that are delayed or in retry backoff.");
  add_each(&QueueStatistics::delayed);
  report.gauge("segue_queue_consumers", "Consumers of the queue.");
  add_each(&QueueStatistics::consumers);
  report.gauge("segue_queue_paused", "1 if the queue's deliveries are paused.");
  add_each(&QueueStatistics::paused);
  report.gauge("segue_queue_lag_messages", "How far the slowest consumer of a stream is behind.");
  add_each(&QueueStatistics::max_lag);
  report.gauge("segue_queue_message_bytes", "The size of the queue's message bodies.");
  add_each(&QueueStatistics::body_bytes);
  report.gauge("segue_queue_disk_used_bytes", "The size of the queue's segment files.");
  add_each(&QueueStatistics::disk_bytes);
  report.gauge("segue_queue_oldest_message_age_seconds", "The age of the oldest ready message.");
  add_each([](const QueueStatistics& queue) { return seconds_of(queue.backlog_age_ms); });
}

}  // namespace segue::node
