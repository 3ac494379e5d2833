#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <vector>

#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/base/memory_account.h"
#include "common/base/step.h"
#include "common/config/config.h"
#include "common/process/logging.h"
#include "node/base/load_meter.h"
#include "node/base/memory_shares.h"
#include "node/base/peer/peer_handler.h"
#include "node/base/peer/peer_output.h"
#include "node/queues/policy_source.h"
#include "node/shards/dead_letter/dead_letter_transport.h"
#include "segue/v1/catalog.pb.h"
#include "segue/v1/peer.pb.h"
#include "storage/api/disk_data_center.h"

namespace segue::node {

class BacklogMonitor;
class ReplicaHost;
class ShardHost;
struct HostStatistics;
struct QueueStatistics;

/// Owns a node's in-memory state: its shards, queues, consumers and cached messages.
///
/// This is the counterpart of storage::DiskDataCenter, which owns the node's files: the write-ahead
/// log, segments and checkpoints. MemoryDataCenter serves publishes, deliveries and settles from
/// memory, and uses DiskDataCenter to log changes, spill messages and read them back. ("Data
/// center" means a store within one process, not a physical site.)
///
/// The class only wires its components together. It has no sockets, threads or clocks; the reactor
/// supplies events and the time. Reactor thread only.
class MemoryDataCenter {
 public:
  struct Options {
    std::uint64_t memory_limit = 512ull << 20;
    std::uint64_t free_disk_limit = 1ull << 30;
    std::uint64_t backup_bytes_per_second = 64ull << 20;
    /// Backups may be written only under this directory. If empty, any path is allowed.
    std::string backup_directory{};
    std::uint64_t checkpoint_wal_bytes = 256ull << 20;
    Duration checkpoint_interval = std::chrono::minutes(5);
    std::chrono::milliseconds producer_window = std::chrono::hours(1);
    /// Whether publishes are synced to disk before they are confirmed. A queue can override this
    /// default with its x-durability argument.
    bool durability_sync = true;
    /// The number of routers in the cluster. See AwaitedRouters and AbsenceClock.
    std::size_t routers = 0;
    /// How long one unreachable router suspends the automatic deletion of queues.
    Duration router_absence = std::chrono::minutes(15);
    /// A random number that identifies this start of the node process.
    std::uint64_t incarnation = 0;
    /// The lowest number that a new dead letter may get.
    std::uint64_t first_dead_number = 1;
    /// See ShardContext.
    Duration ack_delay{};
    Duration replicated_ack_delay{};
    std::uint64_t best_effort_queue_bytes = UINT64_MAX;
    std::uint64_t dead_letter_batch_bytes = 512 << 10;
    std::uint64_t max_unlogged_bytes = 8 << 20;  // see UnloggedMessages

    /// Returns how many bytes the WAL may grow before a checkpoint starts.
    std::uint64_t checkpoint_after_bytes() const {
      return std::min(checkpoint_wal_bytes, MemoryShares{memory_limit}.replayed_wal_bytes());
    }
  };
  /// Asks the catalog to delete an auto-delete or expired queue. Called repeatedly until the queue
  /// is removed.
  using DeleteQueueRequest = std::function<void(QueueId)>;

  /// The references must outlive this object.
  MemoryDataCenter(const Options& options, PeerOutput& output, Logger& log,
                   DeleteQueueRequest request_delete);
  ~MemoryDataCenter();

  // ---- Startup, driven by open_disk_data_center()

  /// Attaches `disk` and restores the shards from their checkpoints.
  Status restore(storage::DiskDataCenter& disk, std::vector<storage::RecoveredShard> shards);
  /// Replays one shard log record written after the checkpoint. Does not accept catalog records.
  Status replay(const storage::ReplayedRecord& record);
  /// Keeps the replay within the memory limit. Call after each replay(), and then after each
  /// DiskDataCenter::poll() until it returns kDone.
  Step spill_replayed();
  /// Ends replay. The recovered shards are followers until ShardHost::lead() is called.
  void start(const std::vector<storage::Committed>& log_ends, TimePoint now, std::int64_t wall_ms);

  /// Returns the interface that opens, closes and leads shards. Call only after start().
  ShardHost& shards();
  /// Returns the interface to replicated shards. Call only after start().
  ReplicaHost& replicas();
  /// Returns the monitor whose result state() reports. The caller must run its steps. Call only
  /// after restore().
  BacklogMonitor& backlogs();

  // ---- Catalog changes

  /// Adds a queue or updates its definition. Requires that the queue's shard is serving.
  void add_queue(const v1::QueueDefinition& definition);
  void remove_queue(QueueId queue);
  /// Returns true if the queue has been added, or a shard has state of it.
  bool has_queue(QueueId queue) const;
  /// What is left in a sealed partition.
  enum class Remainder : std::uint8_t { kUnknown, kBacklog, kDelayedOrDead, kNothing };
  /// Returns kUnknown if the partition is not served here. Returns kBacklog until the last
  /// settlement is synced, for which `sync` keeps the progress between calls; it must start at 0.
  Remainder remainder_of(QueueId partition, LogIndex& sync);
  /// Returns the queues that have accepted an exclusive consumer since the previous call.
  std::set<QueueId> take_exclusively_consumed();
  /// Returns the keys that a sealed partition of `queue` still has. These are the keys of
  /// KeyScan::keys_of() and the cancelled jobs. Returns nullopt if they are unknown or too many.
  std::optional<std::set<std::uint32_t>> remaining_keys(const v1::QueueDefinition& queue,
                                                        QueueId partition);
  /// Applies the virtual host's max_bytes to its queues. Call after adding one, and after a change.
  void update_vhost(const v1::VhostDefinition& vhost);
  /// Sets the object that applies pending policy changes to a queue before the queue is used.
  /// `policies` must outlive the event loop.
  void follow_policies(PolicySource& policies);
  /// Call once the catalog has caught up after a restart. Drops stored queues that are not in the
  /// catalog, and reports lost messages. Also enables expiry sweeps and length limits, which must
  /// not run on stale queue definitions.
  void end_of_catalog_load();
  /// Sets the transport for dead letters. Forwarding starts once the catalog is loaded. `transport`
  /// must outlive the event loop.
  void forward_dead_letters(DeadLetterTransport& transport);
  /// Returns the listener that the dead-letter transport reports to. Call only after restore().
  DeadLetterListener& dead_letter_listener();
  /// Returns the highest queue id on this node, or 0 if there are no queues.
  QueueId highest_queue() const;

  // ---- Peer requests. Input is untrusted; an invalid request gets an error reply.

  void on_publish(PeerId peer, const v1::ShardPublish& publish, SharedBytes bodies);
  /// Carries out ShardPublish.resumes. Call it for a publish that is not passed to on_publish().
  void resume_publishes(PeerId peer, const v1::ShardPublish& publish);
  void on_consumer_command(PeerId peer, const v1::ConsumerCommand& command);
  /// Called when a router has resubscribed its consumers, except those of `pending_shards`.
  void on_consumers_resumed(PeerId peer, std::span<const std::uint32_t> pending_shards = {});
  /// Changes Options::free_disk_limit. Call only after restore().
  void set_free_disk_limit(std::uint64_t bytes);
  /// Changes Options::routers. Requires at least one.
  void expect_routers(std::size_t routers);
  void on_settle(PeerId peer, const v1::PeerSettle& settle);
  void on_grant(PeerId peer, const v1::CreditGrant& grant);
  void on_recall(PeerId peer, const v1::CreditRecall& recall);
  void on_queue_request(PeerId peer, const v1::QueueRequest& request);
  /// Records who the peer is, so that its consumers can move between nodes.
  void on_peer_up(PeerId peer, const PeerIdentity& identity);
  /// See PeerHandler::on_peer_deferred().
  void on_peer_deferred(PeerId peer, bool deferred);
  /// Cancels the peer's consumers and requeues their unsettled messages.
  void on_peer_lost(PeerId peer, LinkEnding ending = LinkEnding::kOther);
  /// Returns true while time must not count as a client's absence. See AbsenceClock.
  bool awaits_routers() const;

  // ---- Event loop

  /// Sets the time of the events that follow. Call after every sleep. Otherwise the TTLs and delays
  /// of new messages would count from before the sleep.
  void begin_iteration(TimePoint now, std::int64_t wall_ms);
  /// Applies the shard's log records through index `up_to`. Call when DiskDataCenter::poll()
  /// reports that they are committed.
  void on_committed(ShardId shard, LogIndex up_to);
  /// Runs timeouts and periodic maintenance. Call about every 100 ms.
  void on_tick(TimePoint now, std::int64_t wall_ms);
  /// Submits the acks and requeues that are due, or that can share a write with a new command.
  void log_settlements();
  /// Delivers ready messages and submits this iteration's acks, requeues and delivery progress to
  /// the log. Call once per loop iteration, after handling events and before
  /// DiskDataCenter::flush().
  void end_iteration(TimePoint now, std::int64_t wall_ms);
  /// Returns true if end_iteration() has pending work, so the loop must not sleep.
  bool has_pending_work() const;
  /// Returns how long the loop may sleep, counted from the last end_iteration(). The loop must wake
  /// up for TTLs, delays, retry backoffs, x-expires and postponed spills to disk. Returns nullopt
  /// if there are none.
  std::optional<Duration> next_timer_in() const;
  /// Checkpoints every shard, then calls `done`. The event loop must keep running until that call.
  /// `done` runs even if a checkpoint fails. Such a failure loses nothing, because the log is
  /// intact.
  void begin_shutdown(std::function<void()> done);

  /// Returns the work of each open shard since the previous call.
  std::vector<LoadMeter::ShardSample> take_work();
  /// Sets the busiest queue of `shard`, and its share. Visits all of the shard's queues.
  void find_busiest_queue(v1::NodeLoad::Shard& shard) const;
  /// Returns true from the start of a backup until its copy has ended.
  bool backs_up() const;

  /// Reports the memory in use by the whole process.
  void on_memory_measured(std::uint64_t bytes);
  /// Returns the memory that is counted for messages.
  std::uint64_t message_bytes() const;
  /// Returns the account that counts it.
  MemoryAccount& account();
  /// Returns why the catalog must not grow, or an empty string if there is enough memory.
  std::string memory_shortage() const;
  /// Returns true while publishes are refused.
  bool blocked() const;
  /// Returns the node's message counts and resource usage. If publishing is blocked, includes the
  /// reason.
  v1::NodeState state() const;
  HostStatistics statistics() const;
  /// Returns nullopt if this node does not serve the queue.
  std::optional<QueueStatistics> statistics(QueueId queue) const;
  /// Recounts the messages of every lane, and fails if a cached count differs. Meant for tests,
  /// between two loop iterations. See LaneMessages::check_counts().
  Status check_counts() const;

 private:
  struct Parts;
  std::unique_ptr<Parts> parts_;
};

}  // namespace segue::node
