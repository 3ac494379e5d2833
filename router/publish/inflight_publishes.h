#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <unordered_map>
#include <unordered_set>

#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/base/loop_time.h"
#include "common/process/logging.h"
#include "router/catalog/catalog_view.h"
#include "router/nodes/node_table.h"
#include "router/nodes/shard_routes.h"
#include "router/publish/bulk_window.h"
#include "router/publish/held_publishes.h"
#include "router/publish/pending_publish.h"

namespace segue::router {

/// What a publish with WhenStalled::kBlock would meet at present.
struct Stall {
  StallPlan plan;
  v1::Throttle throttle;
  std::string reason;  // for the client
};

/// Sends publishes to the nodes and keeps them, per shard, until they are confirmed. A publish
/// waits while its shard is down or blocked. It also waits while its node is at the limit on
/// unconfirmed bytes (the window), or has asked for a lower rate.
///
/// Order is preserved per shard and session. After a reconnect or a move, unconfirmed publishes are
/// resent before newer ones. If a node refuses a publish temporarily, the retry waits until all
/// in-flight publishes to that shard are answered. If the node has meanwhile stored a newer publish
/// from the same session, the older one is rejected instead of retried.
///
/// decide_stall() determines how long a publish waits, and what happens to it then.
///
/// Urgent publishes (see is_urgent_publish()) have a backlog of their own, which a blocked node
/// does not stop. Not thread-safe.
class InflightPublishes {
 public:
  /// Receives the outcome of each publish. Must not call back into InflightPublishes.
  class Listener {
   public:
    virtual ~Listener() = default;
    /// Called when the node confirms a publish. confirm.refusals() lists any messages that
    /// individual queues rejected. May move from `publish.memory`. Also called, with an empty
    /// confirm, before a publish is held and when its last copy is dropped.
    virtual void on_stored(PendingPublish& publish, const v1::ShardConfirm& confirm) = 0;
    virtual void on_refused(const PendingPublish& publish, const v1::Error& error) = 0;
    /// Called when a session's publishes start waiting for a shard that is down or blocked. Not
    /// called again for that session and shard until after on_resumed().
    virtual void on_waiting(SessionId session, ShardId shard, const std::string& reason) = 0;
    virtual void on_resumed(SessionId session, ShardId shard) = 0;
  };

  /// `timeout` limits how long a publish waits for a shard that is down or blocked. The timer
  /// restarts when the shard confirms or rejects a publish, but not on a mere reconnect.
  InflightPublishes(const CatalogView& catalog, ShardRoutes& routes, HeldPublishes& held,
                    Duration timeout, const LoopTime& time, Listener& listener, Logger& log);

  /// Assigns a batch_id and queues the publish for its shard.
  void submit(std::unique_ptr<PendingPublish> publish);
  void on_confirm(Node& node, const v1::ShardConfirm& confirm);
  void on_node_up(Node& node);
  void on_node_down(Node& node);
  void on_route_switched(const ShardRoute& route);
  void on_route_opened(const ShardRoute& route);
  /// Pauses or resumes publishing after an update of `node.state`.
  void on_node_state(Node& node);
  /// Drops the unsent publishes of a closed session, except those that may be held.
  void forget(PublishLedger& ledger);
  /// Rejects publishes that have timed out, retries shards whose backoff has elapsed, and reports
  /// to each session why its publishes wait.
  void on_tick();
  /// Ignores the nodes' publish rate limits from now on. Call it at shutdown, which waits only for
  /// publishes in flight and would drop those that a limit still defers.
  void begin_drain();

  /// Returns the number of publishes that were sent and await a node's reply.
  std::size_t in_flight() const { return in_flight_; }
  std::size_t pending() const;
  /// Returns the number of copies for temporary queues that were dropped so far.
  std::uint64_t dropped_copies() const { return dropped_copies_; }
  /// Returns a mark for the publishes submitted so far, and whether any of them for `shard` is
  /// pending.
  std::uint64_t mark() const { return next_number_; }
  bool has_pending_before(std::uint64_t mark, ShardId shard) const;
  /// Like has_pending_before(), but only for one session's publishes to one queue. Examines only
  /// the newest publishes of a long backlog.
  bool has_pending_for(const PublishLedger& ledger, ShardId shard, QueueId queue,
                       std::uint64_t mark) const;
  /// Returns true if one of the shard's pending publishes `matches`. Skips the urgent ones.
  bool any_pending(ShardId shard, const std::function<bool(const PendingPublish&)>& matches) const;
  /// Returns the measurements for BulkWindow from the confirms received since the last call.
  BulkWindow::Feedback take_feedback();
  /// Sets ShardPublish.has_light_publisher in the next publish to each node. The node passes it on
  /// to the other routers, which then limit their bulk publishers. See BulkWindow.
  void announce_light_publisher();
  /// Adds to ShardPublish.client_publishes of the next publish to any node.
  void count_client_publishes(std::uint32_t count) { client_publishes_ += count; }
  /// Returns the reason why the shard cannot accept publishes, or "" if it is available.
  std::string unavailable_reason(ShardId shard, Node* node) const;
  /// Returns true while a shard that has rejected a publish with the cause DISK_FULL would do so
  /// again.
  bool has_full_disk(ShardId shard) const;
  /// Returns nullopt if the shard takes publishes.
  std::optional<Stall> stall_of(ShardId shard);

 private:
  struct Peer;
  /// The unconfirmed publishes of one shard.
  struct Backlog {
    ShardId shard;
    bool is_urgent = false;
    const ShardRoute* route = nullptr;
    Peer* peer = nullptr;  // the state of `route->node`, or null if that is null
    std::map<std::uint64_t, std::unique_ptr<PendingPublish>> pending;  // by batch id
    std::uint64_t next_unsent = 0;  // batch id of the next publish to send
    std::size_t unsent = 0;
    std::size_t in_flight = 0;
    bool runnable = false;  // true while this shard is in its node's send queue, Peer::runnable
    // Sending is paused because the node refused a publish temporarily.
    bool paused = false;
    // True if the next publish must set the ShardPublish.resumes flag. To preserve order, a node
    // that has refused one publish refuses all later ones until it sees that flag.
    bool resumes = false;
    std::string pause_reason;
    v1::Throttle pause_cause;
    TimePoint retry_at{};
    Duration backoff{};
    TimePoint last_reply_at{};  // when the node last confirmed or rejected a publish
    // Since when the shard has been unavailable for any reason, and since when it has been down.
    TimePoint stalled_since = TimePoint::max();
    TimePoint down_since = TimePoint::max();
    bool has_logged_drop = false;  // since `down_since`
    std::unordered_set<SessionId> notified;
  };
  /// The flow-control state for one node.
  struct Peer {
    Node* node = nullptr;
    std::uint64_t window_bytes = 0;
    std::uint64_t in_flight_bytes = 0;
    std::optional<Duration> fastest_commit;  // since take_feedback()
    bool announces_light_publisher = false;
    // When the bytes sent so far would have been sent at the node's publish limit.
    TimePoint paced_until{};
    std::string blocked_reason;
    std::deque<Backlog*> runnable;
  };
  using Pending = std::map<std::uint64_t, std::unique_ptr<PendingPublish>>;

  Peer& peer_of(Node& node);
  Backlog& backlog_of(ShardId shard, bool is_urgent);
  std::string unavailable_reason(const Backlog& backlog) const;
  bool available(const Backlog& backlog) const;
  /// Returns why the shard's publishes are not sent.
  v1::Throttle throttle_of(const Backlog& backlog) const;
  /// Returns true if the shard's publishes should be rejected instead of waiting, because its node
  /// is blocked by a long-term condition such as a full disk.
  bool fails_fast(const Backlog& backlog) const;
  void track_stall(Backlog& backlog) const;
  /// Calls decide_stall() with the shard's cause, and adds the shard's times to `waited`.
  StallPlan plan_for(const Backlog& backlog, WhenStalled policy, TimeWaited waited) const;
  /// Carries out the plan for an unsent publish, and tells its session why it waits. Returns false
  /// if the publish has had its outcome, in which case the caller must remove it.
  bool keep_waiting(Backlog& backlog, PendingPublish& publish);
  void review_unsent(Backlog& backlog);
  bool has_room(const Peer& peer, std::uint64_t cost) const;
  void send(Backlog& backlog, PendingPublish& publish);
  void run(Backlog& backlog);
  void pump(Peer& peer);
  void notify_waiting(Backlog& backlog);
  void begin_waiting(Backlog& backlog, PendingPublish& publish, const std::string& reason);
  void recall_in_flight(Backlog& backlog);
  void became_unavailable(Backlog& backlog);
  void resume(Backlog& backlog);
  void retry_if_due(Backlog& backlog);
  void report_stored(PendingPublish& publish, const v1::ShardConfirm& confirm);
  void on_refusal(Backlog& backlog, Pending::iterator found, const v1::ShardConfirm& confirm);
  void pause(Backlog& backlog, const v1::ShardConfirm& confirm);
  void keep_refused(Backlog& backlog, PendingPublish& publish);
  void refuse_overtaken(Backlog& backlog, const PendingPublish& stored);
  /// Reports to the listener that the publish has failed for good.
  void reject(const PendingPublish& publish, const v1::Error& error);
  void complete(Backlog& backlog, Pending::iterator found);
  Pending::iterator remove_unsent(Backlog& backlog, Pending::iterator found);
  void mark_unsent(Backlog& backlog, PendingPublish& publish);
  v1::Error refusal(const Backlog& backlog, const PendingPublish& publish) const;

  const CatalogView& catalog_;
  ShardRoutes& routes_;
  HeldPublishes& held_;
  const Duration timeout_;
  const LoopTime& time_;
  Listener& listener_;
  Logger& log_;
  std::uint64_t next_number_ = 1;
  std::size_t in_flight_ = 0;
  std::uint64_t dropped_copies_ = 0;
  bool draining_ = false;
  TimePoint next_report_{};                    // when on_tick() next visits the unsent publishes
  std::uint64_t client_publishes_ = 0;         // not yet reported to a node
  bool beside_light_publisher_ = false;        // since take_feedback()
  std::map<std::uint64_t, Backlog> backlogs_;  // by the low bits of their batch ids
  std::unordered_map<Node*, Peer> peers_;
};

}  // namespace segue::router
