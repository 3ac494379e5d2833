#pragma once

#include <map>

#include "router/publish/batch_router.h"
#include "router/publish/batch_submitter.h"
#include "router/publish/publish_queues.h"
#include "segue/v1/raw.pb.h"

namespace segue::router {

/// Admits the publishes of clients, and takes each batch through BatchRouter, PublishQuota and
/// BatchSubmitter. A batch that cannot finish at once waits in PublishQueues. PublishConfirms
/// reports the outcome. Not thread-safe.
class PublishPath {
 public:
  /// `held_bytes` is the memory of HeldPublishes.
  PublishPath(const PublishContext& context, VhostUsage& usage, ShardRoutes& routes,
              std::uint64_t held_bytes)
      : context_(context),
        held_(held_bytes),
        partitions_(context.catalog, routes, held_, context.timeout, context.time, confirms_,
                    context.log),
        quota_(context_, usage, held_, partitions_, confirms_) {}

  void set_limits(const LimitsConfig& limits) { context_.limits = limits; }
  /// Returns the publish flow-control limits for a new session.
  PublishLedger::Options ledger_options(const Session::Identity& identity) const;

  /// Handles a Publish frame. Closes the session on a protocol violation.
  void on_publish(Session& session, v1::RawPublish& publish, SharedBytes bodies,
                  PublishOptions options);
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
  void end_session(Session& session);
  void end_iteration();
  void on_tick();

  /// Returns the number of unconfirmed messages across all sessions.
  std::uint64_t unconfirmed() const;
  /// Counts the sessions by the reason that limits their publishes.
  std::map<v1::ThrottleReason, std::uint64_t> throttled_sessions() const;

  const RoutingBudget& budget() const { return context_.budget; }
  const VhostUsage& usage() const { return quota_.usage(); }
  const HeldPublishes& held() const { return held_; }
  PublishStats& stats() { return stats_; }
  BatchRouter& router() { return router_; }
  TraceTable& traces() { return router_.traces(); }
  PublishQueues& queues() { return queues_; }
  PublishConfirms& confirms() { return confirms_; }
  const PublishConfirms& confirms() const { return confirms_; }
  InflightPublishes& shards() { return partitions_.shards(); }
  const InflightPublishes& shards() const { return partitions_.shards(); }

 private:
  /// Works on the batch until it must wait. Returns kNone once it is done.
  PublishWait advance(IncomingBatch& incoming);

  PublishContext context_;
  PublishStats stats_{context_.catalog, context_.time};
  PublishConfirms confirms_{context_};
  HeldPublishes held_;
  PartitionRouter partitions_;
  PublishQuota quota_;
  BatchRouter router_{context_, quota_, stats_};
  BatchSubmitter submitter_{context_, partitions_, quota_, confirms_, stats_};
  PublishQueues queues_{context_, confirms_, [this](IncomingBatch& next) { return advance(next); }};
};

}  // namespace segue::router
