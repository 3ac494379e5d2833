#include "node/node_process.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <filesystem>
#include <functional>
#include <string_view>
#include <utility>

#include "common/config/config_security.h"
#include "common/metrics/histogram.h"
#include "common/process/descriptor_limit.h"
#include "common/process/machine.h"
#include "common/zmq/listener.h"
#include "common/zmq/zmq_socket.h"
#include "node/base/peer/local_links.h"
#include "node/catalog/catalog_fetcher.h"
#include "node/catalog/first_start.h"
#include "node/cluster/etcd/etcd_store.h"
#include "node/node.h"
#include "node/node_platform.h"
#include "node/node_snapshot.h"
#include "storage/directory/damaged_directory.h"

namespace segue::node {
namespace {

// Large enough for a frame with several publishes, or for a catalog snapshot.
constexpr std::int64_t kMinPeerFrameLimit = 256ll << 20;

// The file descriptors that incoming connections must leave for each outgoing link.
constexpr std::uint64_t kDescriptorsPerLink = 8;

// Long, because the check visits every replica.
constexpr Duration kCheckInterval = std::chrono::milliseconds(400);

ZmqSocket::Options socket_options(const ClusterConfig& config) {
  ZmqSocket::Options options;
  options.curve = config.security.cluster_keys;
  options.max_frame_bytes =
      std::max(kMinPeerFrameLimit, static_cast<std::int64_t>(2 * config.limits.max_frame_bytes));
  return options;
}

std::size_t connection_limit(std::size_t nodes) {
  return descriptors_for_connections(kStorageDescriptors + metrics::Exporter::kDescriptors +
                                     kDescriptorsPerLink * nodes);
}

Listener::Options listener_options(const ClusterConfig& config) {
  Listener::Options options;
  options.socket = socket_options(config);
  options.limits.login_timeout = config.timeouts.login;
  options.limits.max_connections = connection_limit(config.nodes.size());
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

/// Warns if `directory` cannot have hard links. Ignores other failures, such as a full disk.
void check_hard_links(storage::FileSystem& files, const std::string& directory, Logger& log) {
  const std::string probe = directory + "/link_probe";
  if (files.make_directories(probe) && files.open(probe + "/file", storage::OpenMode::kReadWrite) &&
      files.link(probe + "/file", probe + "/link").code() == Code::kNotImplemented) {
    log.warn("no_hard_links",
             {{"directory", directory},
              {"effect", "shard moves, online backups and the rebuilding of replicas will fail"},
              {"advice", "use a file system with hard links, such as ext4 or XFS"}});
  }
  (void)storage::remove_tree(files, probe);
}

ExitCode failure_of(const Status& status) {
  if (status.code() == Code::kCatalogUnavailable) return kExitUnavailable;
  if (status.code() == Code::kNotAllowed) return kExitConfig;
  return status.code() == Code::kInvalidConfig ? kExitDataDirectory : kExitStorage;
}

}  // namespace

class NodeProcessImpl final : public NodeProcess, private NodePlatform {
 public:
  NodeProcessImpl(Node::Environment environment, ServiceLoop& loop);

  Status start(const StartupPolicy& policy, ExitCode& failure) override;
  Status recover(bool accept_loss, ExitCode& failure) override;
  void finish() override;

  void run_iteration() override;
  Duration idle_time() const override;
  /// A second call skips the checkpoints, so that the next start replays the WAL.
  void stop(int signal) override;
  bool is_finished() const override { return node_.reactor().is_finished(); }
  Status reload(const ClusterConfig& config) override;
  void on_memory_measured(MemoryUse use) override;
  /// Returns the memory that the node counts for messages.
  std::uint64_t load_bytes() const override { return node_.memory().message_bytes(); }
  std::string why_not_ready() override;
  std::unique_ptr<metrics::Snapshot> snapshot() override;

  bool leads_catalog() override { return node_.catalog().leads(); }
  void stop_writing_inline() override { node_.disk().stop_writing_inline(); }
  bool was_woken_alone() const override {
    return poller_.ready().size() == 1 && poller_.ready()[0].fd == wakeup_.fd() &&
           poller_.sockets_are_idle();
  }
  std::function<std::unique_ptr<LinkTransport>()> local_connector() override {
    return [this] { return local_links_.connect(); };
  }
  bool has_local_requests() const override { return local_links_.has_requests(); }
  bool has_local_replies() const override { return local_links_.has_replies(); }

 private:
  ServerTransport& server() override { return local_links_; }
  std::unique_ptr<LinkTransport> connect(const std::string& endpoint) override;
  Result<storage::OpenedDisk> open_disk(storage::DiskOptions options,
                                        const ShardsReady& shards_ready,
                                        const Replay& replay) override;
  Result<PackedEntries> peek_catalog(const std::string& path) override;
  Result<std::unique_ptr<storage::CatalogDb>> open_catalog(const std::string& path) override;
  ProcessLoad take_load() override { return loop_.take_load(); }

  Status open_data(const StartupPolicy& policy);
  Status recover_data(bool accept_loss);
  CatalogFetcher catalog_fetcher();
  /// Waits between attempts to fetch the catalog. If the cluster has refused this node, passes
  /// `reason` on to everyone who connects, so that `segue node add` can report it.
  void pause_first_start(const Status& reason, Duration duration);
  /// Binds the listener, unless it is already bound or has no address.
  Status bind();
  Status listen();
  /// Follows changes of the members and users, and updates `readiness_problem_`.
  void check_cluster();
  /// Records that the node has left its cluster, so that it never starts a new one by accident.
  void note_removal();
  std::unique_ptr<RecordStore> open_record_store(const ClusterConfig& config) override;

  const ClusterConfig& config_;
  const NodeConfig& self_;
  storage::FileSystem& files_;
  const Clock& system_clock_;
  Random& random_;
  Logger& log_;
  ServiceLoop& loop_;
  Poller& poller_;
  ZmqContext context_{io_threads_for(usable_cores())};
  Wakeup wakeup_;
  Listener listener_;
  ZmqServerTransport remote_links_{listener_};
  LocalLinks local_links_{remote_links_};
  bool bound_ = false;
  bool accepts_loss_ = false;
  bool is_busy_ = true;
  bool has_seen_users_ = false;
  TimePoint next_check_{};
  std::string readiness_problem_;  // as of the last check
  metrics::Histogram wal_syncs_;
  Node node_;
};

std::unique_ptr<NodeProcess> NodeProcess::create(const ClusterConfig& config, const std::string& id,
                                                 std::vector<DefinitionsDocument>&& definitions,
                                                 storage::FileSystem& files, Random& random,
                                                 ServiceLoop& loop) {
  return std::make_unique<NodeProcessImpl>(
      Node::Environment{config, id, std::move(definitions), files, loop.system_clock(), random,
                        loop.log()},
      loop);
}

NodeProcessImpl::NodeProcessImpl(Node::Environment environment, ServiceLoop& loop)
    : config_(environment.config),
      self_(*config_.find_node(environment.id)),
      files_(environment.files),
      system_clock_(environment.clock),
      random_(environment.random),
      log_(environment.log),
      loop_(loop),
      poller_(loop.poller()),
      listener_(context_, poller_, listener_options(config_), loop.clock(), log_),
      node_(std::move(environment), *this) {
  poller_.add_fd(wakeup_.fd());
}

std::unique_ptr<LinkTransport> NodeProcessImpl::connect(const std::string& endpoint) {
  if (endpoint == self_.endpoint) return local_links_.connect();
  return std::make_unique<ZmqLinkTransport>(context_, poller_, endpoint, socket_options(config_),
                                            &config_.security.cluster_keys);
}

Result<storage::OpenedDisk> NodeProcessImpl::open_disk(storage::DiskOptions options,
                                                       const ShardsReady& shards_ready,
                                                       const Replay& replay) {
  options.reserves_on_demand = true;
  options.refuses_bursts = true;
  // With several replicas, an old copy catches up from the others.
  if (config_.replication.factor == 1) options.outer_log_ends = self_.marker_path("log_ends");
  options.accepts_old_copy = accepts_loss_;
  options.wakeup = [this] { wakeup_.signal(); };
  options.wal_synced = [this](Duration duration) { wal_syncs_.observe(duration); };
  return storage::open_disk_data_center(files_, std::move(options), shards_ready, replay);
}

Result<PackedEntries> NodeProcessImpl::peek_catalog(const std::string& path) {
  return storage::CatalogDb::peek(files_, path);
}

Result<std::unique_ptr<storage::CatalogDb>> NodeProcessImpl::open_catalog(const std::string& path) {
  return storage::CatalogDb::open(path);
}

std::unique_ptr<RecordStore> NodeProcessImpl::open_record_store(const ClusterConfig& config) {
  return std::make_unique<EtcdStore>(config.replication.etcd, config.cluster,
                                     [this] { wakeup_.signal(); });
}

Status NodeProcessImpl::start(const StartupPolicy& policy, ExitCode& failure) {
  const Status opened = open_data(policy);
  failure = failure_of(opened);
  SEGUE_RETURN_IF_ERROR(opened);
  failure = kExitUnavailable;
  return listen();
}

Status NodeProcessImpl::recover(bool accept_loss, ExitCode& failure) {
  accepts_loss_ = accept_loss;
  Status recovered = recover_data(accept_loss);
  failure = failure_of(recovered);
  return recovered;
}

Status NodeProcessImpl::open_data(const StartupPolicy& policy) {
  if (storage::is_partly_set_aside(files_, self_.data_dir)) {
    SEGUE_RETURN_IF_ERROR(storage::set_data_aside(files_, self_.data_dir));
  }
  Result<std::optional<FetchedCatalog>> first_catalog = std::optional<FetchedCatalog>();
  const auto pause = std::bind_front(&NodeProcessImpl::pause_first_start, this);
  if (policy.has_missed_replication(self_, files_, log_, pause)) {
    log_.info("joining_replicated_cluster",
              {{"detail",
                "etcd has records of this cluster, so this node gets its data from the others; to "
                "create a new cluster instead, delete the cluster's keys in etcd"}});
    node_.join();
  } else if (has_no_data(files_, self_)) {
    if (has_removed_marker(files_, self_)) {
      log_.warn("node_was_removed", {{"marker", self_.marker_path("removed")},
                                     {"detail",
                                      "this node can only join an existing cluster; to use it in a "
                                      "new cluster, delete the marker file"}});
      log_.flush();
    }
    CatalogFetcher fetcher = catalog_fetcher();
    const bool leads = config_.catalog_leader == self_.id;
    first_catalog = check_first_start(files_, self_, leads, fetcher, pause);
    if (!first_catalog) return first_catalog.status();
    if (leads && !first_catalog->has_value()) SEGUE_RETURN_IF_ERROR(check_new_cluster(config_));
  }
  loop_.on_starting("recovering the data directory");
  SEGUE_RETURN_IF_ERROR(node_.start(std::move(first_catalog).value()));
  check_hard_links(files_, self_.data_dir, log_);
  if (const Status marked = write_start_marker(files_, self_); !marked) {
    log_.warn("start_marker_not_written",
              {{"reason", marked},
               {"effect", "only other nodes can detect the loss of the data directory"}});
  }
  return {};
}

Status NodeProcessImpl::recover_data(bool accept_loss) {
  const bool empty = has_no_data(files_, self_);
  if (empty && !accept_loss)
    return lost_data_error(self_, "--recover-catalog cannot recover messages");
  // The only node of a cluster has lost the only catalog, and creates a new one at its next start.
  Result<FetchedCatalog> source = FetchedCatalog{"none"};
  if (!empty || config_.nodes.size() > 1) source = catalog_fetcher().fetch();
  if (!source) return Status(Code::kCatalogUnavailable, source.status().message());
  return node_.recover(std::move(source).value(), accept_loss);
}

CatalogFetcher NodeProcessImpl::catalog_fetcher() {
  return CatalogFetcher({config_, node_.outgoing_link(), socket_options(config_), context_,
                         system_clock_, random_, log_, has_removed_marker(files_, self_)});
}

void NodeProcessImpl::pause_first_start(const Status& reason, Duration duration) {
  loop_.on_starting("waiting to join the cluster: " + reason.message());
  loop_.report_started();
  const bool refused = reason.code() == Code::kNotAllowed;
  if (refused) (void)bind();  // listen() reports a failure
  v1::NodeFrame refusal;
  refusal.mutable_close()->set_code(static_cast<std::uint32_t>(reason.code()));
  refusal.mutable_close()->set_text(reason.message());
  for (const TimePoint until = system_clock_.now() + duration; system_clock_.now() < until;) {
    if (WireMessage message; !listener_.receive(message)) {
      poller_.wait(until - system_clock_.now());
    } else if (refused && !message.disconnected) {
      listener_.send(message.peer, refusal.SerializeAsString());
    }
  }
}

Status NodeProcessImpl::bind() {
  if (bound_ || self_.listen.empty()) return {};
  SEGUE_RETURN_IF_ERROR(make_socket_directory(self_.listen));
  SEGUE_RETURN_IF_ERROR(listener_.bind(self_.listen, config_.security.cluster_keys));
  bound_ = true;
  return {};
}

Status NodeProcessImpl::listen() {
  SEGUE_RETURN_IF_ERROR(bind());
  check_cluster();
  log_.info("node_ready", {{"node", self_.id},
                           {"listen", listener_.bound_endpoint()},
                           {"data_dir", self_.data_dir},
                           {"catalog_leader", node_.catalog().leads()}});
  return {};
}

void NodeProcessImpl::run_iteration() {
  if (poller_.may_be_ready(wakeup_.fd())) wakeup_.clear();
  Reactor& reactor = node_.reactor();
  is_busy_ = reactor.run_iteration();
  if (reactor.now() >= next_check_ && !reactor.is_stopping()) check_cluster();
}

Duration NodeProcessImpl::idle_time() const {
  const Reactor& reactor = node_.reactor();
  // A stopping node may no longer read its links.
  const bool has_input = local_links_.has_frames() && !reactor.is_stopping();
  return is_busy_ || has_input ? Duration::zero() : reactor.idle_time();
}

void NodeProcessImpl::finish() {
  node_.reactor().finish();
  listener_.set_linger(std::chrono::milliseconds(200));
  if (node_.catalog().was_removed()) note_removal();
  log_.info("node_stopped", {{"node", self_.id}});
  log_.flush();
}

void NodeProcessImpl::note_removal() {
  if (const std::string path = self_.data_dir + "/quarantine"; files_.exists(path)) {
    log_.warn("quarantine_left_behind",
              {{"path", path},
               {"advice",
                "this file holds damaged messages and did not move with the shards; copy it before "
                "you delete the data directory"}});
  }
  if (const Status marked = write_removed_marker(files_, self_); !marked) {
    log_.warn("removed_marker_not_written", {{"reason", marked}});
  }
}

std::string NodeProcessImpl::why_not_ready() {
  return node_.reactor().is_stopping() ? "shutting down" : readiness_problem_;
}

void NodeProcessImpl::check_cluster() {
  next_check_ = node_.reactor().now() + kCheckInterval;
  readiness_problem_ = node_.replicator().readiness_problem();
  listener_.set_max_connections(connection_limit(node_.catalog().members().size()));
  if (node_.catalog().state().users().count() > 0 && !std::exchange(has_seen_users_, true))
    warn_of_open_node_ports(config_, log_);
}

void NodeProcessImpl::on_memory_measured(MemoryUse use) {
  node_.memory().on_memory_measured(use.live);
  node_.reactor().set_resident_bytes(use.resident);
}

std::unique_ptr<metrics::Snapshot> NodeProcessImpl::snapshot() {
  return std::make_unique<NodeSnapshot>(node_, config_, self_, wal_syncs_);
}

Status NodeProcessImpl::reload(const ClusterConfig& config) {
  if (node_.reactor().is_stopping()) return Status(Code::kNotAllowed, "the node is shutting down");
  if (bound_) listener_.set_keys(config.security.cluster_keys);
  node_.set_limits(config);
  return {};
}

void NodeProcessImpl::stop(int signal) {
  is_busy_ = true;
  Reactor& reactor = node_.reactor();
  if (reactor.is_stopping()) return reactor.skip_checkpoints();
  log_.info("node_stopping", {{"signal", signal}});
  reactor.stop();
}

}  // namespace segue::node
