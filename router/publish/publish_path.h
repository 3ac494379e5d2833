#pragma once

#include <cstdint>
#include <deque>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/loop_time.h"
#include "common/base/step.h"
#include "common/config/config.h"
#include "common/messages/message_batch.h"
#include "common/metrics/histogram.h"
#include "common/monitoring/trace_table.h"
#include "common/process/logging.h"
#include "router/audit/audit_log.h"
#include "router/catalog/catalog_view.h"
#include "router/catalog/vhost_usage.h"
#include "router/publish/batch_split.h"
#include "router/publish/header_window.h"
#include "router/publish/partition_router.h"
#include "router/publish/publish_stats.h"
#include "router/publish/retained_order.h"
#include "router/publish/routing_scheduler.h"
#include "router/session/session_table.h"
#include "segue/v1/raw.pb.h"

namespace segue::router {

/// Handles publishes from clients. Validates and routes each batch, then splits it by shard for
/// PartitionRouter and InflightPublishes to send. An expensive batch takes several loop iterations
/// (see RoutingScheduler). The nodes' replies from one loop iteration are merged into one Confirm
/// per session. Not thread-safe.
class PublishPath final : private InflightPublishes::Listener {
 public:
  PublishPath(const LimitsConfig& limits, std::uint64_t max_fan_out_bytes, Duration shard_timeout,
              CatalogView& catalog, VhostUsage& usage, ShardRoutes& routes, SessionTable& sessions,
              RoutingBudget& budget, const LoopTime& time, AuditLog& audit, Logger& log);

  void set_limits(const LimitsConfig& limits) { limits_ = limits; }

  /// Returns the publish flow-control limits for a new session.
  PublishLedger::Options ledger_options(const Session::Identity& identity) const;

  /// Returns the error that on_publish() is certain to reject a message with, if there is one.
  std::optional<v1::Error> check_header(const Session& session, const v1::MessageHeader& header,
                                        RoutingBudget& budget) const;
  /// Writes a rejection to the audit log if a permission, a quota or a precondition caused it.
  void audit_rejection(const Session& session, const v1::Error& error) const;
  /// Handles a Publish frame. Closes the session on a protocol violation.
  void on_publish(Session& session, v1::RawPublish& publish, SharedBytes bodies,
                  PublishOptions options);
  /// Routes the batches that have waited for a current catalog or for space in their virtual host,
  /// or rejects them after a timeout.
  void release_held();
  /// Returns true if the session has a publish to the queue that is not stored yet, and that was
  /// submitted before shards() returned `mark`.
  bool is_publishing(const Session& session, const v1::QueueDefinition& queue,
                     std::uint64_t mark) const;
  RoutingScheduler& scheduler() { return scheduler_; }
  const VhostUsage& usage() const { return usage_; }
  PublishStats& stats() { return stats_; }
  TraceTable& traces() { return traces_; }
  InflightPublishes& shards() { return partitions_.shards(); }
  const InflightPublishes& shards() const { return partitions_.shards(); }

  /// Sends the session's pending confirms and rejections immediately.
  void flush(Session& session);
  void end_session(Session& session);
  /// Sends the confirms and the Blocked and Unblocked notices collected in this loop iteration.
  void end_iteration();

  /// Returns the number of unconfirmed messages across all sessions.
  std::uint64_t unconfirmed() const;
  /// Counts the sessions by the reason that limits their publishes.
  std::map<v1::ThrottleReason, std::uint64_t> throttled_sessions() const;

  /// The messages of all sessions since the router started.
  struct Counts {
    std::uint64_t received = 0;
    std::uint64_t confirmed = 0;  // includes unroutable messages
    std::uint64_t unroutable = 0;
    std::uint64_t rejected = 0;
  };
  const Counts& counts() const { return counts_; }
  /// Returns the times from receiving a message until its node has stored it.
  const metrics::Histogram& confirm_times() const { return confirm_times_; }

 private:
  /// The result of validating and routing one message header. All messages of a batch that share
  /// the header reuse this result.
  struct Header {
    std::shared_ptr<const Route> route;
    /// Set if `x-delay` applies to only some of the queues. It has those queues, which get a second
    /// copy of the message, and `route` has the others.
    std::shared_ptr<const Route> delayed_route;
    /// True if none of the selected messages has this header. `route` is then empty.
    bool is_unused = false;
    bool mandatory = false;
    bool too_large = false;
    bool bad_property = false;
    /// True if the message must be rejected because it asks for direct reply-to (amq.reply-to) and
    /// the session has no reply queue.
    bool no_reply_queue = false;
    std::string exchange;

    /// These return the totals of both routes.
    std::uint32_t shard_count() const {
      return route->shard_count + (delayed_route == nullptr ? 0 : delayed_route->shard_count);
    }
    std::uint32_t copy_count() const { return shard_count() + route->partitioned_targets; }
    std::size_t target_count() const {
      return route->targets.size() + (delayed_route == nullptr ? 0 : delayed_route->targets.size());
    }
  };
  using Received = ReceivedBatch;
  /// The work that a batch needs next. A batch stays in its phase while the routing budget is used
  /// up, and may skip to kDone from any phase.
  enum class Phase {
    kNew,
    kRouting,     // each distinct header is validated and routed
    kSubmitting,  // the messages are split by shard, a chunk at a time
    kDone,        // the batch was submitted, rejected or held, or its session was closed
  };
  /// One shard's part of a batch, with the arguments of submit().
  struct Part {
    ShardPart messages;
    std::shared_ptr<SplitBatch> split;
    bool is_delayed_copy;
  };
  /// The state of a batch until it has been routed and split.
  struct Incoming {
    Session& session;
    Received received;
    /// True if the batch has already been held.
    bool released = false;
    Phase phase = Phase::kNew;
    /// The batch with its changed headers.
    MessageBatchPtr batch = received.batch;

    // For kRouting:
    bool catalog_current = false;
    bool may_hold = false;
    /// True if a message's route may depend on a change that the catalog lacks.
    bool needs_current_catalog = false;
    /// The headers that have been routed so far.
    std::vector<Header> headers = {};
    /// Marks the headers of the selected messages. Empty if all messages are selected.
    std::vector<bool> used_headers = {};
    RouteWalk walk = {};
    /// The memory of the routes, and whether they all have the same targets.
    std::uint64_t route_bytes = 0;
    bool same_targets = true;
    /// The changed headers by index, for `batch` and for `delayed_batch`.
    std::map<std::size_t, std::string> replacements = {};
    std::map<std::size_t, std::string> delayed_replacements = {};

    // For kSubmitting:
    /// The batch to send along each Header::delayed_route, or null if there is none.
    MessageBatchPtr delayed_batch = {};
    /// The first message that has not been submitted.
    std::uint32_t next_message = 0;
    bool uniform = false;
    std::shared_ptr<SplitBatch> split = {};
    /// The messages whose copies do not fit in max_bytes, and the reservation for the others.
    std::map<std::uint32_t, Status> over_quota = {};
    std::shared_ptr<const void> quota = {};
    /// True if large headers go to several queues. The parts then wait for HeaderWindow.
    bool is_paced = false;
    std::list<Part> paced_parts = {};

    const Header& header_of(std::uint32_t message) const {
      return headers[batch->header_number(message)];
    }
  };
  /// The batches of one session that wait before they are routed, in publish order.
  struct Held {
    std::deque<Received> batches;
    /// Set if the first batch waits for space in the virtual host, to when it last made progress.
    std::optional<TimePoint> full_since;
    /// The size of the copies of its first message, if there are several.
    std::uint64_t needed_bytes = 0;
  };
  struct Notice {
    SessionId session;
    ShardId shard;
    bool waiting;
    std::string reason;
  };

  void on_stored(const PendingPublish& publish, const v1::ShardConfirm& confirm) override;
  void on_refused(const PendingPublish& publish, const v1::Error& error) override;
  void on_waiting(SessionId session, ShardId shard, const std::string& reason) override;
  void on_resumed(SessionId session, ShardId shard) override;

  /// Returns true if `received` would have to wait before it is routed through an exchange.
  bool awaits_catalog(const Received& received) const;
  /// Returns true if the first of the session's held batches must go on waiting for space.
  bool awaits_space(const Session& session, const Held& held) const;
  /// Returns the session's held batches, to which the caller must add `received`. Reports `reason`
  /// to the client if they are the first.
  Held& hold(Session& session, const Received& received, const std::string& reason);
  /// Holds a batch after the others. If there are none, it waits for the catalog.
  void hold_behind(Session& session, Received received);
  /// Holds the messages from the first one on for which the virtual host has no space. Returns
  /// false if no message is left to submit.
  bool hold_over_quota(Incoming& incoming);
  /// Logs the loss of messages that have waited for space. Their client may never report it.
  void log_dropped(const Session& session, std::uint64_t count, const Status& reason) const;
  /// Routes the batches that need not wait for retained copies any longer.
  void release_ordered();
  /// Routes the batch now, or else in its turn.
  void route_batch(Session& session, Received received, bool released);
  void defer(Incoming incoming);
  /// Routes and submits the batch until the budget runs out.
  Step advance(Incoming& incoming);
  /// These three functions do the work of one phase each, and return the batch's next phase.
  Phase begin_batch(Incoming& incoming);
  Phase find_routes(Incoming& incoming);
  Phase submit_chunks(Incoming& incoming);
  void reject_as_too_large(Incoming& incoming);
  /// Returns kRetryLater if the budget ran out. Also stops early, with the same result, after
  /// closing the session.
  Step read_headers(Incoming& incoming);
  /// Routes parsed_header_, unless header.route is already set. Returns kRetryLater if the budget
  /// ran out.
  Step route_header(Incoming& incoming, Header& header);
  /// Turns x-delay into a delay for the queues behind a delayed exchange. Returns true if
  /// parsed_header_ changed.
  bool apply_delay(Incoming& incoming, Header& header);
  /// Returns the rejection that the state of this router or of the virtual host calls for, or null.
  std::shared_ptr<const Route> refusal_of(Incoming& incoming, const Header& header) const;
  /// Returns the part of `route` that leads to the queues of MQTT sessions.
  std::shared_ptr<const Route> sessions_in(const Route& route);
  /// Returns true if parsed_header_ removes a key from a last-value queue, and so frees space.
  bool only_removes_key(const Route& route) const;
  /// Applies the changed headers. Returns false if the session was closed.
  static bool rewrite_batch(Incoming& incoming);
  /// Edits parsed_header_ for storage. Returns true if it changed.
  bool rewrite_header(Session& session, Header& header);
  /// Returns the bytes that a message takes in all its queues together.
  static std::uint64_t copies_bytes(const Incoming& incoming, std::uint32_t message);
  /// Fills in `over_quota` and `quota`.
  void apply_quota(Incoming& incoming);
  /// Returns true if the batch's headers are large, and some go to several queues.
  static bool multiplies_headers(const Incoming& incoming);
  /// Counts and traces a batch whose routes are known.
  void report_routes(const Incoming& incoming);
  bool is_uniform(const Incoming& incoming) const;
  bool fan_out_fits(const Incoming& incoming) const;
  /// These two functions submit the next chunk of the batch.
  void publish_uniform(Incoming& incoming);
  void publish_mixed(Incoming& incoming);
  /// Returns the work of splitting off or answering one message of a mixed batch.
  static std::uint64_t split_work(const Incoming& incoming, std::uint32_t message);
  /// Prepares to collect the replies of several shards for the messages from `begin` to `end`.
  static void expect_replies(Incoming& incoming, std::uint32_t begin, std::uint32_t end);
  bool complete_locally(Incoming& incoming, std::uint32_t message);
  void send_return(Incoming& incoming, std::uint32_t message);
  void submit(Incoming& incoming, std::vector<ShardPart> parts,
              const std::shared_ptr<SplitBatch>& split, bool delayed_copy = false);
  /// Returns kRetryLater if some of `paced_parts` must wait.
  Step submit_paced(Incoming& incoming);
  void submit(Incoming& incoming, Part whole);
  class Refusals;
  void complete_each(const PendingPublish& publish, const Refusals& refusals,
                     v1::Durability durability);
  void complete_split(const PendingPublish& publish, const Refusals& refusals,
                      v1::Durability durability);
  void schedule_flush(const std::shared_ptr<PublishLedger>& ledger);
  void send_notices();

  LimitsConfig limits_;
  const std::uint64_t max_fan_out_bytes_;
  const std::uint32_t shard_timeout_ms_;
  CatalogView& catalog_;
  VhostUsage& usage_;
  SessionTable& sessions_;
  const LoopTime& time_;
  AuditLog& audit_;
  Logger& log_;
  PartitionRouter partitions_;
  RoutingScheduler scheduler_;
  RetainedOrder order_{time_};
  HeaderWindow header_window_{time_};
  const std::shared_ptr<const Route> no_route_ = std::make_shared<Route>();
  PublishStats stats_{catalog_, time_};
  TraceTable traces_;
  Counts counts_;
  metrics::Histogram confirm_times_;
  v1::MessageHeader parsed_header_;  // reused to avoid allocations
  std::vector<std::shared_ptr<PublishLedger>> ledgers_to_flush_;
  std::vector<Notice> notices_;
  std::map<SessionId, Held> held_;
};

}  // namespace segue::router
