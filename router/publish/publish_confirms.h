#pragma once

#include <memory>
#include <string>
#include <vector>

#include "common/metrics/histogram.h"
#include "router/publish/inflight_publishes.h"
#include "router/publish/publish_context.h"

namespace segue::router {

/// Reports the outcomes of publishes to their clients. The nodes' replies from one loop iteration
/// are merged into one Confirm per session. Not thread-safe.
class PublishConfirms final : public InflightPublishes::Listener {
 public:
  explicit PublishConfirms(const PublishContext& context) : context_(context) {}

  void on_stored(PendingPublish& publish, const v1::ShardConfirm& confirm) override;
  void on_refused(const PendingPublish& publish, const v1::Error& error) override;
  void on_waiting(SessionId session, ShardId shard, const std::string& reason) override {
    notices_.push_back({session, shard, true, reason});
  }
  void on_resumed(SessionId session, ShardId shard) override {
    notices_.push_back({session, shard, false, {}});
  }

  /// Makes end_iteration() send the results that the ledger has recorded.
  void schedule_flush(const std::shared_ptr<PublishLedger>& ledger);
  /// Sends the session's pending confirms and rejections immediately.
  void flush(Session& session);
  /// Sends the confirms and the Blocked and Unblocked notices collected in this loop iteration.
  void end_iteration();
  /// Writes a rejection to the audit log if a permission, a quota or a precondition caused it.
  void audit_rejection(const Session& session, const v1::Error& error) const;

  /// The messages of all sessions since the router started.
  struct Counts {
    std::uint64_t received = 0;
    std::uint64_t confirmed = 0;  // includes unroutable messages
    std::uint64_t unroutable = 0;
    std::uint64_t rejected = 0;
    /// The messages with QoS 0 that were lost when no session could count them any more.
    std::uint64_t orphaned = 0;
    /// The messages without confirms that were waiting when their session was closed.
    std::uint64_t dropped = 0;
  };
  const Counts& counts() const { return counts_; }
  void count_received(std::uint32_t messages) { counts_.received += messages; }
  void count_orphaned(std::uint64_t messages) { counts_.orphaned += messages; }
  void count_dropped(std::uint64_t messages) { counts_.dropped += messages; }
  /// Returns the times from receiving a message until its node has stored it.
  const metrics::Histogram& confirm_times() const { return confirm_times_; }

 private:
  struct Notice {
    SessionId session;
    ShardId shard;
    bool waiting;
    std::string reason;
  };

  class Refusals;
  void complete_each(const PendingPublish& publish, const Refusals& refusals,
                     v1::Durability durability);
  void complete_split(const PendingPublish& publish, const Refusals& refusals,
                      v1::Durability durability);
  void send_notices();

  const PublishContext& context_;
  Counts counts_;
  metrics::Histogram confirm_times_;
  std::vector<std::shared_ptr<PublishLedger>> ledgers_to_flush_;
  std::vector<Notice> notices_;
};

}  // namespace segue::router
