#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include "common/base/ids.h"
#include "common/protocol/message_batch.h"
#include "router/catalog/catalog_view.h"
#include "segue/v1/peer.pb.h"

namespace segue::router {

/// The messages of a client's batch that go to queues of one shard.
struct ShardPart {
  ShardId shard;
  /// Ascending positions in the client's batch. Empty means every message.
  std::vector<std::uint32_t> positions;
  /// The destination queues. Their message positions index this part, not the client's batch.
  std::vector<v1::QueueTarget> targets;
  CatalogIndex required_index;
};

/// Returns one part per destination shard, for a batch whose messages all have the same `route`.
std::vector<ShardPart> split_uniform(const Route& route);

/// Groups messages by shard and returns the parts in shard order. `routes[i]` is the route of
/// message begin + i, or null to skip that message.
std::vector<ShardPart> split_by_shard(const std::vector<const Route*>& routes, std::uint32_t begin,
                                      std::uint32_t batch_count);

/// A part serialized as a separate batch with contiguous bodies. A part that covers the entire
/// batch shares the client's buffer. A smaller part is copied, so that it does not pin the entire
/// batch in memory while it waits.
struct PartBatch {
  std::string batch;
  SharedBytes bodies;
};
PartBatch batch_of(const ShardPart& part, const MessageBatchPtr& batch);

}  // namespace segue::router
