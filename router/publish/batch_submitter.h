#pragma once

#include "router/publish/header_window.h"
#include "router/publish/incoming_batch.h"
#include "router/publish/partition_router.h"
#include "router/publish/publish_confirms.h"
#include "router/publish/publish_quota.h"
#include "router/publish/publish_stats.h"

namespace segue::router {

/// Splits a routed batch by shard, and submits the parts to PartitionRouter. Rejects the invalid
/// messages and confirms the unroutable ones immediately. Not thread-safe.
class BatchSubmitter {
 public:
  BatchSubmitter(const PublishContext& context, PartitionRouter& partitions, PublishQuota& quota,
                 PublishConfirms& confirms, PublishStats& stats)
      : context_(context),
        partitions_(partitions),
        quota_(quota),
        confirms_(confirms),
        stats_(stats) {}

  /// Decides how to split the batch. Rejects it and returns false if that takes too much memory.
  bool prepare(IncomingBatch& incoming);
  /// Submits chunks of a prepared batch. Returns kNone after the last, or else kCpuTime or kMemory.
  PublishWait submit_chunks(IncomingBatch& incoming);

 private:
  using Part = IncomingBatch::Part;

  void reject_as_too_large(IncomingBatch& incoming);
  bool is_uniform(const IncomingBatch& incoming) const;
  bool fan_out_fits(const IncomingBatch& incoming) const;
  /// These two functions submit the next chunk of the batch.
  void publish_uniform(IncomingBatch& incoming);
  void publish_mixed(IncomingBatch& incoming);
  bool complete_locally(IncomingBatch& incoming, std::uint32_t message);
  void send_return(IncomingBatch& incoming, std::uint32_t message);
  void submit(IncomingBatch& incoming, std::vector<ShardPart> parts,
              const std::shared_ptr<SplitBatch>& split, bool delayed_copy = false);
  /// Returns kRetryLater if some of `paced_parts` must wait.
  Step submit_paced(IncomingBatch& incoming);
  void submit(IncomingBatch& incoming, Part whole);

  const PublishContext& context_;
  PartitionRouter& partitions_;
  PublishQuota& quota_;
  PublishConfirms& confirms_;
  PublishStats& stats_;
  HeaderWindow header_window_{context_.time};
};

}  // namespace segue::router
