#pragma once

#include <deque>
#include <map>
#include <memory>
#include <string>

#include "router/catalog/vhost_usage.h"
#include "router/publish/incoming_batch.h"
#include "router/publish/partition_router.h"
#include "router/publish/publish_context.h"

namespace segue::router {

/// Applies the max_bytes of virtual hosts to publishes. A message that does not fit is rejected,
/// deferred or held (see WhenStalled). Not thread-safe.
class PublishQuota {
 public:
  PublishQuota(const PublishContext& context, VhostUsage& usage, HeldPublishes& held,
               PartitionRouter& partitions, InflightPublishes::Listener& listener)
      : context_(context),
        usage_(usage),
        held_(held),
        partitions_(partitions),
        listener_(listener) {}

  const VhostUsage& usage() const { return usage_; }
  /// Returns the rejection of a routed message if its virtual host is full, or else null. Sets
  /// `incoming.is_held` instead, if the batch may be held.
  std::shared_ptr<const Route> refusal_of(IncomingBatch& incoming, const v1::MessageHeader& header,
                                          const Route& route) const;
  /// Reserves space for a routed batch, and marks or defers the messages that do not fit.
  void apply(IncomingBatch& incoming);
  /// Returns true if a batch that apply() has deferred must go on waiting.
  bool awaits_space(const IncomingBatch& incoming) const;
  /// Takes a part of a batch that `is_held`. Rejects it if HeldPublishes has no room.
  void hold(std::unique_ptr<PendingPublish> publish);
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

  void release(const std::string& vhost, HeldParts& held);
  /// Returns true if the message removes a key from a last-value queue, and so frees space.
  bool only_removes_key(const v1::Properties& properties, const Route& route) const;
  /// Defers the messages from the first one on for which the virtual host has no space.
  void defer_over_quota(IncomingBatch& incoming);

  const PublishContext& context_;
  VhostUsage& usage_;
  HeldPublishes& held_;
  PartitionRouter& partitions_;
  InflightPublishes::Listener& listener_;
  std::map<std::string, HeldParts> held_parts_;  // by virtual host
};

}  // namespace segue::router
