#pragma once

#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "router/catalog/stopped_queues.h"
#include "router/catalog/vhost_usage.h"
#include "router/publish/incoming_batch.h"
#include "router/publish/partition_router.h"
#include "router/publish/publish_context.h"

namespace segue::router {

/// Applies the max_bytes of virtual hosts, and the allowances of StoppedQueues, to publishes. A
/// message that does not fit is rejected, deferred or held (see decide_stall()). Not thread-safe.
class PublishQuota {
 public:
  PublishQuota(const PublishContext& context, VhostUsage& usage, StoppedQueues& stopped,
               HeldPublishes& held, PartitionRouter& partitions,
               InflightPublishes::Listener& listener)
      : context_(context),
        usage_(usage),
        stopped_(stopped),
        held_(held),
        partitions_(partitions),
        listener_(listener) {}

  const VhostUsage& usage() const { return usage_; }
  const StoppedQueues& stopped() const { return stopped_; }
  /// Returns the rejection of a routed message if its virtual host is full or one of its queues is
  /// stopped, or else null. Also returns null if the message will be held instead.
  std::shared_ptr<const Route> refusal_of(IncomingBatch& incoming, const v1::MessageHeader& header,
                                          const Route& route) const;
  /// Reserves space for a routed batch, and marks or defers the messages that do not fit.
  void apply(IncomingBatch& incoming);
  /// Returns what happens to a batch that apply() has deferred, and updates its `defer_throttle`.
  /// Returns nullopt if the batch may be routed again.
  std::optional<StallAction> space_stall(IncomingBatch& incoming) const;
  /// Returns why StoppedQueues keeps publishes out of `queue`.
  StallCause cause_for(QueueId queue) const {
    return stopped_.has_allowance(queue) ? StallCause::kAllowance : StallCause::kBacklog;
  }
  /// Returns true if the virtual host is full, or has no room at present for `all_copies` bytes.
  bool lacks_space(const std::string& vhost, std::uint64_t all_copies) const;
  /// Returns true if the parts of the batch must go through submit().
  bool applies_to(const IncomingBatch& incoming) const {
    return incoming.is_held || !stopped_.empty() || !held_parts_.empty();
  }
  /// Holds a part of the batch if it must wait for space, or else passes it to PartitionRouter.
  void submit(const IncomingBatch& incoming, std::unique_ptr<PendingPublish> publish);
  /// Submits the virtual host's held publishes if it has just stopped being full. Call it before a
  /// new batch is routed, so that an older retained message cannot replace a newer one.
  void release_if_freed(const std::string& vhost);
  /// Submits the held publishes that fit now.
  void on_tick();
  /// Logs the loss of messages that have waited. Their client may never report it.
  void log_dropped(const Session& session, std::uint64_t count, const Status& reason) const;

 private:
  struct HeldPart {
    std::unique_ptr<PendingPublish> publish;
    bool has_copies;  // true if one of its messages goes to several queues
  };
  struct HeldParts {
    std::deque<HeldPart> parts;
    bool was_full = false;
  };

  StallAction action_for(const IncomingBatch& incoming, StallCause cause) const;
  void reserve_space(IncomingBatch& incoming);
  /// Rejects the part if HeldPublishes has no room.
  void hold(std::unique_ptr<PendingPublish> publish);
  void forward(std::unique_ptr<PendingPublish> publish);
  void release(const std::string& vhost, HeldParts& held);
  /// Returns true if the message removes a key from a last-value queue, and so frees space.
  bool only_removes_key(const v1::Properties& properties, const Route& route) const;
  /// Defers the messages from the first one on for which there is no space.
  void defer_over_quota(IncomingBatch& incoming);

  const PublishContext& context_;
  VhostUsage& usage_;
  StoppedQueues& stopped_;
  HeldPublishes& held_;
  PartitionRouter& partitions_;
  InflightPublishes::Listener& listener_;
  std::map<std::string, HeldParts> held_parts_;  // by virtual host
};

}  // namespace segue::router
