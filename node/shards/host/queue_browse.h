#pragma once

#include <cstdint>
#include <vector>

#include "common/base/loop_time.h"
#include "node/queues/queue_table.h"
#include "node/shards/damage_detector.h"
#include "node/shards/host/key_browse.h"
#include "segue/v1/peer.pb.h"
#include "storage/api/message_store.h"

namespace segue::node {

/// Reads a queue page by page without consuming from it, omitting expired messages and pending dead
/// letters. Messages already written to segments are read from disk, even if they are cached.
/// Reactor thread only.
class QueueBrowse {
 public:
  /// The references must outlive this object and its pending disk reads.
  QueueBrowse(DamageDetector& damage, QueueTable& queues, KeyBrowse& by_key, BrowseReplies& replies,
              const LoopTime& clock)
      : damage_(damage), queues_(queues), by_key_(by_key), replies_(replies), clock_(clock) {}

  /// `generation` is the Shard::transient_id of the queue's shard.
  void on_browse(PeerId peer, std::uint64_t request_id, const Queue& queue,
                 const v1::Browse& browse, std::uint64_t generation);

 private:
  using Page = BrowsePage;

  void read(const Page& page, const Lane& lane);
  void read_memory(const Page& page, const Lane& lane);
  void loaded(Page page, Sequence wanted, const Result<storage::LoadedMessages>& result);
  void finish_page(Page page, const std::vector<MessageRun>& runs, Sequence through,
                   const LaneMessages& messages, const std::vector<Sequence>& corrupt = {});

  DamageDetector& damage_;
  QueueTable& queues_;
  KeyBrowse& by_key_;
  BrowseReplies& replies_;
  const LoopTime& clock_;
};

}  // namespace segue::node
