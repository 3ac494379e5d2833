#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/ids.h"
#include "router/publish/stall_policy.h"
#include "router/session/publish_ledger.h"
#include "segue/v1/peer.pb.h"

namespace segue::router {

/// Records in the ledger that a publish of its session goes on waiting.
inline void report_stall(PublishLedger& ledger, StallAction action, TimePoint now) {
  ledger.report_waiting(now);
  if (action == StallAction::kBlock) ledger.report_blocked(now);
}

/// Collects the replies for a client batch in which some messages go to several shards.
struct SplitBatch {
  struct Refusal {
    v1::Error error;
    std::vector<std::string> queues;
  };

  std::uint64_t first_seq = 0;
  /// For each message in the client's batch, the number of shards that have yet to reply.
  std::vector<std::uint16_t> pending_shards;
  std::vector<std::uint32_t> costs;
  std::map<std::uint32_t, Refusal> refused;
  /// The weakest durability that any shard has reported so far.
  v1::Durability durability = v1::DURABILITY_UNSPECIFIED;
};

struct PartitionedPublish;

/// One session's messages for one shard.
struct ShardBatch {
  /// The request sent to the node. Batch ids increase in publish order.
  v1::ShardPublish wire;
  SharedBytes bodies;
  CatalogIndex required_index;
  std::shared_ptr<PublishLedger> ledger;
  std::uint32_t count = 0;
  /// The number of (message, queue) pairs.
  std::uint64_t pairs = 0;
  /// The bytes charged for flow control: the bodies plus a fixed overhead per message. They count
  /// against the node's limit on unconfirmed data.
  ///
  /// When the publish completes, the client regains this much publish credit. A batch that fans out
  /// to several shards uses SplitBatch::costs for that instead.
  std::uint64_t cost = 0;
  /// Collects the shards' replies when a message in the client's batch fans out to several shards.
  /// Null otherwise. `positions` maps each message of this publish to its index in the client's
  /// batch.
  std::shared_ptr<SplitBatch> split;
  std::vector<std::uint32_t> positions;
  /// Set if PartitionRouter has made this publish from `whole`, to which `positions` then refers.
  /// `partition_of` is set if it goes to a partition of that queue.
  std::shared_ptr<PartitionedPublish> whole;
  QueueId partition_of;
  /// See ReceivedBatch::in_progress.
  std::shared_ptr<const void> in_progress;
  /// See reserve() in VhostUsage, StoppedQueues and HeaderWindow. Each may be null.
  std::shared_ptr<const void> quota;
  std::shared_ptr<const void> allowance;
  std::shared_ptr<const void> header_window;
  /// Set by HeldPublishes. The session then awaits no outcome.
  std::shared_ptr<const void> hold;

  TimePoint received_at{};
  /// The time when the publish first found its shard down or blocked.
  TimePoint waiting_since{};
  /// The version of the catalog in which all targets were last found to be lasting queues.
  CatalogIndex targets_checked_at;
  WhenStalled when_stalled = WhenStalled::kReject;
  /// True while the publish is in flight on the current connection.
  bool sent = false;
  /// True if an earlier attempt was interrupted. The node may have stored the messages.
  bool sent_before = false;

  /// Returns true if the publish must not be sent any more, because its session has ended.
  bool is_abandoned() const { return ledger->closed() && !may_be_held(when_stalled); }
  ShardId shard() const { return ShardId(static_cast<std::uint16_t>(wire.shard())); }
  std::uint32_t position(std::uint32_t message) const {
    return positions.empty() ? message : positions[message];
  }
  std::uint64_t seq(std::uint32_t message) const {
    return wire.seqs().empty() ? wire.first_seq() + message : wire.seqs(static_cast<int>(message));
  }
};

/// A ShardBatch with its memory, held until the node replies or the publish times out.
struct PendingPublish : ShardBatch {
  /// The approximate memory for the bookkeeping of one publish.
  static constexpr std::uint64_t kBookkeepingBytes = 512;

  PublishLedger::Charge memory;
};

}  // namespace segue::router
