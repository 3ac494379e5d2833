#pragma once

#include <map>

#include "router/base/memory_shares.h"
#include "router/flow/waiting_memory.h"
#include "router/publish/batch_router.h"
#include "router/publish/batch_submitter.h"
#include "router/publish/publish_dependence.h"
#include "router/publish/publish_queues.h"
#include "router/publish/stall_forecast.h"
#include "segue/v1/raw.pb.h"

namespace segue::router {

/// A message without a confirm whose body has not been read yet.
struct AnnouncedPublish {
  v1::MessageHeader header;  // needs only the fields that routing reads
  std::uint64_t bytes = 0;   // the size of its body, or 0 if that is not known
  /// Its part of WaitingMemory, or null if it has not needed any.
  std::shared_ptr<const void> memory = {};
  bool has_sent_blocked = false;
};

/// Admits the publishes of clients, and takes each batch through BatchRouter, PublishQuota and
/// BatchSubmitter. A batch that cannot finish at once waits in PublishQueues. PublishConfirms
/// reports the outcome. Not thread-safe.
class PublishPath {
 public:
  PublishPath(const PublishContext& context, VhostUsage& usage, StoppedQueues& stopped,
              ShardRoutes& routes, const MemoryShares& shares)
      : context_(context),
        held_(shares.held_publish_bytes()),
        waiting_(BudgetShares{shares.max_session_bytes()}.waiting_bytes()),
        partitions_(context.catalog, routes, held_, context.timeout, context.time, confirms_,
                    context.log),
        quota_(context_, usage, stopped, held_, partitions_, confirms_) {}

  void set_limits(const LimitsConfig& limits) { context_.limits = limits; }
  /// Returns the publish flow-control limits for a new session.
  PublishLedger::Options ledger_options(const Session::Identity& identity) const;

  /// Handles a Publish frame. Closes the session on a protocol violation.
  void on_publish(Session& session, v1::RawPublish& publish, SharedBytes bodies,
                  PublishOptions options);
  /// Returns kRetryLater if the body must stay in its socket, because the publish would wait and
  /// WaitingMemory has no room. The session then waits as if the publish had been read, and the
  /// caller must repeat the call several times per second. `is_worker` is true if the session holds
  /// deliveries.
  Step admit_body(Session& session, AnnouncedPublish& publish, bool is_worker,
                  RoutingBudget& budget);
  /// Tells the client that its body no longer waits. Call once after admit_body() has stopped
  /// returning kRetryLater.
  void on_body_resumed(const Session& session);
  /// Returns true if the session has a publish before `end_seq` that may go to the queue, and that
  /// has not been submitted to shards().
  bool has_unsubmitted(const Session& session, QueueId queue, std::uint64_t end_seq) const {
    return session.ledger()->admitted_end() < end_seq ||
           queues_.has_batch_before(session.id(), end_seq) ||
           partitions_.has_waiting_before(session.id(), queue, end_seq);
  }
  /// Returns true if the session has a publish to the queue that is not stored yet, and that was
  /// submitted before shards() returned `mark`.
  bool is_publishing(const Session& session, const v1::QueueDefinition& queue,
                     std::uint64_t mark) const;
  /// Returns true if the session's publishes are stalled, and none before `end_seq` can reach the
  /// queue. Returns false if finding that out would take too long.
  bool stalls_only_elsewhere(const Session& session, const v1::QueueDefinition& queue,
                             std::uint64_t end_seq) const;
  PublishDependence dependence() const { return {context_.catalog, queues_, partitions_}; }
  void end_session(Session& session);
  /// Submits the held publishes whose queues are no longer stopped, ahead of newer ones.
  void on_backlogs_changed() { quota_.on_tick(); }
  void end_iteration();
  void on_tick();

  /// Returns the number of unconfirmed messages across all sessions.
  std::uint64_t unconfirmed() const;
  /// Counts the sessions by the reason that limits their publishes.
  std::map<v1::ThrottleReason, std::uint64_t> throttled_sessions() const;

  const RoutingBudget& budget() const { return context_.budget; }
  const VhostUsage& usage() const { return quota_.usage(); }
  const StoppedQueues& stopped_queues() const { return quota_.stopped(); }
  HeldPublishes& held() { return held_; }
  const HeldPublishes& held() const { return held_; }
  WaitingMemory& waiting_memory() { return waiting_; }
  PublishStats& stats() { return stats_; }
  BatchRouter& router() { return router_; }
  TraceTable& traces() { return router_.traces(); }
  PublishQueues& queues() { return queues_; }
  PublishConfirms& confirms() { return confirms_; }
  const PublishConfirms& confirms() const { return confirms_; }
  InflightPublishes& shards() { return partitions_.shards(); }
  const InflightPublishes& shards() const { return partitions_.shards(); }

 private:
  /// Takes the place of the shard in the notices about a body that stays in its socket.
  static constexpr ShardId kUnreadBody{kMaxShards};

  /// Works on the batch until it must wait. Returns kNone once it is done.
  PublishWait advance(IncomingBatch& incoming);

  PublishContext context_;
  PublishStats stats_{context_.catalog, context_.time};
  PublishConfirms confirms_{context_};
  HeldPublishes held_;
  WaitingMemory waiting_;
  PartitionRouter partitions_;
  PublishQuota quota_;
  BatchRouter router_{context_, quota_, stats_};
  StallForecast forecast_{context_, router_, quota_, partitions_.shards()};
  BatchSubmitter submitter_{context_, partitions_, quota_, confirms_, stats_};
  PublishQueues queues_{context_, confirms_, [this](IncomingBatch& next) { return advance(next); }};
};

}  // namespace segue::router
