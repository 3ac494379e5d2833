#pragma once

#include <cstdint>
#include <functional>
#include <vector>

#include "common/base/bytes.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Batches one loop iteration's output for a peer into one frame of each kind. A frame that reaches
/// its size limit is sent early. Protobuf messages are reused across iterations. Reactor thread
/// only.
class PeerOutbox {
 public:
  /// Sends `frame` followed by the concatenated `bodies`. Must not call back into the outbox.
  using Send = std::function<void(v1::NodeFrame& frame, const std::vector<SharedBytes>& bodies)>;

  static constexpr std::size_t kFrameBodyBytes = 4 << 20;
  static constexpr int kFrameItems = 16'384;

  explicit PeerOutbox(Send send) : send_(std::move(send)) {}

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
  void flush_catalog_replies();
  void flush_confirms();
  void flush_events();
  void flush_deliveries();
  void flush_queue_replies();

  Send send_;
  v1::NodeFrame frame_;
  v1::CatalogReplies catalog_replies_;
  v1::ShardConfirms confirms_;
  v1::ConsumerEvents events_;
  v1::NodeDeliveries deliveries_;
  std::vector<SharedBytes> delivery_bodies_;
  std::size_t delivery_bytes_ = 0;
  v1::QueueReplies queue_replies_;
  std::vector<SharedBytes> reply_bodies_;
  std::size_t reply_bytes_ = 0;
};

}  // namespace segue::node
