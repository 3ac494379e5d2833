#include "node/base/peer/peer_outbox.h"

#include <iterator>
#include <utility>

namespace segue::node {
namespace {

/// Unlike clearing the frame, this keeps the items' memory.
void clear_items(v1::NodeFrame& frame) {
  if (frame.has_catalog_replies()) frame.mutable_catalog_replies()->Clear();
  if (frame.has_confirms()) frame.mutable_confirms()->Clear();
  if (frame.has_consumer_events()) frame.mutable_consumer_events()->Clear();
  if (frame.has_deliveries()) frame.mutable_deliveries()->Clear();
  if (frame.has_queue_replies()) frame.mutable_queue_replies()->Clear();
}

/// Returns true if the bodies need a frame of their own. Their receiver can then keep them without
/// a copy, and without keeping other bodies alive.
bool needs_own_frame(const v1::NodeDelivery& delivery, const std::vector<SharedBytes>& bodies) {
  return delivery.body_bytes() >= kMinSharedBytes &&
         (delivery.count() == 1 || is_one_large_body(bodies));
}

}  // namespace

void PeerOutbox::Batch::add_bodies(std::vector<SharedBytes> added, std::size_t bytes) {
  bodies.insert(bodies.end(), std::make_move_iterator(added.begin()),
                std::make_move_iterator(added.end()));
  body_bytes += bytes;
}

void PeerOutbox::add(v1::ShardConfirm confirm) {
  *confirms_.frame.mutable_confirms()->add_confirms() = std::move(confirm);
  if (confirms_.count_item()) flush(confirms_);
}

void PeerOutbox::add(v1::NodeDelivery delivery, std::vector<SharedBytes> bodies) {
  const bool is_alone = needs_own_frame(delivery, bodies);
  if (is_alone) flush_deliveries();
  deliveries_.add_bodies(std::move(bodies), delivery.body_bytes());
  *deliveries_.frame.mutable_deliveries()->add_deliveries() = std::move(delivery);
  if (deliveries_.count_item() || is_alone) flush_deliveries();
}

void PeerOutbox::flush_deliveries() {
  flush(events_);  // the subscribe confirmation must precede the first delivery
  flush(deliveries_);
}

void PeerOutbox::add(v1::ConsumerEvent event) {
  // Many long answers together could exceed the limit of a frame.
  constexpr int kMaxSharedRuns = 16;
  const bool is_long = event.has_reclaimed() && event.reclaimed().runs_size() > kMaxSharedRuns;
  *events_.frame.mutable_consumer_events()->add_events() = std::move(event);
  if (events_.count_item() || is_long) flush(events_);
}

void PeerOutbox::add(v1::QueueReply reply, std::vector<SharedBytes> bodies) {
  const bool is_alone = needs_own_frame(reply.delivery(), bodies) ||
                        (reply.has_browse() && reply.delivery().body_bytes() >= kMinSharedBytes);
  if (is_alone) flush();
  queue_replies_.add_bodies(std::move(bodies), reply.delivery().body_bytes());
  *queue_replies_.frame.mutable_queue_replies()->add_replies() = std::move(reply);
  // Routers rely on a reply arriving after all earlier output.
  if (queue_replies_.count_item() || is_alone) flush();
}

void PeerOutbox::add(v1::CatalogReply reply) {
  *catalog_replies_.frame.mutable_catalog_replies()->add_replies() = std::move(reply);
  ++catalog_replies_.items;
}

void PeerOutbox::add(v1::CatalogFeed feed) {
  v1::NodeFrame frame;
  *frame.mutable_catalog_feed() = std::move(feed);
  send_(frame, {});
}

void PeerOutbox::flush() {
  constexpr std::size_t kMaxSharedConfirmBytes = 4096;
  flush(catalog_replies_);
  if (confirms_.items > 0 && events_.items == 0 && deliveries_.items > 0 &&
      confirms_.frame.ByteSizeLong() <= kMaxSharedConfirmBytes) {
    deliveries_.frame.mutable_deliveries()->mutable_confirms()->Swap(
        confirms_.frame.mutable_confirms());
    confirms_.items = 0;
  }
  flush(confirms_);
  flush_deliveries();
  flush(queue_replies_);
}

void PeerOutbox::flush(Batch& batch) {
  if (std::exchange(batch.items, 0) == 0) return;
  send_(batch.frame, batch.bodies);
  clear_items(batch.frame);
  batch.bodies.clear();
  batch.body_bytes = 0;
}

}  // namespace segue::node
