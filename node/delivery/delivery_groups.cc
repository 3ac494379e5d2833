#include <algorithm>
#include <vector>

#include "node/delivery/delivery.h"
#include "node/delivery/delivery_bounds.h"

namespace segue::node {

bool Delivery::serve_groups(HostedQueue& hosted) {
  if (!hosted.readers) return false;
  MessageGroups& groups = *hosted.groups;
  std::vector<Consumer*> wait_for_disk;
  bool more = true;
  while (more && has_room()) {
    // First serve the consumers that have credit and own groups with waiting messages.
    for (Consumer* const consumer : groups.take_runnable()) {
      bool delivered = true;
      while (delivered && has_room() && consumer->in_ring() && groups.has_held_for(*consumer)) {
        delivered = serve_group_slice(hosted, *consumer);
      }
      if (consumer->in_ring() && groups.has_held_for(*consumer)) wait_for_disk.push_back(consumer);
    }
    Consumer* const next = hosted.readers->ring.front();
    more = has_room() && next != nullptr && serve_group_slice(hosted, *next);
    // A consumer that just acquired a group may be able to take more of its messages.
    more = more || groups.has_runnable();
  }
  for (Consumer* const consumer : wait_for_disk) groups.on_credit(*consumer);
  return more || !has_room();
}

bool Delivery::serve_group_slice(HostedQueue& hosted, Consumer& consumer) {
  const std::uint64_t limit = std::min(slice_, kQueueMessages - queue_messages_);
  const GroupReader::Next found = group_reader_.next_for(
      hosted, consumer, static_cast<std::uint32_t>(limit), kQueueBytes - queue_bytes_);
  if (found.next.wait == Queue::Wait::kMark) shards_.of(hosted).leader.propose_mark(hosted);
  if (found.next.wait != Queue::Wait::kNothing) return false;
  Consumer& recipient = *found.recipient;
  const MessageRun& run = found.next.run;
  if (run.count > 0) {
    deliver_run(hosted, recipient, run);
    if (!recipient.no_ack()) group_reader_.on_delivered(hosted, recipient, run);
    if (&recipient == hosted.readers->ring.front()) hosted.readers->ring.rotate();
  }
  if (found.cut || !recipient.has_credit()) suspend(hosted, recipient);
  return true;
}

}  // namespace segue::node
