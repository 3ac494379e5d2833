#include "node/node.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <filesystem>
#include <thread>
#include <utility>

#include "common/config/automatic_moves.h"
#include "common/process/machine.h"
#include "common/zmq/cluster_protocol.h"
#include "node/base/memory_shares.h"
#include "node/catalog/catalog_recovery.h"
#include "node/shards/replica_log.h"
#include "storage/directory/damaged_directory.h"
#include "storage/directory/data_directory.h"

namespace segue::node {
namespace {

// How long startup waits for the lock on the data directory. A killed node with a large heap can
// take seconds to exit and release it.
constexpr std::chrono::seconds kDirectoryLockTimeout{5};

// How often WAL replay checks whether the messages that it spills have been written.
constexpr std::chrono::microseconds kReplaySpillPollInterval{200};

// Old WAL files are kept for reuse, because zero-filling a new file doubles the I/O. Keep enough of
// them to hold the log for this many checkpoint intervals.
constexpr std::uint64_t kSpareCheckpoints = 2;

// The WAL that a shard move may keep for its target, in checkpoint intervals.
constexpr std::uint64_t kHeldCheckpoints = 3;

// A crash within this time of an ack redelivers the message.
constexpr std::chrono::milliseconds kAckDelay{10};
// With replicas, the delay must outlast the gap between two messages even on a slow disk, or the
// next message would wait for the ack's sync. The router can add another 10 ms.
constexpr std::chrono::milliseconds kReplicatedAckDelay{80};

MemoryDataCenter::Options memory_options(const ClusterConfig& config, const NodeConfig& self,
                                         std::uint64_t incarnation, const Clock& clock) {
  MemoryDataCenter::Options options;
  options.incarnation = incarnation;
  options.first_dead_number = first_dead_number_at(clock.wall_ms());
  options.memory_limit = self.memory_limit;
  // These messages cannot spill to disk, and a full disk must take them into the WAL's reserve.
  options.max_unlogged_bytes = std::min(
      {options.max_unlogged_bytes, self.memory_limit / 32, config.storage.wal_reserve_bytes / 2});
  options.ack_delay = kAckDelay;
  options.replicated_ack_delay = kReplicatedAckDelay;
  options.free_disk_limit = config.storage.free_disk_limit;
  options.backup_bytes_per_second = config.gc.bytes_per_second;
  if (!config.storage.backup_directory.empty()) {
    options.backup_directory =
        std::filesystem::absolute(config.storage.backup_directory).lexically_normal().string();
  }
  options.checkpoint_wal_bytes = config.storage.checkpoint_wal_bytes;
  options.checkpoint_interval = config.storage.checkpoint_interval;
  options.producer_window = config.timeouts.producer_deduplication;
  options.durability_sync = config.durability.sync;
  options.best_effort_queue_bytes = config.mqtt.qos0_queue_bytes;
  options.routers = config.routers.size();
  options.router_absence = config.timeouts.router_absence;
  // Keep dead-letter batches well below the max frame size, so that each also fits in one
  // write-ahead log file on the receiving node.
  options.dead_letter_batch_bytes =
      std::min<std::uint64_t>(options.dead_letter_batch_bytes, config.limits.max_frame_bytes / 2);
  return options;
}

}  // namespace

Node::Node(Environment environment, NodePlatform& platform)
    : environment_(std::move(environment)),
      platform_(platform),
      self_(*environment_.config.find_node(environment_.id)),
      incarnation_(environment_.random.next_u64()),
      links_(link_options(), platform_.server(), environment_.log),
      memory_(memory_options(environment_.config, self_, incarnation_, environment_.clock), links_,
              environment_.log,
              [this](QueueId queue) {
                if (catalog_ != nullptr) catalog_->request_delete(queue);
              }),
      fences_(clock_, MemoryShares{self_.memory_limit}.fence_bytes() / FenceKeeper::kEntryBytes) {}

Node::~Node() {
  if (replicator_ != nullptr) replicator_->close();
  if (placement_ != nullptr) placement_->close();
  // Stop the disk threads before destroying the objects that they call back into.
  if (opened_.disk != nullptr) opened_.disk->stop();
}

Status Node::start(std::optional<FetchedCatalog> first_catalog) {
  SEGUE_RETURN_IF_ERROR(open_disk());
  if (first_catalog.has_value()) {
    SEGUE_RETURN_IF_ERROR(install_catalog(environment_.files, self_, catalog_start_,
                                          std::move(*first_catalog), false, environment_.random));
  }
  SEGUE_RETURN_IF_ERROR(load_catalog());
  assemble();
  SEGUE_RETURN_IF_ERROR(check_replication_settings());
  configure_replication(environment_.config);
  distrust_restored_placement();
  if (storage::was_repaired(environment_.files, self_.data_dir)) {
    replicator_->distrust_copies("a repair has changed the data directory");
  }
  placement_->step();
  return {};
}

Status Node::recover(FetchedCatalog source, bool accept_loss) {
  recovering_ = true;
  const std::string from = source.node;
  SEGUE_RETURN_IF_ERROR(open_disk());
  catalog_start_.highest_queue = memory_.highest_queue();  // now includes the queues in the WAL
  SEGUE_RETURN_IF_ERROR(install_catalog(environment_.files, self_, catalog_start_,
                                        std::move(source), accept_loss, environment_.random));
  environment_.log.warn(accept_loss ? "data_loss_accepted" : "catalog_recovered",
                        {{"node", self_.id}, {"catalog_from", from}});
  SEGUE_RETURN_IF_ERROR(load_catalog());
  assemble();
  if (accept_loss) {
    SEGUE_RETURN_IF_ERROR(placement_->local().accept_loss([this] {
      opened_.disk->poll();
      std::this_thread::yield();
    }));
  }
  placement_->step();
  reactor_->stop();
  return {};
}

Status Node::open_disk() {
  const ClusterConfig& config = environment_.config;
  storage::DiskOptions options;
  options.directory = self_.data_dir;
  options.cluster = config.cluster;
  options.node_id = self_.id;
  options.shard_count = config.shards;
  options.lock_timeout = kDirectoryLockTimeout;
  options.wal_file_bytes = config.storage.wal_file_bytes;
  options.segment_bytes = config.storage.segment_bytes;
  options.wal_reserve_bytes = config.storage.wal_reserve_bytes;
  options.kept_read_bytes = std::min<std::size_t>(
      options.kept_read_bytes, MemoryShares{self_.memory_limit}.kept_read_bytes());
  options.wal_spare_bytes =
      kSpareCheckpoints *
      memory_options(config, self_, incarnation_, environment_.clock).checkpoint_after_bytes();
  storage::GcOptions gc;
  gc.thresholds.min_messages = config.gc.min_messages;
  gc.thresholds.min_bytes = config.gc.min_bytes;
  gc.thresholds.slack_bytes = config.gc.min_bytes;
  gc.thresholds.valid_percent = config.gc.valid_percent;
  gc.thresholds.merge_percent = config.gc.merge_percent;
  gc.bytes_per_second = config.gc.bytes_per_second;
  gc.keeps_reserve = true;
  options.gc = gc;
  options.scrub.bytes_per_second = config.storage.scrub_bytes_per_second;
  options.sync_interval_ms = static_cast<std::uint32_t>(config.durability.interval.count());
  options.direct_io = config.storage.direct_io;
  options.queue_name = [this](QueueId queue) {
    return catalog_ == nullptr ? std::string() : catalog_->queue_name(queue_of_lane(queue));
  };
  options.damage_found = [this](const storage::SegmentDamage& damage) {
    memory_.replicas().damage().on_damage(damage);
  };
  options.logger = &environment_.log;
  Result<PackedEntries> stored = PackedEntries();  // both callbacks run only during open_disk()
  CatalogIndex saved;
  options.saved_catalog_index = [&] {
    if (!recovering_) stored = platform_.peek_catalog(self_.data_dir + "/catalog.db");
    if (stored) saved = stored->last_index();
    return LogIndex(saved.value);
  };
  options.log_verified = [&](const storage::VerifiedLog& log) {
    return stored ? check_catalog(log, std::exchange(*stored, {})) : stored.status();
  };
  std::uint64_t records = 0;
  std::uint64_t bytes = 0;
  storage::DiskDataCenter* recovering_disk = nullptr;
  const TimePoint began = environment_.clock.now();
  Result<storage::OpenedDisk> opened = platform_.open_disk(
      std::move(options),
      [&](storage::DiskDataCenter& disk, std::vector<storage::RecoveredShard> shards) {
        recovering_disk = &disk;
        return memory_.restore(disk, std::move(shards));
      },
      [&](const storage::ReplayedRecord& record) -> Status {
        ++records;
        bytes += record.command.size() + record.bodies.size();
        SEGUE_RETURN_IF_ERROR(memory_.replay(record));
        // A replica's log may carry the catalog. Keep only the entries that catalog.db lacks.
        memory_.replicas().log(record.shard)->release_catalog(saved);
        while (memory_.spill_replayed() == Step::kRetryLater) {
          std::this_thread::sleep_for(kReplaySpillPollInterval);
          recovering_disk->poll();
        }
        return {};
      });
  if (!opened.is_ok()) return opened.status();
  const auto milliseconds = [](Duration duration) {
    return static_cast<std::uint64_t>(duration / std::chrono::milliseconds(1));
  };
  const storage::LogRecoveryTimes& log = opened->log;
  const Duration reading = log.verifying + log.replaying;
  environment_.log.info(
      "log_replayed",
      {{"log_bytes", log.bytes},
       {"log_milliseconds", milliseconds(reading)},
       {"verify_milliseconds", milliseconds(log.verifying)},
       {"replay_milliseconds", milliseconds(log.replaying)},
       {"replayed_records", records},
       {"replayed_bytes", bytes},
       {"other_milliseconds", milliseconds(environment_.clock.now() - began - reading)}});
  opened_ = std::move(opened).value();
  memory_.start(opened_.log_ends, clock_.now(), clock_.wall_ms());
  return {};
}

Status Node::check_catalog(const storage::VerifiedLog& log, const PackedEntries& stored) {
  for (const storage::ReplayedRecord& record : log.catalog_records) {
    v1::CatalogEntry entry;
    if (!entry.ParseFromArray(record.command.data(), static_cast<int>(record.command.size()))) {
      return Status(Code::kCorruption,
                    fmt::format("cannot parse entry {} of the catalog log (shard {})",
                                record.index.value, record.shard.value));
    }
    catalog_start_.logged.push_back(entry);
  }
  catalog_start_.durable_end = log.catalog_durable_end;
  const ClusterConfig& config = environment_.config;
  catalog_start_.leads = config.catalog_leader == self_.id && !environment_.joins;
  catalog_start_.node_id = self_.id;
  catalog_start_.cluster = config.cluster;
  catalog_start_.highest_queue = memory_.highest_queue();
  catalog_start_.catalog_id = log.catalog_id;
  if (recovering_) return {};  // catalog.db is about to be replaced
  return check_catalog_start(stored, catalog_start_);
}

Status Node::load_catalog() {
  SEGUE_ASSIGN_OR_RETURN(db, platform_.open_catalog(self_.data_dir + "/catalog.db"));
  LogIndex log_end;
  for (const storage::Committed& end : opened_.log_ends) {
    if (end.shard == kCatalogLogId) log_end = end.up_to;
  }
  catalog_ = std::make_unique<NodeCatalog>(
      catalog_options(), NodeCatalog::Parts{*opened_.disk, memory_, links_, connect_, clock_,
                                            environment_.random, environment_.log});
  SEGUE_RETURN_IF_ERROR(catalog_->load(std::move(db), catalog_start_.logged, log_end));
  catalog_start_.logged = {};
  return {};
}

void Node::assemble() {
  load_.set_period(automatic_moves(environment_.config).period);
  create_placement();
  const auto end_transfers = [this](ShardId shard) {
    placement_->end_transfers(shard);
    replicator_->abandon_rebuild(shard);
  };
  const auto take_handover = [this](ShardId shard) {
    return placement_->local().take_handover(shard);
  };
  replicator_ = std::make_unique<Replicator>(ReplicationParts{
      placement_->context(), etcd_records_, end_transfers, take_handover, memory_.replicas(),
      *opened_.disk->held_log(), *catalog_, links_, environment_.clock, *opened_.disk});
  placement_->incoming().add_owner(*replicator_);
  history_ = std::make_unique<NodeHistory>(
      self_.id, self_.data_dir, MemoryShares{self_.memory_limit}.history_bytes(),
      environment_.files, *opened_.disk, environment_.clock, environment_.log);
  dispatch_ = std::make_unique<PeerDispatch>(PeerDispatch::Parts{
      memory_, *catalog_, *placement_, *replicator_, *history_, links_, fences_, load_});
  links_.set_handler(*dispatch_);
  links_.count_bodies_in(memory_.account());
  links_.set_catalog(catalog_->position(), clock_.now());
  connect_dead_letters();
  reactor_ = std::make_unique<Reactor>(
      Reactor::Parts{*opened_.disk, memory_, *catalog_, *dead_letters_, *placement_, *replicator_,
                     *history_, load_, platform_, links_, fences_.cluster_clock(), clock_,
                     environment_.log},
      environment_.config.timeouts.shutdown);
}

void Node::set_limits(const ClusterConfig& config) {
  memory_.set_free_disk_limit(config.storage.free_disk_limit);
  placement_->context().options.free_disk_limit = config.storage.free_disk_limit;
  load_.set_period(automatic_moves(config).period);
  configure_replication(config);
}

Status Node::check_replication_settings() {
  if (!placement_->needs_etcd() || environment_.config.replication.enabled()) return {};
  return Status(Code::kInvalidConfig,
                fmt::format("{} belongs to a replicated cluster, but the configuration has no "
                            "replication.etcd.endpoints; add the replication settings again",
                            self_.data_dir));
}

void Node::configure_replication(const ClusterConfig& config) {
  const bool new_store =
      config.replication.enabled() && config.replication.etcd != replicator_->config().etcd;
  replicator_->configure(config, new_store ? platform_.open_record_store(config) : nullptr);
}

void Node::create_placement() {
  const ClusterConfig& config = environment_.config;
  TransferOptions options;
  options.node_id = self_.id;
  options.link = outgoing_link();
  options.window_bytes =
      std::min(options.window_bytes, MemoryShares{self_.memory_limit}.transfer_window_bytes());
  options.held_wal_bytes =
      kHeldCheckpoints * (config.storage.checkpoint_wal_bytes + config.storage.wal_file_bytes);
  options.free_disk_limit = config.storage.free_disk_limit;
  const auto reply = [this](PeerId peer, const v1::TransferStatus& status) {
    links_.send_transfer_status(peer, status);
  };
  placement_store_ = std::make_unique<CatalogPlacement>(*catalog_, clock_);
  placement_ = std::make_unique<PlacementController>(
      SingleCopyContext{
          {std::move(options), memory_.shards(), opened_.disk->copies(), *opened_.disk, connect_,
           reply, clock_, environment_.random, environment_.log},
          *placement_store_},
      etcd_records_, environment_.joins);
}

void Node::distrust_restored_placement() {
  const std::string marker = self_.data_dir + "/" + storage::kRestoredMarkerName;
  if (!environment_.files.exists(marker)) return;
  environment_.log.info("waiting_for_placement",
                        {{"reason", "shards may have moved since the restored backup was made"}});
  etcd_records_.hold_claims();
  placement_store_->await_confirmation([this, marker] {
    etcd_records_.allow_claims();
    // Ignore a failure to delete the marker. At worst, the next start waits for the catalog again.
    opened_.disk->run_in_background([this, marker] { (void)environment_.files.remove(marker); },
                                    [this] { environment_.log.info("placement_confirmed"); });
  });
}

void Node::connect_dead_letters() {
  DeadLetterLinks::Options options;
  options.nodes = configured_nodes(environment_.config);
  options.link = outgoing_link();
  options.link.hello.set_kind(v1::PEER_KIND_DEAD_LETTERS);
  options.hash_ring_bytes = MemoryShares{self_.memory_limit}.hash_ring_bytes();
  options.catalog_is_current = [this] { return catalog_->is_current(); };
  options.find_record = [this](ShardId shard) { return etcd_records_.find(shard); };
  dead_letters_ = std::make_unique<DeadLetterLinks>(std::move(options), catalog_->state(),
                                                    memory_.dead_letter_listener(), connect_,
                                                    environment_.random, environment_.log);
  memory_.forward_dead_letters(*dead_letters_);
}

LastStart Node::record_definitions() {
  const std::vector<DefinitionsDocument>& documents = environment_.definitions;
  // A start without files keeps the record, because they may only be unreadable this time.
  if (recovering_ || std::ranges::all_of(documents, &DefinitionsDocument::only_without_users))
    return {};
  storage::FileSystem& files = environment_.files;
  const std::string path = self_.data_dir + "/" + storage::kLastDefinitionsName;
  const auto report = [this, path](const Status& saved) {
    if (!saved)
      environment_.log.warn("definitions_not_recorded", {{"file", path}, {"reason", saved}});
  };
  LastStart last_start(environment_.random.next_u64(), [this, path, report](std::string record) {
    const auto saved = std::make_shared<Status>();
    opened_.disk->run_in_background(
        [this, path, saved, text = std::move(record)] {
          *saved = storage::replace_file(environment_.files, path, text);
        },
        [report, saved] { report(*saved); });
  });
  std::string stored;
  const auto load = [&]() -> Status {
    SEGUE_ASSIGN_OR_RETURN(size, storage::size_of(files, path));
    SEGUE_ASSIGN_OR_RETURN(text, storage::read_start(files, path, size));
    stored = std::move(text);
    return last_start.load(stored);
  };
  if (const Status loaded = files.exists(path) ? load() : Status(); !loaded) {
    environment_.log.warn(
        "last_definitions_discarded",
        {{"file", path}, {"reason", loaded}, {"effect", "this start changes no existing object"}});
  }
  last_start.compare_with(documents);
  if (const std::string record = last_start.record(); record != stored)
    report(storage::replace_file(files, path, record));
  return last_start;
}

NodeCatalog::Options Node::catalog_options() {
  const ClusterConfig& config = environment_.config;
  NodeCatalog::Options options;
  options.last_start = record_definitions();
  options.definitions = std::move(environment_.definitions);
  options.recovered = recovering_;
  options.restored = environment_.files.exists(self_.data_dir + "/" + storage::kRestoredMarkerName);
  options.joins = environment_.joins;
  options.durable_end = catalog_start_.durable_end;
  options.leadership.members = {configured_nodes(config), configured_routers(config),
                                config.catalog_leader, config.timeouts.router_absence};
  CatalogLeader::Options& leader = options.leadership.leader;
  leader.first_members = MemberKeeper::first_members(options.leadership.members);
  leader.node_id = self_.id;
  leader.cluster = config.cluster;
  leader.replicated = config.replication.factor > 1;
  leader.shard_count = config.shards;
  for (const NodeConfig& node : config.nodes) leader.node_ids.push_back(node.id);
  options.link = outgoing_link();
  // At startup, the catalog leader waits for the other nodes to connect. Give them enough time to
  // reconnect and complete a handshake. Routers make new clients wait for the catalog for only half
  // the request timeout, so do not wait longer than that.
  options.leadership.follower_timeout = std::min(
      config.timeouts.reconnect_max + config.timeouts.link_heartbeat, config.timeouts.request / 2);
  return options;
}

NodeLink::Options Node::outgoing_link() const {
  const ClusterConfig& config = environment_.config;
  NodeLink::Options options;
  options.hello.set_protocol_version(kClusterProtocolVersion);
  options.hello.set_cluster(config.cluster);
  options.hello.set_kind(v1::PEER_KIND_NODE);
  options.hello.set_id(self_.id);
  options.hello.set_incarnation(incarnation_);
  options.hello.set_memory_limit(self_.memory_limit);
  options.heartbeat = config.timeouts.link_heartbeat;
  options.reconnect_min = config.timeouts.reconnect_min;
  options.reconnect_max = config.timeouts.reconnect_max;
  return options;
}

LinkServer::Options Node::link_options() const {
  const ClusterConfig& config = environment_.config;
  LinkServer::Options options;
  options.cluster = config.cluster;
  options.node_id = self_.id;
  options.incarnation = incarnation_;
  options.heartbeat = config.timeouts.link_heartbeat;
  // Limit one router's unconfirmed publishes to their share of memory, but always allow one
  // message.
  options.publish_window_bytes =
      std::min(config.limits.node_publish_window_bytes,
               std::max(MemoryShares{self_.memory_limit}.publish_window_bytes(),
                        config.limits.max_message_bytes));
  options.deferred_bytes = 2 * options.publish_window_bytes;
  options.remembered_body_bytes = remembered_body_bytes(self_.memory_limit);
  options.pid = static_cast<std::uint32_t>(::getpid());
  options.machine = machine_name();
  return options;
}

}  // namespace segue::node
