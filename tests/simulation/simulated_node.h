#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "node/node.h"
#include "node/shards/replica_log.h"
#include "storage/io/background_thread.h"
#include "tests/fakes/fake_catalog_db.h"
#include "tests/fakes/faulty_file_system.h"
#include "tests/simulation/etcd.h"
#include "tests/simulation/network.h"

namespace segue::simulation {

/// Runs a real node and its storage engine on a simulated machine. The work of the storage threads
/// is interleaved with the event loop. Only SQLite is replaced, by a fake with atomic commits.
class SimulatedNode final : public Host, private node::NodePlatform, private node::ServerTransport {
 public:
  /// The contents of the disk at one moment.
  struct DiskImage {
    storage::MemoryDisk files;
    PackedEntries catalog;
    CatalogIndex catalog_index;
  };

  /// Each start reads `config` again. `on_step` is called after every start and loop iteration.
  SimulatedNode(World& world, Network& network, Etcd& etcd, const ClusterConfig& config,
                std::string name, std::function<void()> on_step);
  ~SimulatedNode() override;

  /// Starts the process unless it is running. A refusal to start is a failure of the simulation.
  void start();
  /// Makes a running node adopt the settings of replication and moves, as SIGHUP would.
  void reload();
  bool is_up() const override { return node_ != nullptr && !files_.halted(); }
  /// Returns true if the process has exited because the node was removed from the cluster.
  bool has_left() const { return left_; }
  /// Returns how often the process has started.
  std::uint64_t starts() const { return starts_; }
  bool serves(ShardId shard) const;
  /// Returns true if the running node has a copy of the shard on its disk.
  bool stores(ShardId shard) const;
  /// Returns the id of that copy, or 0.
  std::uint64_t copy_id(ShardId shard) const;
  /// Returns an empty report if the node is down or does not replicate the shard.
  v1::ReplicaReport report(ShardId shard) const;
  /// Returns null unless the running node has an intact replicated log of the shard.
  const node::ReplicaLog* log(ShardId shard) const;
  /// Adds the state of the node and its replicas to the history.
  void trace_state();
  /// Requires is_up().
  node::Node& process() { return *node_; }

  /// Ends the process at once. Like the next two faults, this is followed by a restart.
  void crash(bool power_loss);
  /// Cuts the power in the middle of the nth file system call from now.
  void cut_power_at(std::uint64_t nth) { files_.halt_at(nth); }
  void tear_write_within(std::uint64_t calls) { files_.tear_write_within(calls); }
  void shut_down();
  /// Postpones any restart until `duration` has passed. A later call replaces this one.
  void keep_down(Duration duration);
  void fill_disk(Duration duration);
  /// Shrinks or grows the disk, so that `bytes` are free.
  void limit_disk(std::uint64_t bytes) { files_.set_capacity(files_.used_bytes() + bytes); }
  /// Stops the WAL or the background thread, or both, for `duration`.
  void stall_disk(Duration duration);
  void stall_wal(Duration duration) { wal_busy_until_ = world_.now() + duration; }
  void stall_background(Duration duration) { background_busy_until_ = world_.now() + duration; }
  /// Adds `delay` to every write of the WAL for `duration`, and slows the background thread too.
  void slow_down_disk(Duration delay, Duration duration) { disk_delay_.set(delay, duration); }
  /// Sets the time that the node reports as spent on each frame. It does not delay the node.
  void set_frame_cost(Duration cost) { frame_cost_ = cost; }
  /// Cancels a power cut that has not happened yet.
  void heal() { files_.halt_at(std::uint64_t{1} << 62); }

  DiskImage disk_image() const;
  /// Cuts the power and replaces the disk, by default with an empty one.
  void replace_disk(const DiskImage& image = {});
  /// Cuts the power, and truncates a file or flips one of its bits. `number` selects the file,
  /// modulo the number of files, which is returned.
  std::size_t damage_file(std::uint64_t number, bool truncates);
  /// Returns true from replace_disk() or damage_file() until forget_lost_data().
  bool has_lost_data() const { return lost_data_; }
  void forget_lost_data() { lost_data_ = false; }

 private:
  Duration iterate() override;
  void check_counts();
  void schedule_background_step();
  bool wal_may_write();
  void halt();
  void end_process(bool power_loss);
  void schedule_restart();
  void discard_damaged_directory();

  node::ServerTransport& server() override { return *this; }
  std::unique_ptr<LinkTransport> connect(const std::string& to) override {
    return network_.connect(*this, to);
  }
  Result<storage::OpenedDisk> open_disk(storage::DiskOptions options,
                                        const ShardsReady& shards_ready,
                                        const Replay& replay) override;
  Result<PackedEntries> peek_catalog(const std::string& path) override;
  Result<std::unique_ptr<storage::CatalogDb>> open_catalog(const std::string& path) override;
  std::unique_ptr<node::RecordStore> open_record_store(const ClusterConfig& /*config*/) override {
    return etcd_.connect(*this);
  }
  ProcessLoad take_load() override;

  bool send(const std::string& route, std::string header,
            const std::vector<SharedBytes>& bodies) override {
    return network_.reply(route, std::move(header), bodies);
  }
  bool receive(WireMessage& message) override;

  Network& network_;
  Etcd& etcd_;
  const ClusterConfig& config_file_;
  const std::function<void()> on_step_;
  const Duration max_disk_latency_ = 100us + world_.up_to(5ms);
  storage::FaultyFileSystem files_;
  CatalogState catalog_file_;
  TimePoint wal_busy_until_{};
  TimePoint background_busy_until_{};
  TemporaryDelay disk_delay_{world_};
  bool wal_delayed_ = false;  // true once the waiting write has been delayed
  TimePoint down_until_{};
  std::optional<TimePoint> damaged_at_;
  Duration frame_cost_ = 20us;
  Duration busy_time_{};  // since `load_taken_at_`
  TimePoint load_taken_at_{};
  std::uint64_t starts_ = 0;
  std::uint64_t iterations_ = 0;
  bool background_scheduled_ = false;
  bool lost_data_ = false;
  bool left_ = false;
  bool shutting_down_ = false;
  ClusterConfig config_;
  std::unique_ptr<node::Node> node_;
  // Owned by `node_`, and null without it.
  storage::InlineExecutor* executor_ = nullptr;
  storage::DiskDataCenter* disk_ = nullptr;
  storage::FakeCatalogDb* catalog_db_ = nullptr;
};

}  // namespace segue::simulation
