#pragma once

#include "router/catalog/vhost_usage.h"
#include "router/publish/incoming_batch.h"
#include "router/publish/publish_context.h"

namespace segue::router {

/// Applies the max_bytes of virtual hosts to publishes. A message that does not fit is rejected, or
/// deferred if its client could not repeat it (see PublishOptions). Not thread-safe.
class PublishQuota {
 public:
  PublishQuota(const PublishContext& context, VhostUsage& usage)
      : context_(context), usage_(usage) {}

  const VhostUsage& usage() const { return usage_; }
  /// Returns the rejection of a routed message if its virtual host is full, or else null.
  std::shared_ptr<const Route> refusal_of(const IncomingBatch& incoming,
                                          const v1::MessageHeader& header,
                                          const Route& route) const;
  /// Reserves space for a routed batch, and marks or defers the messages that do not fit.
  void apply(IncomingBatch& incoming);
  /// Returns true if a batch that apply() has deferred must go on waiting.
  bool awaits_space(const IncomingBatch& incoming) const;
  /// Logs the loss of messages that have waited for space. Their client may never report it.
  void log_dropped(const Session& session, std::uint64_t count, const Status& reason) const;

 private:
  /// Returns true if the message removes a key from a last-value queue, and so frees space.
  bool only_removes_key(const v1::Properties& properties, const Route& route) const;
  /// Defers the messages from the first one on for which the virtual host has no space.
  void defer_over_quota(IncomingBatch& incoming);

  const PublishContext& context_;
  VhostUsage& usage_;
};

}  // namespace segue::router
