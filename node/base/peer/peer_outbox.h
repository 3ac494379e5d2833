#pragma once

#include <cstdint>
#include <functional>
#include <vector>

#include "common/base/bytes.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Batches one loop iteration's output for a peer into one frame of each kind. A frame that reaches
/// its size limit is sent early, and a large body gets a frame of its own. Protobuf messages are
/// reused across iterations. Reactor thread only.
class PeerOutbox {
 public:
  /// Sends `frame` followed by the concatenated `bodies`. May take the frame's contents. Must not
  /// call back into the outbox.
  using Send = std::function<void(v1::NodeFrame& frame, const std::vector<SharedBytes>& bodies)>;

  static constexpr std::size_t kFrameBodyBytes = 4 << 20;
  static constexpr int kFrameItems = 16'384;

  explicit PeerOutbox(Send send) : send_(std::move(send)) {}
  PeerOutbox(const PeerOutbox&) = delete;
  PeerOutbox& operator=(const PeerOutbox&) = delete;

  void add(v1::ShardConfirm confirm);
  void add(v1::NodeDelivery delivery, std::vector<SharedBytes> bodies);
  void add(v1::ConsumerEvent event);
  void add(v1::QueueReply reply, std::vector<SharedBytes> bodies);
  void add(v1::CatalogReply reply);
  /// Sends `feed` at once, ahead of the buffered output that may refer to its changes. The parts of
  /// a snapshot are then never all in memory in parsed form.
  void add(v1::CatalogFeed feed);

  /// Sends all buffered output. Consumer events precede deliveries.
  void flush();

 private:
  /// The buffered output of one kind.
  struct Batch {
    /// Counts an item that was added to `frame`. Returns true if the frame is full.
    bool count_item() { return ++items >= kFrameItems || body_bytes >= kFrameBodyBytes; }
    void add_bodies(std::vector<SharedBytes> added, std::size_t bytes);

    v1::NodeFrame frame;
    int items = 0;
    std::vector<SharedBytes> bodies;
    std::size_t body_bytes = 0;
  };

  void flush(Batch& batch);
  void flush_deliveries();

  Send send_;
  Batch catalog_replies_;
  Batch confirms_;
  Batch events_;
  Batch deliveries_;
  Batch queue_replies_;
};

}  // namespace segue::node
