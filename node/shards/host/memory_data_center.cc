#include "node/shards/host/memory_data_center.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/catalog/partitions.h"
#include "common/names/fence_key.h"
#include "common/proto_helpers/throttle.h"
#include "common/rules/queue_arguments.h"
#include "common/text/number_format.h"
#include "node/base/incremental_task_queue.h"
#include "node/base/status_error.h"
#include "node/shards/dead_letter/dead_letter_forwarder.h"
#include "node/shards/delivery/delivery.h"
#include "node/shards/delivery/queue_gets.h"
#include "node/shards/delivery/settle_handler.h"
#include "node/shards/delivery/subscriptions.h"
#include "node/shards/host/backlog_monitor.h"
#include "node/shards/host/backup_requests.h"
#include "node/shards/host/deferred_requests.h"
#include "node/shards/host/host_statistics.h"
#include "node/shards/host/key_prefix_scan.h"
#include "node/shards/host/key_scan.h"
#include "node/shards/host/last_value_indexer.h"
#include "node/shards/host/manual_collection.h"
#include "node/shards/host/queue_browse.h"
#include "node/shards/host/queue_requests.h"
#include "node/shards/host/shard_roles.h"
#include "node/shards/paging/checkpointer.h"
#include "node/shards/paging/queue_flusher.h"
#include "node/shards/paging/read_ahead.h"
#include "node/shards/paging/spiller.h"
#include "node/shards/retention/absence_clock.h"
#include "node/shards/retention/auto_delete.h"
#include "node/shards/retention/dedupe_memory.h"
#include "node/shards/retention/delay_scheduler.h"
#include "node/shards/retention/expiry_sweep.h"
#include "node/shards/retention/head_expiry.h"
#include "node/shards/retention/max_length_enforcer.h"
#include "node/shards/retention/producer_memory.h"
#include "node/shards/shard_table.h"

namespace segue::node {

namespace {

/// Publishes are blocked when the uncheckpointed log reaches this multiple of the checkpoint
/// threshold.
constexpr std::uint64_t kMaxWalBacklogFactor = 3;
/// A new partition drops no messages while it learns which keys it may deliver, and then while its
/// consumers catch up. These limit the two periods.
constexpr Duration kMaxKeyReportTime = std::chrono::seconds(30);
constexpr Duration kResizeCatchUpTime = std::chrono::seconds(2);

/// Returns null unless the definition is that of a new partition whose parents have reported.
std::shared_ptr<const AwaitedKeys> awaited_keys_of(const v1::QueueDefinition& partition) {
  if (partition.remaining_keys().empty()) return nullptr;
  const auto& hashes = partition.remaining_keys(0).hashes();
  return std::make_shared<AwaitedKeys>(AwaitedKeys{
      resize_key_source(partition), std::vector<std::uint32_t>(hashes.begin(), hashes.end())});
}

/// Returns the text for a client whose publish is refused because a replica slows the shard down.
std::string throttle_text(const v1::Throttle& cause) {
  if (cause.reason() == v1::THROTTLE_CATCH_UP) return "another copy is catching up";
  return fmt::format("its replica on node {} is short of {}", cause.node(),
                     cause.reason() == v1::THROTTLE_DISK_ALARM ? "disk space" : "memory");
}

}  // namespace

/// Components that need the storage engine (DiskDataCenter). They are created in restore().
struct DiskBackedParts {
  DiskBackedParts(const MemoryDataCenter::Options& options, storage::DiskDataCenter& disk_center,
                  PeerOutput& output, Logger& log, MemoryBudget& memory, AdmissionControl& gate,
                  QueueTable& queues, const LoopTime& clock, AutoDelete& auto_delete,
                  UnusedQueues& unused)
      : disk(disk_center),
        unlogged{options.max_unlogged_bytes},
        context{disk,
                queues,
                output,
                log,
                memory,
                gate,
                clock,
                unflushed,
                unlogged,
                options.first_dead_number,
                options.ack_delay,
                options.replicated_ack_delay,
                options.best_effort_queue_bytes},
        damage(disk, queues, shards),
        read_ahead(damage, queues, shards, memory, log),
        streams(damage, queues, memory, clock, log),
        flusher(disk, queues, memory, gate, clock, log),
        spiller(queues, memory, flusher, read_ahead, clock),
        checkpointer({options.checkpoint_after_bytes(), options.checkpoint_interval}, disk, queues,
                     shards, flusher, gate, clock, log),
        rates(output, clock),
        credit(output),
        subscriptions(options.routers, disk, queues, shards, output, credit, auto_delete, unused,
                      rates, tasks, memory, clock, log),
        settles(queues, shards, subscriptions, output),
        gets(queues, shards, subscriptions, read_ahead, unused, rates, output, clock),
        taker(disk, queues, shards, subscriptions, clock),
        browse_replies(queues, shards, taker, output),
        key_browse(damage, queues, credit, memory, browse_replies, clock),
        browse(damage, queues, key_browse, browse_replies, clock),
        key_scan(disk, damage, queues, shards, subscriptions, clock),
        oldest_delivery(damage, queues, subscriptions, output),
        indexer(disk, damage, queues, shards, clock, log),
        deferred(queues),
        key_prefixes(queues, memory.shares(), clock),
        collection(disk, queues, shards, checkpointer),
        backups({"", options.free_disk_limit, options.backup_bytes_per_second,
                 options.backup_directory},
                context, shards),
        requests(disk, queues, shards, gets, browse, taker, key_scan, oldest_delivery, collection,
                 unused, tasks, output, clock),
        delivery(queues, shards, subscriptions, output, read_ahead, streams, gets, rates, clock),
        dead_letters({options.dead_letter_batch_bytes}, damage, queues, shards, memory, clock, log),
        producers(options.producer_window, shards, memory, log),
        heads(disk, queues, shards, clock),
        expiry(disk, queues, shards, heads, clock),
        delays({options.dead_letter_batch_bytes}, disk, damage, queues, shards, memory, gate, clock,
               log),
        length(disk, queues, shards),
        backlogs(disk, shards, gate, log),
        traffic(queues, shards, subscriptions, output),
        roles({context, shards, damage, tasks, checkpointer, auto_delete, delays, dead_letters,
               subscriptions, gets, traffic, refusing},
              options.incarnation) {}

  storage::DiskDataCenter& disk;
  std::vector<ShardSettler*> unflushed;
  UnloggedTotals unlogged;
  ShardContext context;
  ShardTable shards;
  DamageDetector damage;
  ReadAhead read_ahead;
  StreamCache streams;
  QueueFlusher flusher;
  Spiller spiller;
  Checkpointer checkpointer;
  IncrementalTaskQueue tasks;
  DeliveryRates rates;
  DeliveryCredit credit;
  Subscriptions subscriptions;
  SettleHandler settles;
  QueueGets gets;
  MessageTaker taker;
  BrowseReplies browse_replies;
  KeyBrowse key_browse;
  QueueBrowse browse;
  KeyScan key_scan;
  OldestDelivery oldest_delivery;
  LastValueIndexer indexer;
  DeferredRequests deferred;
  KeyPrefixScan key_prefixes;
  ManualCollection collection;
  BackupRequests backups;
  QueueRequests requests;
  Delivery delivery;
  DeadLetterForwarder dead_letters;
  ProducerMemory producers;
  HeadExpiry heads;
  ExpirySweep expiry;
  DelayScheduler delays;
  MaxLengthEnforcer length;
  BacklogMonitor backlogs;
  ShardGate traffic;
  RefusedRoutes refusing;
  ShardRoles roles;
};

struct MemoryDataCenter::Parts {
  Parts(const Options& given, PeerOutput& out, Logger& logger, DeleteQueueRequest request_delete)
      : options(given),
        output(out),
        log(logger),
        memory(given.memory_limit),
        gate(memory, given.free_disk_limit, given.checkpoint_after_bytes() * kMaxWalBacklogFactor),
        dedupe_memory(queues, memory, logger),
        absence(given.routers, given.router_absence),
        auto_delete(queues, clock, absence, logger, std::move(request_delete)),
        router_clocks(given.router_absence),
        unused(queues, auto_delete, absence, router_clocks) {}

  const Options options;
  PeerOutput& output;
  Logger& log;
  LoopTime clock;
  MemoryBudget memory;
  AdmissionControl gate;
  QueueTable queues;
  DedupeMemory dedupe_memory;
  AbsenceClock absence;
  AutoDelete auto_delete;
  RouterClocks router_clocks;
  UnusedQueues unused;
  std::unique_ptr<DiskBackedParts> with_disk;
  DeadLetterTransport* dead_letter_transport = nullptr;
  PolicySource* policies = nullptr;
  bool catalog_loaded = false;
  bool gate_was_closed = false;
  bool was_limited = false;
  TimePoint next_disk_advice{};

  DiskBackedParts& open() {
    SEGUE_CHECK(with_disk != nullptr);
    return *with_disk;
  }
  // Recovery also opens the shards that have log records but no checkpoint.
  Shard& recovering(ShardId id) { return open().shards.find_or_add(id, open().context); }
  // Applies any pending policy change to `queue`, so that the next request sees current settings.
  void catch_up(QueueId queue) {
    if (policies != nullptr && policies->has_stale_queues()) policies->catch_up(queue);
  }
  // Starts forwarding dead letters, but only once the catalog is up to date. Stale bindings could
  // misroute them.
  void start_dead_letters() {
    if (!catalog_loaded || dead_letter_transport == nullptr) return;
    open().dead_letters.start(*dead_letter_transport);
  }
  QueueDurability durability_of(const v1::QueueDefinition& definition) const;
  bool refuses_publishes() const {
    return gate.out_of_space() && !with_disk->shards.logs().may_hand_over;
  }
  // Fits the advice for a full disk to what the disk holds. Visits all queues, once per second.
  void update_disk_advice(const storage::DiskStats& disk) {
    if (!gate.out_of_space() || clock.now < next_disk_advice) return;
    next_disk_advice = clock.now + std::chrono::seconds(1);
    const ReplicaLogs& logs = open().shards.logs();
    MessageBytes messages;
    for (const auto& [id, bytes] : logs.leader_bytes) messages += bytes;
    for (const auto& [id, shard] : open().shards.all()) {
      if (!logs.leader_bytes.contains(id)) messages += open().roles.message_bytes(id);
    }
    gate.choose_disk_advice(messages, disk.gc.debt_bytes, logs.replaces_copies);
    gate.check_disk(disk, clock.now);
  }
  void release_due_retries() {
    for (std::size_t budget = IncrementalTaskQueue::kRangesPerIteration; budget > 1;) {
      Lane* const lane = queues.backoff_timers().take_due(clock.wall_ms);
      if (lane == nullptr) return;
      open().shards.of(*lane).settler.end_backoff(*lane, --budget);
    }
  }
  void free_discarded_backoffs() {
    std::vector<RetrySchedule>& discarded = queues.discarded_backoffs();
    for (std::size_t budget = IncrementalTaskQueue::kRangesPerIteration;
         budget > 0 && !discarded.empty();) {
      discarded.back().take_due(kNever, budget);
      if (discarded.back().empty()) discarded.pop_back();
    }
  }
  // Returns the time until the next timer that concerns queues or their messages.
  Duration next_timer_in() {
    Duration soonest = std::min(unused.next_in(), open().streams.next_read_in());
    for (const ShardSettler* settler : open().unflushed)
      soonest = std::min(soonest, settler->flush_due_in());
    for (const UnloggedMessages* messages : open().unlogged.shards) {
      if (const TimePoint due = messages->next_timer(); due != TimePoint::max())
        soonest = std::min(soonest, std::max(due - clock.now, Duration::zero()));
    }
    const std::int64_t next_ms =
        std::min({open().delays.next_ms(), queues.backoff_timers().next_ms(),
                  catalog_loaded ? queues.head_timers().next_ms() : kNever});
    if (next_ms == kNever) return soonest;
    const std::chrono::milliseconds left(
        std::clamp<std::int64_t>(next_ms - clock.wall_ms, 0, kMaxExpirationMs));
    return std::min<Duration>(left, soonest);
  }
  // Logs when publishing becomes blocked or unblocked, but not when only the reason changes.
  void log_gate() {
    if (gate.closed() == gate_was_closed) return;
    gate_was_closed = gate.closed();
    if (gate_was_closed) {
      log.warn("publishes_blocked", {{"reason", gate.reason()}});
    } else {
      log.info("publishes_unblocked", {});
    }
  }
  void log_publish_limit(bool limited) {
    if (std::exchange(was_limited, limited) == limited) return;
    if (!limited) return log.info("publishes_at_full_speed", {});
    log.warn("publishes_slowed",
             {{"reason", "garbage grows faster than the disk can compact it"},
              {"advice", "use a faster disk or more nodes, or acknowledge messages in order"}});
  }
  void set_time(TimePoint now, std::int64_t wall_ms) {
    absence.advance_to(now);
    router_clocks.advance_to(now);
    clock.now = now;
    clock.wall_ms = wall_ms;
  }
};

QueueDurability MemoryDataCenter::Parts::durability_of(
    const v1::QueueDefinition& definition) const {
  if (!definition.durable()) return QueueDurability::kTransient;
  if (is_stream(definition)) return QueueDurability::kSync;
  if (const v1::FieldValue* value = value_of(definition, kDurabilityArgument)) {
    if (value->string_value() == "sync") return QueueDurability::kSync;
    if (number_of(definition, kDurabilityArgument)) return QueueDurability::kInterval;
  }
  return options.durability_sync ? QueueDurability::kSync : QueueDurability::kInterval;
}

MemoryDataCenter::MemoryDataCenter(const Options& options, PeerOutput& output, Logger& log,
                                   DeleteQueueRequest request_delete)
    : parts_(std::make_unique<Parts>(options, output, log, std::move(request_delete))) {}

MemoryDataCenter::~MemoryDataCenter() = default;

// ---- Startup

Status MemoryDataCenter::restore(storage::DiskDataCenter& disk,
                                 std::vector<storage::RecoveredShard> shards) {
  Parts& parts = *parts_;
  parts.with_disk = std::make_unique<DiskBackedParts>(parts.options, disk, parts.output, parts.log,
                                                      parts.memory, parts.gate, parts.queues,
                                                      parts.clock, parts.auto_delete, parts.unused);
  for (storage::RecoveredShard& recovered : shards) {
    // Free each checkpoint once it is loaded, or all shards would be in memory twice.
    const storage::RecoveredShard shard = std::move(recovered);
    if (shard.shard == kCatalogLogId) continue;
    SEGUE_RETURN_IF_ERROR(parts.open().roles.open(shard));
  }
  return {};
}

Status MemoryDataCenter::replay(const storage::ReplayedRecord& record) {
  Shard& shard = parts_->recovering(record.shard);
  // Only the records of a replicated shard start with an EntryHeader. A shard that was converted to
  // replication can have older records without one, so choose the log for each record.
  ShardLog& log = EntryHeader::read(record.command.view()) ? shard.replica : shard.log();
  SEGUE_RETURN_IF_ERROR(log.replay(record));
  parts_->open().producers.on_replayed();
  return {};
}

Step MemoryDataCenter::spill_replayed() {
  return parts_->open().spiller.spill_replayed();
}

void MemoryDataCenter::start(const std::vector<storage::Committed>& log_ends, TimePoint now,
                             std::int64_t wall_ms) {
  Parts& parts = *parts_;
  parts.set_time(now, wall_ms);
  for (const storage::Committed& end : log_ends) {
    if (end.shard == kCatalogLogId) continue;
    Shard& shard = parts.recovering(end.shard);
    shard.log().finish_replay(end.up_to);
    shard.replica.finish_replay(end.up_to);  // a later conversion continues the same WAL
  }
  for (const auto& [id, shard] : parts.open().shards.all()) shard->log().check_missing_files();
  parts.gate.check_disk(parts.open().disk.stats(), now);
}

ShardHost& MemoryDataCenter::shards() {
  return parts_->open().roles;
}

ReplicaHost& MemoryDataCenter::replicas() {
  return parts_->open().roles;
}

BacklogMonitor& MemoryDataCenter::backlogs() {
  return parts_->open().backlogs;
}

// ---- Catalog changes

void MemoryDataCenter::add_queue(const v1::QueueDefinition& definition) {
  Parts& parts = *parts_;
  const ShardId shard{static_cast<std::uint16_t>(definition.shard())};
  const QueueId id{definition.id()};
  // Ids from kQueueIdLimit up are reserved for priority and delay sub-queues.
  if (id.value >= kQueueIdLimit) return;
  Shard& owner = parts.open().shards.at(shard);
  ShardStateMachine& machine = owner.state;
  SEGUE_CHECK(machine.serving());
  Queue& queue = *machine.add_lane(id).as_queue();
  const bool first_time = !queue.defined;
  const bool awaited_all_keys = !first_time && queue.awaits_all_keys();
  const QueueSettings before = std::exchange(queue.settings, settings_of(definition));
  const QueueDurability durability = owner.log().durability(parts.durability_of(definition));
  machine.define(queue, definition.name(), durability, definition.auto_delete(),
                 parts.queues.totals_of(definition.vhost()));
  const auto awaited = queue.settings.awaits_parents ? awaited_keys_of(definition) : nullptr;
  queue.each_lane([&](Lane& lane) { lane.messages.await_keys(awaited); });
  if (queue.awaits_all_keys() != awaited_all_keys) {
    parts.open().length.postpone(
        id, parts.clock.now + (awaited_all_keys ? kResizeCatchUpTime : kMaxKeyReportTime));
  }
  // A scan from an earlier leadership may refer to log entries that never committed.
  if (first_time) parts.open().key_scan.forget(id);
  parts.unused.touch(queue);
  if (queue.settings.consumer_timeout != before.consumer_timeout && queue.unacked() > 0) {
    parts.open().subscriptions.retime(queue);
  }
  if (first_time && queue.had_consumer) parts.auto_delete.consumer_gone(queue, true);
}

void MemoryDataCenter::remove_queue(QueueId id) {
  Parts& parts = *parts_;
  Lane* lane = parts.queues.find(id);
  if (lane == nullptr) return;
  if (Queue* queue = lane->as_queue()) {
    ShardSettler& settler = parts.open().shards.of(*queue).settler;
    settler.count_dropped(*queue, DiscardReason::kQueueDeleted,
                          queue->ready() + queue->unacked() + queue->delayed());
    settler.count_dropped(*queue, DiscardReason::kUnsentDeadLetter, queue->dead());
    queue->each_lane([&](const Lane& part) {
      parts.queues.tracer().on_discarded(part, {0, UINT64_MAX}, DiscardReason::kQueueDeleted,
                                         parts.clock.wall_ms);
    });
  }
  parts.open().roles.delete_lane(*lane);
}

bool MemoryDataCenter::has_queue(QueueId queue) const {
  // A replica that has never served the queue may have only one of its priority or delay lanes.
  for (std::uint64_t priority = 0; priority <= kLastLane; ++priority) {
    if (parts_->queues.find_any(lane_id(queue, priority)) != nullptr) return true;
  }
  return false;
}

MemoryDataCenter::Remainder MemoryDataCenter::remainder_of(QueueId partition, LogIndex& sync) {
  const Queue* const queue = parts_->queues.find_queue(partition);
  if (queue == nullptr || !queue->defined || !queue->settings.sealed) return Remainder::kUnknown;
  Shard& shard = parts_->open().shards.of(*queue);
  // A worker may still run a cancelled job from before a failure, although its message is gone.
  bool has_backlog = queue->settings.kind.has_groups() &&
                     parts_->open().subscriptions.awaited().awaits_all(shard.state.id());
  queue->each_lane([&](const Lane& lane) {
    const LaneMessages& messages = lane.messages;
    has_backlog |=
        messages.ready() + messages.unacked() + messages.in_backoff() + messages.dying() > 0 ||
        lane.awaits_commit();
  });
  if (has_backlog) {
    sync = {};
    return Remainder::kBacklog;
  }
  if (queue->logged() && sync == LogIndex()) {
    shard.settler.flush();
    if (!shard.settler.has_unflushed()) sync = shard.leader.propose_sync(*queue);
    return Remainder::kBacklog;
  }
  if (shard.state.applied() < sync) return Remainder::kBacklog;
  return queue->delayed() + queue->dead() > 0 ? Remainder::kDelayedOrDead : Remainder::kNothing;
}

std::set<QueueId> MemoryDataCenter::take_exclusively_consumed() {
  return parts_->open().subscriptions.take_exclusively_consumed();
}

std::optional<std::set<std::uint32_t>> MemoryDataCenter::remaining_keys(
    const v1::QueueDefinition& queue, QueueId partition) {
  const Queue* const sealed = parts_->queues.find_queue(partition);
  SEGUE_CHECK(sealed != nullptr && sealed->settings.sealed);
  const auto* const found = parts_->open().key_scan.keys_of(*sealed, resize_key_source(queue));
  if (found == nullptr ||
      (sealed->settings.kind.has_groups() &&
       parts_->open().subscriptions.awaited().awaits_all(sealed->messages.shard())))
    return std::nullopt;
  std::set<std::uint32_t> keys(found->begin(), found->end());
  // The scan cannot find a cancelled job, which keeps its key until its delivery ends.
  sealed->each_lane([&](const Lane& lane) {
    for (const auto& [first, last] : lane.messages.replaced().ranges()) {
      for (std::uint64_t at = first; lane.groups && at <= last; ++at) {
        const MessageGroups::Key key = lane.groups->key_at(Sequence{at});
        if (key != MessageGroups::kNoGroup) keys.insert(static_cast<std::uint32_t>(key >> 32));
      }
    }
  });
  if (keys.size() > kMaxRemainingKeys) return std::nullopt;
  return keys;
}

void MemoryDataCenter::update_vhost(const v1::VhostDefinition& vhost) {
  if (QueueTotals* const totals = parts_->queues.find_totals(vhost.name()))
    totals->max_bytes = vhost.has_max_bytes() ? std::optional(vhost.max_bytes()) : std::nullopt;
}

void MemoryDataCenter::follow_policies(PolicySource& policies) {
  parts_->policies = &policies;
  parts_->open().requests.follow_policies(policies);
  parts_->open().roles.follow_policies(policies);
}

QueueId MemoryDataCenter::highest_queue() const {
  QueueId highest{0};
  for (const Lane* lane : parts_->queues.all_lanes())
    highest = std::max(highest, queue_of_lane(lane->messages.id()));
  return highest;
}

void MemoryDataCenter::end_of_catalog_load() {
  parts_->open().roles.on_catalog_loaded();
  parts_->catalog_loaded = true;
  parts_->start_dead_letters();
}

void MemoryDataCenter::forward_dead_letters(DeadLetterTransport& transport) {
  parts_->dead_letter_transport = &transport;
  parts_->start_dead_letters();
}

DeadLetterListener& MemoryDataCenter::dead_letter_listener() {
  return parts_->open().dead_letters;
}

// ---- Peer requests

void MemoryDataCenter::on_publish(PeerId peer, const v1::ShardPublish& publish,
                                  SharedBytes bodies) {
  Parts& parts = *parts_;
  parts.gate.check_memory();
  Shard* shard =
      publish.shard() < kMaxShards
          ? parts.open().shards.find_serving(ShardId{static_cast<std::uint16_t>(publish.shard())})
          : nullptr;
  // Later publishes must not overtake a refused one.
  const std::pair<PeerId, std::uint32_t> route{peer, publish.shard()};
  RefusedRoutes& refusing = parts.open().refusing;
  // Urgent publishes are independent of the others, and of each other.
  const bool is_urgent = is_urgent_publish(publish.producer_id(), bodies.size());
  if (publish.resumes()) resume_publishes(peer, publish);
  const bool refused_before = refusing.contains(route) && !is_urgent;
  for (const v1::QueueTarget& target : publish.targets()) {
    parts.catch_up(QueueId{target.queue_id()});
  }
  const bool dead_letters = producer_kind(publish.producer_id()) == ProducerKind::kDeadLetters;
  const bool admitted =
      !parts.gate.closed() || is_urgent || (parts.gate.admits_transfers() && dead_letters);
  if (shard != nullptr && admitted && !refused_before && !shard->throttle) {
    const Lane* const target = dead_letters && !publish.targets().empty()
                                   ? parts.queues.find(QueueId{publish.targets(0).queue_id()})
                                   : nullptr;
    if (target != nullptr && target->defined &&
        !parts.open().producers.admit_dead_letters(publish.producer_id(), *target)) {
      // Answer as a full queue does, so that only this source and target wait.
      v1::ShardConfirm full;
      full.set_batch_id(publish.batch_id());
      full.add_refusals();
      return parts.output.confirm(peer, std::move(full));
    }
    parts.gate.on_admitted(bodies.size() + publish.batch().size());
    shard->publisher.publish(peer, publish, std::move(bodies));
    // If the log had no space for this publish, refuse the peer's later ones to this shard too.
    if (!parts.gate.admits_transfers() && !is_urgent) refusing.insert(route);
    return;
  }
  if (publish.shard() < kMaxShards && !is_urgent) refusing.insert(route);
  v1::ShardConfirm confirm;
  confirm.set_batch_id(publish.batch_id());
  *confirm.mutable_error() =
      shard == nullptr
          ? not_leader_error(publish.shard())
          : status_error(Code::kShardBlocked, "",
                         fmt::format("shard {} is not accepting publishes: {}", publish.shard(),
                                     parts.gate.closed() ? parts.gate.reason()
                                     : shard->throttle   ? throttle_text(*shard->throttle)
                                                         : "an earlier publish was refused"));
  if (parts.gate.closed()) {
    confirm.mutable_throttle()->set_reason(alarm_reason(parts.gate.alarm()));
  } else if (shard != nullptr && shard->throttle) {
    *confirm.mutable_throttle() = *shard->throttle;
  }
  confirm.set_not_leader(shard == nullptr);
  confirm.set_refused(shard != nullptr && parts.refuses_publishes() && !is_urgent);
  parts.output.confirm(peer, std::move(confirm));
}

void MemoryDataCenter::resume_publishes(PeerId peer, const v1::ShardPublish& publish) {
  if (!is_urgent_publish(publish.producer_id(), publish.body_bytes()))
    parts_->open().refusing.erase({peer, publish.shard()});
}

void MemoryDataCenter::on_consumer_command(PeerId peer, const v1::ConsumerCommand& command) {
  if (command.has_rate_use()) return parts_->open().rates.on_report(command.rate_use());
  if (!parts_->open().traffic.admits(peer, command)) return;
  if (command.has_subscribe()) parts_->catch_up(QueueId{command.subscribe().queue_id()});
  parts_->open().subscriptions.on_command(peer, command);
}

void MemoryDataCenter::expect_routers(std::size_t routers) {
  parts_->open().subscriptions.awaited().expect_routers(routers);
  parts_->absence.expect_routers(routers);
}

void MemoryDataCenter::set_free_disk_limit(std::uint64_t bytes) {
  parts_->gate.set_free_disk_limit(bytes);
  parts_->open().backups.set_free_disk_limit(bytes);
}

void MemoryDataCenter::on_consumers_resumed(PeerId peer,
                                            std::span<const std::uint32_t> pending_shards) {
  parts_->absence.on_router_resumed(peer);
  parts_->open().traffic.on_resumed(peer, pending_shards);
}

void MemoryDataCenter::on_grant(PeerId peer, const v1::CreditGrant& grant) {
  parts_->open().credit.of(peer)->on_grant(grant);
}

void MemoryDataCenter::on_recall(PeerId peer, const v1::CreditRecall& recall) {
  parts_->open().credit.of(peer)->on_recall(recall);
}

void MemoryDataCenter::on_settle(PeerId peer, const v1::PeerSettle& settle) {
  if (parts_->open().traffic.admits(peer, settle)) parts_->open().settles.on_settle(peer, settle);
}

void MemoryDataCenter::on_queue_request(PeerId peer, const v1::QueueRequest& request) {
  if (!parts_->open().traffic.admits(peer, request)) return;
  if (request.has_backup()) return parts_->open().backups.on_request(peer, request);
  parts_->catch_up(QueueId{request.queue_id()});
  if (parts_->open().deferred.defer_if_needed(peer, request)) return;
  parts_->open().requests.on_request(peer, request);
}

void MemoryDataCenter::on_peer_deferred(PeerId peer, bool deferred) {
  parts_->open().subscriptions.awaited().on_router_deferred(peer, deferred);
}

void MemoryDataCenter::on_peer_up(PeerId peer, const PeerIdentity& identity) {
  if (identity.kind == v1::PEER_KIND_ROUTER) parts_->router_clocks.on_router_up(peer, identity.id);
  parts_->open().traffic.on_peer_up(peer, identity);
}

void MemoryDataCenter::on_peer_lost(PeerId peer, LinkEnding ending) {
  parts_->absence.on_peer_lost(peer);
  parts_->router_clocks.on_peer_lost(peer, ending);
  parts_->open().traffic.on_peer_lost(peer, ending);
  parts_->open().subscriptions.on_peer_lost(peer);
  parts_->open().deferred.on_peer_lost(peer);
  parts_->open().key_browse.on_peer_lost(peer);
  std::erase_if(parts_->open().refusing, [&](const auto& route) { return route.first == peer; });
}

bool MemoryDataCenter::awaits_routers() const {
  return parts_->absence.stopped();
}

// ---- Event loop

void MemoryDataCenter::begin_iteration(TimePoint now, std::int64_t wall_ms) {
  parts_->set_time(now, wall_ms);
}

void MemoryDataCenter::on_committed(ShardId shard, LogIndex up_to) {
  parts_->open().roles.on_committed(shard, up_to);
}

void MemoryDataCenter::on_tick(TimePoint now, std::int64_t wall_ms) {
  Parts& parts = *parts_;
  DiskBackedParts& open = parts.open();
  parts.set_time(now, wall_ms);
  parts.gate.check_memory();
  const storage::DiskStats disk = open.disk.stats();
  parts.gate.check_disk(disk, now);
  parts.update_disk_advice(disk);
  parts.log.on_tick();
  parts.log_gate();
  parts.log_publish_limit(disk.gc.publish_limit_bytes_per_second > 0);
  parts.auto_delete.on_tick();
  parts.queues.tracer().traces().on_tick(now);
  parts.dedupe_memory.on_tick(now, wall_ms, parts.policies);
  parts.queues.lookahead().on_tick(parts.memory.shares().group_bytes(), now, parts.log);
  open.subscriptions.on_tick();
  open.credit.on_tick();
  open.rates.on_tick();
  open.delivery.on_tick();
  open.gets.on_tick();
  open.key_scan.on_tick();
  open.indexer.on_tick();
  open.key_prefixes.on_tick();
  open.length.on_tick(now);
  open.read_ahead.on_tick();
  open.streams.on_tick();
  open.spiller.on_tick();
  open.producers.on_tick(wall_ms);
  if (parts.catalog_loaded) open.expiry.on_tick();
  open.checkpointer.on_tick();
  // This comes second, so that repeated runs cannot keep out the checkpoints that the WAL needs.
  open.collection.on_tick();
  open.dead_letters.on_tick();
  open.backups.on_tick();
  std::vector<FailureReasons*> reasons;
  for (const auto& [id, shard] : open.shards.all()) {
    shard->leader.on_tick();
    shard->settler.on_tick();
    FailureReasons& own = shard->settler.failure_reasons();
    if (own.bytes() == 0) continue;
    own.forget_deleted([&](QueueId lane) { return parts.queues.find(lane) != nullptr; });
    reasons.push_back(&own);
  }
  FailureReasons::share_memory(std::move(reasons), parts.memory.shares().failure_reason_bytes());
}

void MemoryDataCenter::log_settlements() {
  DiskBackedParts& open = parts_->open();
  std::erase_if(open.unlogged.shards, [](UnloggedMessages* messages) {
    messages->log_due();
    return messages->next_timer() == TimePoint::max();
  });
  for (ShardSettler* settler : std::exchange(open.unflushed, {})) settler->flush_if_due();
  ++open.context.write_number;
}

void MemoryDataCenter::end_iteration(TimePoint now, std::int64_t wall_ms) {
  DiskBackedParts& open = parts_->open();
  parts_->set_time(now, wall_ms);
  open.credit.begin_deliveries();
  open.read_ahead.end_iteration();
  open.streams.start_reads();
  parts_->unused.end_iteration();
  parts_->release_due_retries();
  parts_->free_discarded_backoffs();
  open.delays.end_iteration();
  open.tasks.end_iteration();
  open.roles.end_iteration();
  open.indexer.end_iteration();
  for (const auto& [peer, request, ends] : open.deferred.take_ready()) {
    if (open.traffic.admits(peer, request)) open.requests.on_request(peer, request);
  }
  open.key_browse.end_iteration();
  open.delivery.end_iteration();
  open.credit.end_deliveries();
  // Enforce TTLs and length limits only once the catalog is up to date. Stale settings could drop
  // messages that should be kept.
  if (parts_->catalog_loaded) {
    open.heads.end_iteration();
    open.expiry.end_iteration();
    open.length.end_iteration(
        now, [&](const Queue& queue) { return open.subscriptions.awaits_holders(queue); });
  }
  open.dead_letters.end_iteration();
  open.key_scan.end_iteration();
  log_settlements();
  open.spiller.end_iteration();
  open.checkpointer.step();
  open.flusher.step();
  if (parts_->gate.needs_disk_check()) {
    parts_->gate.check_memory();
    parts_->gate.check_disk(open.disk.stats(), now);
  }
}

bool MemoryDataCenter::has_pending_work() const {
  const DiskBackedParts& open = *parts_->with_disk;
  const bool drops = parts_->catalog_loaded &&
                     (!parts_->queues.over_length().empty() || open.expiry.has_pending_work());
  return drops || !parts_->queues.ready().empty() || open.checkpointer.has_pending_work() ||
         open.credit.has_pending_work() || open.tasks.has_pending_work() ||
         open.delays.has_pending_work() || open.dead_letters.has_pending_work() ||
         open.key_scan.has_pending_work() || !parts_->queues.discarded_backoffs().empty() ||
         open.indexer.has_pending_work() || open.key_browse.has_pending_work() ||
         open.roles.has_pending_work() || parts_->next_timer_in() == Duration::zero();
}

std::optional<Duration> MemoryDataCenter::next_timer_in() const {
  const Duration left = std::min(parts_->next_timer_in(),
                                 parts_->open().spiller.next_pass_in().value_or(Duration::max()));
  return left == Duration::max() ? std::nullopt : std::optional(left);
}

void MemoryDataCenter::begin_shutdown(std::function<void()> done) {
  parts_->open().backups.abandon("the node is stopping");
  for (const auto& [id, shard] : parts_->open().shards.all()) {
    if (!shard->unlogged.log_all()) shard->unlogged.abandon();
    // A replicated shard has moved on with its consumers, or will fail over without them.
    if (shard->state.serving() && !shard->replica.is_active())
      parts_->open().subscriptions.store_claims(id);
    shard->settler.flush();
    shard->settler.drops().flush();
  }
  parts_->open().checkpointer.begin_shutdown(std::move(done));
}

std::vector<LoadMeter::ShardSample> MemoryDataCenter::take_work() {
  std::vector<LoadMeter::ShardSample> samples;
  for (const auto& [id, shard] : parts_->open().shards.all()) {
    const std::uint64_t work = std::exchange(parts_->queues.activity().shard_work[id.value], 0);
    samples.push_back({id, shard->state.serving(), static_cast<double>(work)});
  }
  return samples;
}

void MemoryDataCenter::find_busiest_queue(v1::NodeLoad::Shard& shard) const {
  const Shard* const served =
      parts_->open().shards.find_serving(ShardId(static_cast<std::uint16_t>(shard.shard())));
  if (served == nullptr) return;
  double total = 0;
  double highest = 0;
  for (Lane* lane : served->state.lanes()) {
    const Queue* const queue = lane->as_queue();
    if (queue == nullptr) continue;
    const double rate = queue->traffic->rate(Flow::kPublished, parts_->clock.now) +
                        queue->traffic->rate(Flow::kDelivered, parts_->clock.now);
    total += rate;
    if (rate <= highest) continue;
    highest = rate;
    shard.set_busiest_queue(queue->messages.id().value);
  }
  if (total > 0) shard.set_busiest_queue_share(static_cast<float>(highest / total));
}

bool MemoryDataCenter::backs_up() const {
  return parts_->open().disk.backup().stage == storage::BackupState::Stage::kRunning;
}

void MemoryDataCenter::on_memory_measured(std::uint64_t bytes) {
  parts_->memory.set_process_bytes(bytes);
}

std::uint64_t MemoryDataCenter::message_bytes() const {
  return parts_->memory.used();
}

MemoryAccount& MemoryDataCenter::account() {
  return parts_->memory.account();
}

std::string MemoryDataCenter::memory_shortage() const {
  if (!parts_->memory.metadata_high()) return {};
  return fmt::format(
      "memory_limit ({}) has no room for more queues, exchanges or bindings; delete some or raise "
      "the limit",
      human_bytes(parts_->memory.limit()));
}

bool MemoryDataCenter::blocked() const {
  return parts_->gate.closed();
}

v1::NodeState MemoryDataCenter::state() const {
  const Parts& parts = *parts_;
  const storage::DiskStats disk = parts.with_disk->disk.stats();
  v1::NodeState state;
  state.set_blocked_reason(parts.gate.reason());
  state.set_blocked_by(parts.gate.alarm());
  state.set_refuses_publishes(parts.refuses_publishes());
  state.set_memory_bytes(parts.memory.used());
  state.set_memory_shortage(memory_shortage());
  state.set_memory_limit(parts.memory.limit());
  state.set_disk_free_bytes(disk.free_bytes);
  state.mutable_capacity()->set_free_disk_limit_bytes(parts.gate.free_disk_limit());
  state.set_wal_bytes(disk.wal_bytes);
  state.set_publish_limit_bytes_per_second(disk.gc.publish_limit_bytes_per_second);
  state.set_quarantined(disk.quarantined);
  state.set_queues(parts.queues.size());
  state.set_vhosts_out_of_keys(parts.queues.count_out_of_keys(parts.memory.shares()));
  for (const v1::KeyPrefix& prefix : parts.with_disk->key_prefixes.largest())
    *state.add_largest_key_prefixes() = prefix;
  for (const v1::Backlog& backlog : parts.with_disk->backlogs.backlogs())
    *state.add_backlogs() = backlog;
  state.set_has_little_memory(parts.memory.metadata_nearly_high());
  for (const auto& [id, shard] : parts.with_disk->shards.all()) {
    state.set_cluster_time(
        std::max(state.cluster_time(), shard->state.producers().newest_fence_epoch()));
  }
  const QueueTotals totals = parts.queues.totals();
  state.set_ready(totals.ready);
  state.set_unacked(totals.unacked);
  state.set_consumers(parts.queues.activity().consumers);
  parts.queues.activity().traffic.describe(parts.clock.now, *state.mutable_traffic());
  return state;
}

HostStatistics MemoryDataCenter::statistics() const {
  const Parts& parts = *parts_;
  return {.activity = parts.queues.activity(),
          .disk = parts.with_disk->disk.stats(),
          .message_memory_bytes = parts.memory.used(),
          .memory_alarm = parts.gate.closed_for_memory(),
          .disk_alarm = parts.gate.closed_for_disk(),
          .disk_full = parts.gate.out_of_space(),
          .metadata_alarm = parts.memory.metadata_high()};
}

std::optional<QueueStatistics> MemoryDataCenter::statistics(QueueId queue_id) const {
  const Queue* queue = parts_->queues.find_queue(queue_id);
  if (queue == nullptr) return std::nullopt;
  return parts_->open().requests.statistics(*queue);
}

Status MemoryDataCenter::check_counts() const {
  using Phase = LaneMessages::Phase;
  const DiskBackedParts& parts = parts_->open();
  for (const auto& [id, shard] : parts.shards.all()) {
    const bool is_settling =
        !parts.tasks.empty() || shard->settler.has_unflushed() || shard->leader.has_pending();
    const Phase serving = is_settling ? Phase::kSettling : Phase::kSettled;
    const Phase phase = shard->state.serving() ? serving : Phase::kFollowing;
    for (const Lane* lane : shard->state.lanes())
      SEGUE_RETURN_IF_ERROR(lane->messages.check_counts(parts.disk, phase));
  }
  return parts_->queues.check_totals(parts.disk);
}

}  // namespace segue::node
