#include "node/node.h"

#include <fmt/core.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <filesystem>
#include <string_view>
#include <utility>

#include "common/process/descriptor_limit.h"
#include "common/process/machine.h"
#include "node/catalog/catalog_recovery.h"
#include "node/catalog/first_start.h"
#include "node/reactor.h"

namespace segue::node {
namespace {

// Large enough for a frame with several publishes, or for a catalog snapshot.
constexpr std::int64_t kMinPeerFrameLimit = 256ll << 20;

// File descriptors that incoming connections must leave for data files and for outgoing links.
constexpr std::uint64_t kStorageDescriptors = 512;
constexpr std::uint64_t kDescriptorsPerLink = 8;

// How long startup waits for the lock on the data directory. A killed node with a large heap can
// take seconds to exit and release it.
constexpr std::chrono::seconds kDirectoryLockTimeout{5};

// Old WAL files are kept for reuse, because zero-filling a new file doubles the I/O. Keep enough of
// them to hold the log for this many checkpoint intervals.
constexpr std::uint64_t kSpareCheckpoints = 2;

MemoryDataCenter::Options memory_options(const ClusterConfig& config, const NodeConfig& self,
                                         std::uint64_t incarnation, const Clock& clock) {
  MemoryDataCenter::Options options;
  options.incarnation = incarnation;
  // Target queues discard a dead letter whose number they have seen, and the stored counters may
  // come from an old backup. Start above all earlier numbers by allowing a million per millisecond.
  options.first_dead_number = 1 + 1'000'000 * static_cast<std::uint64_t>(clock.wall_ms());
  options.memory_limit = self.memory_limit;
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
  options.durability_interval_ms = static_cast<std::uint32_t>(config.durability.interval.count());
  options.peer_delivery_bytes = config.limits.router_delivery_bytes / config.nodes.size();
  options.peer_sessions = config.limits.max_sessions;
  options.routers = config.routers.size();
  options.router_absence = config.timeouts.router_absence;
  // Keep dead-letter batches well below the max frame size, so that each also fits in one
  // write-ahead log file on the receiving node.
  options.dead_letter_batch_bytes =
      std::min<std::uint64_t>(options.dead_letter_batch_bytes, config.limits.max_frame_bytes / 2);
  return options;
}

ZmqSocket::Options socket_options(const ClusterConfig& config) {
  ZmqSocket::Options options;
  options.curve = config.security.cluster_keys;
  options.max_frame_bytes =
      std::max(kMinPeerFrameLimit, static_cast<std::int64_t>(2 * config.limits.max_frame_bytes));
  return options;
}

Listener::Options listener_options(const ClusterConfig& config) {
  Listener::Options options;
  options.socket = socket_options(config);
  options.limits.login_timeout = config.timeouts.login;
  options.limits.max_connections =
      descriptors_for_connections(kStorageDescriptors + kDescriptorsPerLink * config.nodes.size());
  return options;
}

/// Creates the parent directory of an ipc endpoint, so that a new machine needs no setup.
Status make_socket_directory(const std::string& endpoint) {
  constexpr std::string_view kIpc = "ipc://";
  if (!endpoint.starts_with(kIpc) || endpoint.starts_with("ipc://@")) return {};
  const std::filesystem::path parent =
      std::filesystem::path(endpoint.substr(kIpc.size())).parent_path();
  std::error_code error;
  if (!parent.empty()) std::filesystem::create_directories(parent, error);
  if (!error) return {};
  return Status(Code::kIoError, fmt::format("cannot create directory {} for {}: {}",
                                            parent.string(), endpoint, error.message()));
}

StartFailure failure_of(const Status& status) {
  if (status.code() == Code::kCatalogUnavailable) return StartFailure::kNetwork;
  return status.code() == Code::kInvalidConfig ? StartFailure::kDataDirectory
                                               : StartFailure::kStorage;
}

const NodeConfig& leader_of(const ClusterConfig& config) {
  const NodeConfig* leader = config.find_node(config.catalog_leader);
  return leader != nullptr ? *leader : config.nodes.front();
}

}  // namespace

Node::Node(Environment environment)
    : environment_(std::move(environment)),
      self_(*environment_.config.find_node(environment_.id)),
      incarnation_(environment_.random.next_u64()),
      listener_(environment_.context, poller_, listener_options(environment_.config), clock_,
                environment_.log),
      transport_(listener_),
      leader_transport_(environment_.context, poller_, leader_of(environment_.config).endpoint,
                        socket_options(environment_.config)),
      links_(link_options(), transport_, environment_.log),
      memory_(memory_options(environment_.config, self_, incarnation_, environment_.clock), links_,
              environment_.log, [this](QueueId queue) {
                if (catalog_ != nullptr) catalog_->request_delete(queue);
              }) {}

Node::~Node() {
  // Stop the disk threads before destroying the objects that they call back into.
  if (opened_.disk != nullptr) opened_.disk->stop();
}

Status Node::start(StartFailure& failure) {
  const Status opened = open_data();
  failure = failure_of(opened);
  SEGUE_RETURN_IF_ERROR(opened);
  failure = StartFailure::kNetwork;
  return listen();
}

Status Node::recover(bool accept_loss, StartFailure& failure) {
  recovering_ = true;
  Status recovered = recover_data(accept_loss);
  failure = failure_of(recovered);
  return recovered;
}

Status Node::open_data() {
  if (has_no_data(environment_.files, self_)) {
    CatalogFetcher fetcher = catalog_fetcher();
    const bool leads = leader_of(environment_.config).id == self_.id;
    SEGUE_RETURN_IF_ERROR(check_first_start(environment_.files, self_, leads, fetcher));
  }
  SEGUE_RETURN_IF_ERROR(open_disk());
  SEGUE_RETURN_IF_ERROR(load_catalog());
  if (const Status marked = write_start_marker(environment_.files, self_); !marked) {
    environment_.log.warn(
        "start_marker_not_written",
        {{"reason", marked},
         {"effect", "only other nodes can detect the loss of the data directory"}});
  }
  return {};
}

Status Node::recover_data(bool accept_loss) {
  const bool empty = has_no_data(environment_.files, self_);
  if (empty && !accept_loss)
    return lost_data_error(self_, "--recover-catalog cannot recover messages");
  // The only node of a cluster has lost the only catalog, and creates a new one at its next start.
  Result<FetchedCatalog> source = FetchedCatalog{"none"};
  if (!empty || environment_.config.nodes.size() > 1) source = catalog_fetcher().fetch();
  if (!source) return source.status();
  const std::string from = source->node;
  SEGUE_RETURN_IF_ERROR(open_disk());
  catalog_start_.highest_queue = memory_.highest_queue();  // now includes the queues in the WAL
  SEGUE_RETURN_IF_ERROR(install_catalog(environment_.files, self_, catalog_start_,
                                        std::move(source).value(), accept_loss,
                                        environment_.random));
  environment_.log.warn(accept_loss ? "data_loss_accepted" : "catalog_recovered",
                        {{"node", self_.id}, {"catalog_from", from}});
  poller_.add_fd(wakeup_.fd());
  return load_catalog();
}

CatalogFetcher Node::catalog_fetcher() const {
  return CatalogFetcher({environment_.config, outgoing_link(), socket_options(environment_.config),
                         environment_.context, environment_.clock, environment_.random,
                         environment_.log});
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
  options.kept_read_bytes = std::min<std::size_t>(options.kept_read_bytes, self_.memory_limit / 32);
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
  options.wakeup = [this] { wakeup_.signal(); };
  options.logger = &environment_.log;
  options.log_verified = [this](const storage::VerifiedLog& log) { return check_catalog(log); };
  std::uint64_t records = 0;
  std::uint64_t bytes = 0;
  const TimePoint began = environment_.clock.now();
  Result<storage::OpenedDisk> opened = storage::open_disk_data_center(
      environment_.files, std::move(options),
      [&](storage::DiskDataCenter& disk, const std::vector<storage::RecoveredShard>& shards) {
        return memory_.restore(disk, shards);
      },
      [&](const storage::ReplayedRecord& record) -> Status {
        ++records;
        bytes += record.command.size() + record.bodies.size();
        return memory_.replay(record);
      });
  if (!opened.is_ok()) return opened.status();
  const auto milliseconds = [](Duration duration) {
    return static_cast<std::uint64_t>(
        std::chrono::duration_cast<std::chrono::milliseconds>(duration).count());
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

Status Node::check_catalog(const storage::VerifiedLog& log) {
  for (const storage::ReplayedRecord& record : log.elsewhere) {
    v1::CatalogEntry& entry = catalog_start_.logged.emplace_back();
    if (record.shard != kCatalogShard ||
        !entry.ParseFromArray(record.command.data(), static_cast<int>(record.command.size()))) {
      return Status(Code::kCorruption,
                    fmt::format("cannot parse entry {} of the catalog log (shard {})",
                                record.index.value, record.shard.value));
    }
  }
  for (const storage::Committed& end : log.durable_elsewhere) {
    if (end.shard == kCatalogShard) catalog_start_.durable_end = end.up_to;
  }
  const ClusterConfig& config = environment_.config;
  catalog_start_.leads = leader_of(config).id == self_.id;
  catalog_start_.cluster = config.cluster;
  catalog_start_.shard_count = config.shards;
  catalog_start_.highest_queue = memory_.highest_queue();
  catalog_start_.history = log.catalog_history;
  if (recovering_) return {};  // catalog.db is about to be replaced
  const auto stored = storage::CatalogDb::peek(environment_.files, self_.data_dir + "/catalog.db");
  if (!stored.is_ok()) return stored.status();
  return check_catalog_start(*stored, catalog_start_);
}

Status Node::load_catalog() {
  Result<std::unique_ptr<storage::CatalogDb>> db =
      storage::CatalogDb::open(self_.data_dir + "/catalog.db");
  if (!db.is_ok()) return db.status();
  LogIndex log_end;
  for (const storage::Committed& end : opened_.log_ends) {
    if (end.shard == kCatalogShard) log_end = end.up_to;
  }
  catalog_ = std::make_unique<NodeCatalog>(
      catalog_options(), NodeCatalog::Parts{*opened_.disk, memory_, links_, leader_transport_,
                                            clock_, environment_.random, environment_.log});
  SEGUE_RETURN_IF_ERROR(catalog_->load(std::move(db).value(), catalog_start_.logged, log_end));
  catalog_start_.logged = {};
  dispatch_ = std::make_unique<PeerDispatch>(
      PeerDispatch::Parts{memory_, catalog_->feed(), catalog_->leader(), catalog_->stale_detector(),
                          clock_, environment_.config.catalog_leader});
  links_.set_handler(*dispatch_);
  connect_dead_letters();
  return {};
}

void Node::connect_dead_letters() {
  DeadLetterLinks::Options options;
  for (const NodeConfig& node : environment_.config.nodes) options.nodes[node.id] = node.endpoint;
  options.link = outgoing_link();
  options.link.hello.set_kind(v1::PEER_KIND_DEAD_LETTERS);
  dead_letters_ = std::make_unique<DeadLetterLinks>(
      std::move(options), catalog_->state(), memory_.dead_letter_listener(),
      [this](const std::string& endpoint) -> std::unique_ptr<LinkTransport> {
        return std::make_unique<ZmqLinkTransport>(environment_.context, poller_, endpoint,
                                                  socket_options(environment_.config));
      },
      environment_.random, environment_.log);
  memory_.forward_dead_letters(*dead_letters_);
}

Status Node::listen() {
  SEGUE_RETURN_IF_ERROR(make_socket_directory(self_.listen));
  SEGUE_RETURN_IF_ERROR(listener_.bind(self_.listen, environment_.config.security.cluster_keys));
  poller_.add_fd(wakeup_.fd());
  poller_.add_fd(environment_.signals.fd());
  environment_.log.info("node_ready", {{"node", self_.id},
                                       {"listen", listener_.bound_endpoint()},
                                       {"data_dir", self_.data_dir},
                                       {"catalog_leader", catalog_->leads()}});
  return {};
}

void Node::run() {
  Reactor reactor(Reactor::Parts{*opened_.disk, memory_, *catalog_, *dead_letters_, links_, poller_,
                                 wakeup_, environment_.signals, clock_, environment_.log},
                  environment_.config.timeouts.shutdown);
  if (recovering_) reactor.stop();
  reactor.run();
  listener_.set_linger(std::chrono::milliseconds(200));
}

v1::PeerHello Node::hello() const {
  v1::PeerHello hello;
  hello.set_protocol_version(1);
  hello.set_cluster(environment_.config.cluster);
  hello.set_shard_count(environment_.config.shards);
  hello.set_kind(v1::PEER_KIND_NODE);
  hello.set_id(self_.id);
  hello.set_incarnation(incarnation_);
  return hello;
}

NodeCatalog::Options Node::catalog_options() {
  const ClusterConfig& config = environment_.config;
  NodeCatalog::Options options;
  options.node_id = self_.id;
  options.definitions = std::move(environment_.definitions);
  options.recovered = recovering_;
  options.durable_end = catalog_start_.durable_end;
  options.leader.node_id = self_.id;
  options.leader.cluster = config.cluster;
  options.leader.shard_count = config.shards;
  for (const NodeConfig& node : config.nodes) options.leader.node_ids.push_back(node.id);
  options.link = outgoing_link();
  options.link.node_id = leader_of(config).id;
  options.link.endpoint = leader_of(config).endpoint;
  // At startup, the catalog leader waits for the other nodes to connect. Give them enough time to
  // reconnect and complete a handshake. Routers make new clients wait for the catalog for only half
  // the request timeout, so do not wait longer than that.
  options.follower_timeout = std::min(
      config.timeouts.reconnect_max + config.timeouts.link_heartbeat, config.timeouts.request / 2);
  return options;
}

NodeLink::Options Node::outgoing_link() const {
  const ClusterConfig& config = environment_.config;
  NodeLink::Options options;
  options.hello = hello();
  options.heartbeat = config.timeouts.link_heartbeat;
  options.reconnect_min = config.timeouts.reconnect_min;
  options.reconnect_max = config.timeouts.reconnect_max;
  return options;
}

LinkServer::Options Node::link_options() const {
  const ClusterConfig& config = environment_.config;
  LinkServer::Options options;
  options.cluster = config.cluster;
  options.shard_count = config.shards;
  options.node_id = self_.id;
  options.incarnation = incarnation_;
  options.catalog_leader = leader_of(config).id == self_.id;
  for (const RouterConfig& router : config.routers) options.router_ids.push_back(router.id);
  for (const NodeConfig& node : config.nodes) options.node_ids.push_back(node.id);
  options.heartbeat = config.timeouts.link_heartbeat;
  // Limit one router's unconfirmed publishes to an eighth of memory, but always allow one message.
  options.publish_window_bytes =
      std::min(config.limits.node_publish_window_bytes,
               std::max(self_.memory_limit / 8, config.limits.max_message_bytes));
  options.held_bytes = 2 * options.publish_window_bytes;
  options.pid = static_cast<std::uint32_t>(::getpid());
  options.machine = machine_name();
  return options;
}

}  // namespace segue::node
