#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/base/clock.h"
#include "common/base/random.h"
#include "common/base/step.h"
#include "common/catalog/catalog_state.h"
#include "common/process/logging.h"
#include "common/rules/catalog_rules.h"
#include "node/shards/log/command_log.h"
#include "segue/v1/catalog.pb.h"

namespace segue::node {

/// Decides the order of all changes to the catalog, the cluster's metadata. Also deletes the
/// exclusive queues of dead routers.
///
/// Each operation is validated against the result of all earlier ones. The changes from one loop
/// iteration form one log entry, and their replies are sent when it commits. An entry's position in
/// the log is its catalog index. Does no I/O. Reactor thread only.
///
/// Each loop iteration has a budget of work. Further operations wait in order of arrival, and a
/// deletion that exceeds the budget is spread over several entries.
class CatalogLeader {
 public:
  struct Options {
    std::string cluster;
    std::uint32_t shard_count = 32;
    std::vector<std::string> node_ids;  // a new cluster's shards are spread over these nodes
    std::string node_id = {};           // the node that runs this leader
    /// Returns the current limits, against which every operation is checked.
    std::function<CatalogLimits()> limits = [] { return CatalogLimits(); };
    Duration router_grace = std::chrono::seconds(30);   // a router down this long counts as dead
    std::vector<v1::CatalogChange> first_members = {};  // logged when the cluster is created
    bool replicated = false;  // a new cluster's shards wait for replication
  };
  using Reply = std::function<void(const v1::CatalogOutcome&)>;
  /// Receives each committed entry, in order, before its operations get their replies.
  using Apply = std::function<void(const v1::CatalogEntry&)>;

  /// `log` is the catalog's log. The references must outlive this object.
  CatalogLeader(Options options, CommandLog& log, Random& random, Logger& logger, Apply apply);

  /// Starts leading from the `committed` state. If the catalog is empty, creates the cluster and
  /// assigns its shards. Returns INVALID_CONFIG if the cluster name or shard count differs from the
  /// configuration, or NO_SPACE if the creation cannot be logged.
  Status start(const CatalogState& committed, TimePoint now);

  /// Validates and queues `operation`, and returns the validation result. `reply` is called once,
  /// from submit(), end_iteration() or on_committed(). A valid operation still gets an error reply
  /// if it cannot be written to the log.
  ///
  /// If is_busy(), returns OK and leaves the validation to step().
  Status submit(const v1::CatalogOperation& operation, Reply reply);
  /// Returns true if this loop iteration's budget is used up, or if earlier work is waiting.
  bool is_busy() const { return work_ >= kWorkPerIteration || has_waiting_work(); }
  /// Returns the catalog including uncommitted changes. Its index() advances per change rather than
  /// per log entry, so do not compare it with log indexes.
  const CatalogState& proposed_state() const { return proposed_state_; }
  /// Returns the index of the last entry that was logged. It may not have committed yet.
  CatalogIndex logged_index() const {
    return pending_.empty() ? committed_ : CatalogIndex(pending_.back().entry.index());
  }
  /// Records that `node` has created its data directory, unless that is already known.
  void node_joined(const std::string& node);
  /// Queues `changes` without validation.
  void record(std::vector<v1::CatalogChange> changes) { change(changes); }
  /// Logs a last entry that makes the member `successor` the leader, and resigns. Does nothing if
  /// the entry cannot be logged or a deletion is in progress. The entry includes `changes`.
  void hand_over(const std::string& successor, std::vector<v1::CatalogChange> changes = {});
  /// Logs the queued changes and stops leading. Operations that wait for step() fail with
  /// CATALOG_UNAVAILABLE. Only on_committed() may change the leader afterwards.
  void resign();
  /// Answers the operations that still wait for a commit with CATALOG_UNAVAILABLE. Requires
  /// resign().
  void abandon();
  bool has_resigned() const { return resigned_; }
  /// Returns true if the leader has resigned and all its entries have committed.
  bool is_finished() const { return resigned_ && pending_.empty(); }
  /// Returns true if submitted operations are waiting for end_iteration().
  bool has_queued_replies() const { return !batch_.replies.empty(); }
  void router_up(const std::string& router, std::uint64_t incarnation);
  void router_down(const std::string& router, TimePoint now) {
    routers_down_since_.emplace(router, now);
  }
  /// Postpones the deletion of the exclusive queues of disconnected routers.
  void keep_waiting_for_routers(TimePoint now) {
    for (auto& [router, since] : routers_down_since_) since = now;
  }
  /// Runs timeouts and retries. Call about every 100 ms.
  void on_tick(TimePoint now);
  /// Logs the queued changes as one entry. Call once per loop iteration.
  void end_iteration();
  void on_committed(LogIndex index);
  /// Continues the waiting operations and the deletion of virtual hosts. Call once per loop
  /// iteration, before end_iteration().
  void step();
  /// Returns true if step() can make progress.
  bool has_pending_work() const { return has_waiting_work() || can_delete_vhost(); }

 private:
  /// Work is measured by cost_of() the objects that it creates or deletes. The budget covers
  /// about 1,000 objects without arguments.
  static constexpr std::uint64_t kWorkPerIteration = 2 << 20;

  struct PendingReply {
    Reply reply;
    v1::CatalogOutcome outcome;
  };
  /// A log entry and the replies that wait for it to commit.
  struct Pending {
    v1::CatalogEntry entry;
    std::vector<PendingReply> replies;
  };

  /// A virtual host being deleted. The catalog marks it as closing, so a restarted leader resumes
  /// the deletion.
  struct ClosingVhost {
    std::string name;
    std::vector<Reply> replies;  // called when the deletion commits
  };

  struct Request {
    v1::CatalogOperation operation;
    Reply reply;
  };
  /// An operation that is applied over several loop iterations, such as the deletion of a queue
  /// with many bindings. The first `applied` changes are done.
  struct Unfinished {
    std::vector<v1::CatalogChange> changes;
    std::size_t applied = 0;
    PendingReply waiter;
    std::string requested_exchange;  // the exchange that a client asked to delete, if any
  };
  /// An exclusive queue whose router is gone.
  struct Orphan {
    QueueId queue;
    const char* reason;
  };

  bool has_waiting_work() const { return unfinished_ || !orphans_.empty() || !waiting_.empty(); }
  bool can_delete_vhost() const { return !closing_vhosts_.empty() && !deletion_deferred_; }
  bool can_start_work() const { return !unfinished_ && work_ < kWorkPerIteration; }
  Status execute(const v1::CatalogOperation& operation, Reply reply);
  /// Applies up to one budget of `work`, and keeps the remainder in `unfinished_`.
  void advance(Unfinished work);
  void run_waiting_work();
  void delete_orphans();
  void continue_vhost_deletion();
  void delete_vhost(const std::string& name, std::vector<v1::CatalogChange>& closing, Reply reply);
  Step delete_some_objects(const std::string& vhost);
  void defer_deletion(const Status& reason);
  void create_cluster();
  void begin_epoch();
  void change(std::vector<v1::CatalogChange>& changes);
  void change(v1::CatalogChange& wanted);
  /// Logs the queued changes. Call before and after deletions, so that they get their own entry. On
  /// a full disk, an entry can use the reserved space if it contains nothing but deletions.
  void log_batch();
  /// Sends the replies, with the index of the last committed entry.
  void answer(const std::vector<PendingReply>& replies);
  Status propose();
  void fail_batch(const Status& reason);
  /// Deletes the exclusive queues of the router's incarnations that `has_ended` accepts.
  void delete_queues_of(const std::string& router, const char* reason,
                        const std::function<bool(std::uint64_t)>& has_ended);
  void on_router_gone(const v1::RouterGoneOp& gone);

  Options options_;
  CommandLog& log_;
  Random& random_;
  Logger& logger_;
  Apply apply_;
  CatalogRules rules_;
  std::map<std::string, TimePoint> routers_down_since_;  // until they count as dead
  CatalogState proposed_state_;
  CatalogIndex committed_;
  /// The start of this run's epoch, until it is logged together with the first change. Logging it
  /// earlier would make a restored leader diverge from the other nodes merely by starting.
  std::optional<v1::CatalogChange> unlogged_epoch_;
  std::deque<Pending> pending_;
  Pending batch_;
  std::size_t batch_bytes_ = 0;
  std::uint64_t work_ = 0;  // done in this loop iteration
  // The waiting work, in the order in which it runs.
  std::optional<Unfinished> unfinished_;
  std::deque<Orphan> orphans_;
  std::deque<Request> waiting_;
  std::uint64_t waiting_work_ = 0;  // of `waiting_`
  std::deque<ClosingVhost> closing_vhosts_;
  bool deletion_deferred_ = false;  // step() could not log its changes and must retry later
  TimePoint deletion_tried_{};
  bool resigned_ = false;
  /// Rolls back `proposed_state_` if the queued changes cannot be logged. Holds the inverse of each
  /// queued change, oldest first.
  std::vector<v1::CatalogChange> undo_;
};

/// Returns INVALID_CONFIG if the catalog's cluster name differs from `cluster`.
/// An empty catalog matches any configuration.
Status check_catalog_matches(const CatalogState& state, const std::string& cluster);

}  // namespace segue::node
