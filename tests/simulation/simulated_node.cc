#include "tests/simulation/simulated_node.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/catalog/replica_sets.h"
#include "node/cluster/replication/replicator.h"
#include "node/shards/host/shard_host.h"
#include "storage/engine/file_disk_data_center.h"

namespace segue::simulation {

SimulatedNode::SimulatedNode(World& world, Network& network, Etcd& etcd,
                             const ClusterConfig& config, std::string name,
                             std::function<void()> on_step)
    : Host(world, std::move(name)),
      network_(network),
      etcd_(etcd),
      config_file_(config),
      on_step_(std::move(on_step)) {}

SimulatedNode::~SimulatedNode() {
  halt();
  end_process(false);
}

void SimulatedNode::start() {
  if (node_ != nullptr || world_.now() < down_until_) return;
  log_.info("process_started");
  ++starts_;
  left_ = shutting_down_ = false;
  config_ = config_file_;
  node::NodePlatform& platform = *this;
  node::Node::Environment environment{config_, id(), {}, files_, *this, world_.random(), log_};
  environment.joins = catalog_file_.index().value == 0 && etcd_.revision() > 0;
  node_ = std::make_unique<node::Node>(std::move(environment), platform);
  const Status started = node_->start();
  if (files_.halted() || started.code() == Code::kNoSpace) return crash(files_.halted());
  if (started.code() == Code::kCorruption && damaged_at_) {
    world_.trace(id(), "cannot start: " + started.message());
    crash(false);
    return discard_damaged_directory();
  }
  if (!started) {
    world_.fail(fmt::format("node cannot start: {}: {}", id(), started.message()));
    return crash(false);
  }
  network_.listen(*this);
  wake();
  on_step_();
}

/// Imitates StartupPolicy::discard_damaged_data(), which starts over once no in-sync set relies on
/// the node. If that does not happen, the operator follows the node's advice and empties the
/// directory.
void SimulatedNode::discard_damaged_directory() {
  bool needed = false;
  for (std::uint16_t shard = 0; shard < config_.shards; ++shard)
    needed |= is_in_sync(etcd_.record(ShardId(shard)), id());
  if (!needed || world_.now() - *damaged_at_ > 20 * config_.replication.failure_timeout)
    replace_disk();
}

void SimulatedNode::reload() {
  if (!is_up() || node_->reactor().is_stopping()) return;
  config_.replication = config_file_.replication;
  config_.moves = config_file_.moves;
  node_->set_limits(config_);
  wake();
}

bool SimulatedNode::serves(ShardId shard) const {
  if (!is_up()) return false;
  const auto status = node_->memory().shards().status(shard);
  return status && status->serving;
}

bool SimulatedNode::stores(ShardId shard) const {
  if (!is_up()) return false;
  const auto copy = disk_->copies().copy(shard);
  return copy && !copy->dropped;
}

std::uint64_t SimulatedNode::copy_id(ShardId shard) const {
  return stores(shard) ? disk_->copies().copy(shard)->id : 0;
}

v1::ReplicaReport SimulatedNode::report(ShardId shard) const {
  if (!is_up()) return {};
  for (const v1::ReplicaReport& one : node_->replicator().reports()) {
    if (one.shard() == shard.value) return one;
  }
  return {};
}

const node::ReplicaLog* SimulatedNode::log(ShardId shard) const {
  const node::ReplicaLog* found = is_up() ? node_->memory().replicas().log(shard) : nullptr;
  return found != nullptr && found->is_active() && found->damage().empty() ? found : nullptr;
}

void SimulatedNode::trace_state() {
  if (!is_up()) return world_.trace(id(), "is down");
  std::string text = fmt::format("catalog_index={} lost_data={} blocked=\"{}\"",
                                 node_->catalog().position().index.value, lost_data_,
                                 node_->memory().state().blocked_reason());
  for (const ShardId shard : disk_->pinning_log()) text += fmt::format(" pins={}", shard.value);
  world_.trace(id(), text);
  for (const v1::ShardPlacement& placement : node_->catalog().state().placements()) {
    if (placement.node() == id() && (placement.has_move() || !placement.previous_node().empty()))
      world_.trace(id(), "moves " + placement.ShortDebugString());
  }
  for (std::uint16_t shard = 0; shard < disk_->copies().shard_count(); ++shard) {
    v1::ReplicaReport replica = report(ShardId(shard));
    const std::uint64_t version = replica.replica_set().version();
    if (version == 0 && !stores(ShardId(shard))) continue;
    replica.clear_replica_set();
    world_.trace(
        id(), fmt::format("shard={} copy={:04x} version={} {}", shard,
                          copy_id(ShardId(shard)) & 0xffff, version, replica.ShortDebugString()));
  }
}

Duration SimulatedNode::iterate() {
  if (node_ == nullptr) return 1h;
  node::Reactor& reactor = node_->reactor();
  const bool more = reactor.run_iteration() || executor_->has_callbacks();
  const Duration idle = more ? 0ns : reactor.idle_time();
  if (files_.halted()) {
    crash(true);
  } else if (reactor.is_finished()) {
    reactor.finish();
    left_ = !shutting_down_;
    end_process(false);
    if (!left_) schedule_restart();
  }
  check_counts();
  schedule_background_step();
  on_step_();
  return idle;
}

void SimulatedNode::check_counts() {
  // Recounting after every iteration would add 60 % to the run time. A wrong count usually
  // persists, so a later recount finds it.
  constexpr std::uint64_t kIterationsPerRecount = 16;
  // Skip a node whose files were damaged, because it can only estimate the counts of such a queue.
  if (++iterations_ % kIterationsPerRecount != 0 || !is_up() || damaged_at_) return;
  if (const Status counted = node_->memory().check_counts(); !counted)
    world_.fail(fmt::format("wrong count: {}: {}", id(), counted.message()));
}

void SimulatedNode::schedule_background_step() {
  if (background_scheduled_ || executor_ == nullptr || !executor_->has_jobs()) return;
  background_scheduled_ = true;
  const TimePoint begin = std::max(world_.now(), background_busy_until_);
  world_.at(begin + world_.up_to(max_disk_latency_ + disk_delay_.get()), [this] {
    background_scheduled_ = false;
    if (executor_ == nullptr) return;
    executor_->step();
    if (files_.halted()) return crash(true);
    if (executor_->has_callbacks()) wake();
    schedule_background_step();
  });
}

bool SimulatedNode::wal_may_write() {
  if (disk_delay_.get() > 0ns && !std::exchange(wal_delayed_, true))
    wal_busy_until_ = std::max(wal_busy_until_, world_.now() + disk_delay_.get());
  if (world_.now() >= wal_busy_until_) {
    if (!world_.one_in(3)) {
      wal_delayed_ = false;
      return true;
    }
    wal_busy_until_ = world_.now() + world_.up_to(max_disk_latency_);
  }
  wake(wal_busy_until_ - world_.now());
  return false;
}

void SimulatedNode::crash(bool power_loss) {
  if (node_ == nullptr) return;
  log_.info(power_loss ? "power_lost" : "process_killed");
  halt();
  end_process(power_loss);
  schedule_restart();
}

/// Keeps the destructors of a crashed node from writing anything.
void SimulatedNode::halt() {
  files_.halt_at(1);
  static_cast<void>(files_.list("/"));
  if (catalog_db_ != nullptr) catalog_db_->result = Status(Code::kIoError, "the process is dead");
  if (executor_ != nullptr) executor_->abandon();
}

void SimulatedNode::end_process(bool power_loss) {
  network_.detach(*this, power_loss);
  executor_ = nullptr;
  disk_ = nullptr;
  catalog_db_ = nullptr;
  node_.reset();
  if (power_loss) {
    files_.crash(world_.random());
  } else {
    files_.kill_process();
  }
}

void SimulatedNode::schedule_restart() {
  if (!world_.happened("replicated")) world_.record("unreplicated_restart");
  world_.after(world_.up_to(2s), [this] { start(); });
}

void SimulatedNode::shut_down() {
  if (!is_up() || node_->reactor().is_stopping()) return;
  shutting_down_ = true;
  node_->reactor().stop();
  wake();
}

void SimulatedNode::keep_down(Duration duration) {
  down_until_ = world_.now() + duration;
  world_.at(down_until_, [this] {
    if (!left_) start();
  });
}

SimulatedNode::DiskImage SimulatedNode::disk_image() const {
  return {files_.disk(), catalog_file_.snapshot(), catalog_file_.index()};
}

void SimulatedNode::replace_disk(const DiskImage& image) {
  crash(true);
  log_.info("disk_replaced");
  lost_data_ = true;
  damaged_at_.reset();
  files_.put_back(image.files);
  files_.crash(world_.random());
  catalog_file_.reset(image.catalog, image.catalog_index);
}

std::size_t SimulatedNode::damage_file(std::uint64_t number, bool truncates) {
  crash(true);
  std::vector<std::string> paths = files_.paths();
  const auto used_bytes = [this](const std::string& path) {
    return files_.content(path).find_last_not_of('\0') + 1;
  };
  std::erase_if(paths, [&](const std::string& path) { return used_bytes(path) == 0; });
  if (paths.empty()) return 0;
  const std::string& path = paths[number % paths.size()];
  const std::uint64_t bit = world_.below(8 * used_bytes(path));
  log_.info("file_damaged", {{"path", path}, {"offset", bit / 8}, {"truncated", truncates}});
  lost_data_ = true;
  damaged_at_ = world_.now();
  if (truncates) {
    files_.set_content(path, files_.content(path).substr(0, bit / 8));
  } else {
    files_.flip_bit(path, bit);
  }
  return paths.size();
}

void SimulatedNode::fill_disk(Duration duration) {
  files_.set_capacity(files_.used_bytes() + world_.below(32 << 10));
  world_.after(duration, [this] { files_.set_capacity(~std::uint64_t{0}); });
}

void SimulatedNode::stall_disk(Duration duration) {
  const std::uint64_t spared = world_.below(3);
  if (spared != 0) wal_busy_until_ = world_.now() + duration;
  if (spared != 1) background_busy_until_ = world_.now() + duration;
}

bool SimulatedNode::receive(WireMessage& message) {
  if (!network_.receive(*this, message)) return false;
  busy_time_ += frame_cost_;
  return true;
}

ProcessLoad SimulatedNode::take_load() {
  const Duration passed = std::max<Duration>(now() - std::exchange(load_taken_at_, now()), 1ns);
  const std::chrono::duration<double> busy = std::exchange(busy_time_, {});
  return {.share = std::min(busy / passed, 1.0)};
}

Result<storage::OpenedDisk> SimulatedNode::open_disk(storage::DiskOptions options,
                                                     const ShardsReady& shards_ready,
                                                     const Replay& replay) {
  options.clock = this;
  options.random = &world_.random();
  options.wakeup = [this] { wake(); };
  options.wal_may_write = [this] { return wal_may_write(); };
  options.fatal = [this](const Status& status) {
    if (!files_.halted() && status.code() != Code::kNoSpace)
      world_.fail("storage failed: " + status.message());
    files_.halt_at(1);
    static_cast<void>(files_.list("/"));
  };
  // While the node runs, its jobs advance only in schedule_background_step().
  auto executor =
      std::make_unique<storage::InlineExecutor>([this] { return executor_ != nullptr ? 0 : 1000; });
  storage::InlineExecutor* const jobs = executor.get();
  auto opened = storage::FileDiskDataCenter::open(files_, std::move(options), std::move(executor),
                                                  shards_ready, replay);
  if (opened) {
    executor_ = jobs;
    disk_ = opened->disk.get();
  }
  return opened;
}

Result<PackedEntries> SimulatedNode::peek_catalog(const std::string& /*path*/) {
  if (catalog_file_.index().value == 0) return PackedEntries();
  return storage::FakeCatalogDb(catalog_file_).load();
}

Result<std::unique_ptr<storage::CatalogDb>> SimulatedNode::open_catalog(
    const std::string& /*path*/) {
  auto db = std::make_unique<storage::FakeCatalogDb>(catalog_file_);
  catalog_db_ = db.get();
  return std::unique_ptr<storage::CatalogDb>(std::move(db));
}

}  // namespace segue::simulation
