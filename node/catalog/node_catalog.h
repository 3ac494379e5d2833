#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/net/node_link.h"
#include "node/catalog/catalog_feed.h"
#include "node/catalog/catalog_file.h"
#include "node/catalog/catalog_follower.h"
#include "node/catalog/catalog_leader.h"
#include "node/catalog/catalog_replica.h"
#include "node/catalog/catalog_start.h"
#include "node/catalog/definitions_at_start.h"
#include "node/catalog/local_queues.h"
#include "node/catalog/stale_leader_detector.h"
#include "node/host/memory_data_center.h"
#include "node/log/local_log.h"
#include "storage/api/disk_data_center.h"

namespace segue::node {

/// Owns and connects one node's catalog components. They store the node's copy of the catalog, send
/// changes to followers and apply changes to the local queues. The leader node also runs the
/// CatalogLeader, and other nodes keep a link to it. Reactor thread only.
class NodeCatalog {
 public:
  struct Options {
    CatalogLeader::Options leader;
    NodeLink::Options link;  // configures the link to the catalog leader
    std::string node_id;
    /// Files that define the queues, exchanges and other objects to create at startup. Only the
    /// catalog leader uses them.
    std::vector<DefinitionsDocument> definitions;
    /// The last catalog log index known to be durable before this restart. Used to detect data
    /// loss: on the leader, load() fails if the recovered catalog ends earlier.
    LogIndex durable_end;
    /// How long the catalog leader waits at startup for the other nodes to connect.
    Duration follower_timeout{};
    /// True if the operator has just replaced the catalog. load() then deletes the stored queues
    /// that the catalog lacks, and neither leads nor follows.
    bool recovered = false;
  };
  struct Parts {
    storage::DiskDataCenter& disk;
    MemoryDataCenter& memory;
    PeerOutput& output;
    LinkTransport& leader_transport;
    const Clock& clock;
    Random& random;
    Logger& log;
  };

  /// The objects in `parts` must outlive this object.
  NodeCatalog(Options options, Parts parts);

  /// Restores the catalog from catalog.db and the `replayed` WAL entries. Then adds this node's
  /// queues and starts as leader or follower.
  ///
  /// Returns INVALID_CONFIG if the catalog does not match the configuration. May also return
  /// CORRUPTION or NO_SPACE.
  Status load(std::unique_ptr<storage::CatalogDb> db, const std::vector<v1::CatalogEntry>& replayed,
              LogIndex log_end);

  bool leads() const { return options_.node_id == options_.link.node_id; }
  CatalogFeed& feed() { return *feed_; }
  /// Returns null unless this node is the catalog leader.
  CatalogLeader* leader() { return leader_.has_value() ? &*leader_ : nullptr; }
  /// Returns null unless this node is the catalog leader.
  StaleLeaderDetector* stale_detector() {
    return stale_detector_.has_value() ? &*stale_detector_ : nullptr;
  }
  const CatalogState& state() const { return state_; }
  CatalogPosition position() const { return state_.position(); }
  /// Returns the queue's name, or an empty string if the queue does not exist.
  std::string queue_name(QueueId queue) const;
  /// Asks the leader to delete the queue. The request may be lost and is not retried.
  void request_delete(QueueId queue);

  // ---- Event loop

  /// Processes frames from the leader. Returns true if more may be waiting.
  bool poll(TimePoint now) { return link_.has_value() && link_->poll(now); }
  TimePoint next_timer() const {
    return link_.has_value() ? link_->next_timer() : TimePoint::max();
  }
  void on_committed(LogIndex up_to);
  void on_tick(TimePoint now);
  /// Returns true if work is pending, so the loop must not sleep.
  bool has_pending_work() const {
    return (queues_.has_value() && queues_->has_stale_queues()) ||
           (leader_.has_value() && leader_->has_pending_work()) ||
           (definitions_.has_value() && definitions_->has_pending_work());
  }
  /// On the leader, appends pending catalog changes to the WAL. On every node, applies changed
  /// policies to a few more queues. Call once per loop iteration, before flushing the WAL.
  void propose(TimePoint now);
  /// Sends committed catalog changes to the followers, and saves them to catalog.db in batches.
  /// Call once per loop iteration, after processing WAL commits.
  void publish(TimePoint now);

  /// Closes the link to the leader and writes pending changes to catalog.db without delay.
  void begin_shutdown(TimePoint now);
  bool is_written() const { return !file_->is_dirty(); }

 private:
  Status start_leader(LogIndex log_end);
  void await_nodes();
  Status check_knows_queues() const;
  void start_follower();

  Options options_;
  Parts parts_;
  CatalogState state_;
  std::optional<CatalogFile> file_;
  std::optional<CatalogFeed> feed_;
  std::optional<CatalogReplica> replica_;
  std::optional<LocalQueues> queues_;
  std::optional<LocalLog> log_;
  std::optional<CatalogLeader> leader_;
  std::optional<StaleLeaderDetector> stale_detector_;
  std::optional<DefinitionsAtStart> definitions_;
  std::optional<CatalogFollower> follower_;
  std::optional<NodeLink> link_;
  /// True once MemoryDataCenter has been told that the catalog is up to date. Prevents telling it
  /// twice.
  bool loaded_ = false;
  /// True during shutdown. Changes are then written to catalog.db immediately.
  bool stopping_ = false;
};

}  // namespace segue::node
