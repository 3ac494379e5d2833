#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/loop_time.h"
#include "node/base/peer/peer_output.h"
#include "node/queues/queue_table.h"
#include "node/shards/damage_detector.h"
#include "segue/v1/peer.pb.h"
#include "storage/api/message_store.h"

namespace segue::node {

/// Reads a queue page by page without consuming from it, omitting expired messages and pending dead
/// letters. Messages already written to segments are read from disk, even if they are cached,
/// except in a browse by key. Reactor thread only.
class QueueBrowse {
 public:
  /// The references must outlive this object and its pending disk reads.
  QueueBrowse(DamageDetector& damage, QueueTable& queues, PeerOutput& output, const LoopTime& clock)
      : damage_(damage), queues_(queues), output_(output), clock_(clock) {}

  /// `generation` is the Shard::transient_id of the queue's shard.
  void on_browse(PeerId peer, std::uint64_t request_id, const Queue& queue,
                 const v1::Browse& browse, std::uint64_t generation);
  /// Returns the sequence of the message at a position that a browse has returned.
  static Sequence sequence_of(std::uint64_t position);

 private:
  /// The state of one browse request.
  struct Page {
    PeerId peer;
    std::uint64_t request_id = 0;
    QueueId queue;
    Sequence after;
    std::uint64_t max_bytes = 0;
    std::uint64_t generation = 0;
    std::uint64_t corrupt = 0;
    /// The priority level being read, counted from the top. 0 means the queue's highest priority.
    std::uint64_t lanes_before = 0;
    bool more_lanes = false;
    bool delayed = false;
    std::string through_key = {};
  };
  /// The state of a browse by key.
  struct KeyedPage {
    Page page;
    LastValueIndex::Matches matches;
    std::map<Sequence, std::optional<MessageRun>> fetched = {};  // nullopt for a corrupt message
    std::size_t reads = 0;
    Status failure = {};
  };

  void browse_keys(Page page, const Queue& queue, const v1::Browse& browse);
  /// Sends the newest message of each key, after loading those that are only on disk.
  void fetch(const std::shared_ptr<KeyedPage>& keyed);
  void read(const Page& page, const Lane& lane);
  void read_memory(const Page& page, const Lane& lane);
  void loaded(Page page, Sequence wanted, const Result<storage::LoadedMessages>& result);
  void finish_page(Page page, const std::vector<MessageRun>& runs, Sequence through,
                   const LaneMessages& messages, const std::vector<Sequence>& corrupt = {});
  void send(const Page& page, const std::vector<MessageRun>& runs, std::uint64_t through,
            bool more);
  void fail(const Page& page, const Status& status);

  DamageDetector& damage_;
  QueueTable& queues_;
  PeerOutput& output_;
  const LoopTime& clock_;
};

}  // namespace segue::node
