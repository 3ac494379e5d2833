#include "router/publish/held_publishes.h"

#include <memory>
#include <utility>

#include "common/names/fence_key.h"

namespace segue::router {

namespace {

std::uint64_t held_bytes_of(const PendingPublish& publish) {
  // The publish may be all that keeps its ledger alive.
  return PendingPublish::kBookkeepingBytes + sizeof(PublishLedger) + publish.cost +
         publish.wire.batch().size() + publish.pairs * sizeof(std::uint64_t) +
         static_cast<std::size_t>(publish.wire.targets_size()) * sizeof(v1::QueueTarget);
}

}  // namespace

bool HeldPublishes::has_room(const PendingPublish& publish) const {
  return pool_.fits(publish.ledger->options().vhost, held_bytes_of(publish));
}

void HeldPublishes::hold(PendingPublish& publish) {
  const auto memory = std::make_shared<Reservation>(
      pool_.reserve(publish.ledger->options().vhost, held_bytes_of(publish)));
  messages_ += publish.count;
  publish.hold = {memory.get(),
                  [this, memory, count = publish.count](const void*) { messages_ -= count; }};
  publish.memory = {};
  publish.split.reset();
  publish.whole.reset();
  publish.positions = {};
  publish.in_progress.reset();
  publish.header_window.reset();
  // Only its producer id reveals a publish that a node has already stored.
  if (publish.sent_before || !is_fenced(publish.wire.producer_id())) return;
  // The session now reports these sequence numbers as settled, so they need an id of their own. A
  // retained message keeps its fence, or it could replace the value from a newer connection.
  publish.wire.set_producer_id(held_producer_id(
      publish.wire.producer_id(), publish.when_stalled == WhenStalled::kHoldRetained));
}

}  // namespace segue::router
