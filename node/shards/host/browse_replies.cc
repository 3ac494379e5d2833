#include "node/shards/host/browse_replies.h"

#include <utility>

#include "node/base/status_error.h"

namespace segue::node {

namespace {

void add_states(const LaneMessages& messages, const MessageRun& run, v1::BrowseOk& browsed) {
  for (Sequence sequence = run.first; sequence <= run.last(); sequence = sequence.next()) {
    browsed.add_states(messages.is_in_backoff(sequence)  ? v1::BrowseOk::STATE_IN_BACKOFF
                       : messages.is_delivered(sequence) ? v1::BrowseOk::STATE_UNSETTLED
                                                         : v1::BrowseOk::STATE_READY);
    browsed.add_delivery_counts(messages.redeliveries().delivery_count(sequence));
  }
}

}  // namespace

void BrowseReplies::send(const BrowsePage& page, const std::vector<MessageRun>& runs,
                         std::uint64_t through, bool more, CreditClaim* claim) {
  v1::QueueReply reply;
  reply.set_request_id(page.request_id);
  v1::BrowseOk& browsed = *reply.mutable_browse();
  browsed.set_through(through);
  browsed.set_through_key(page.through_key);
  browsed.set_more(more);
  browsed.set_following(page.following);
  browsed.set_corrupt(page.corrupt);
  browsed.set_lane(page.queue.value);
  browsed.set_generation(page.generation);
  std::vector<SharedBytes> bodies;
  if (!runs.empty()) {
    MessageBatchBuilder builder(MessageBatchBuilder::Reader::kConsumer);
    const Lane* const lane = page.delayed ? nullptr : queues_.find(page.queue);
    const bool has_states = lane != nullptr && !lane->queue_settings().kind.is_stream();
    for (const MessageRun& run : runs) {
      if (has_states) add_states(lane->messages, run, browsed);
      builder.add(run.batch, run.begin, run.count);
      const std::uint64_t lanes = page.lanes_before << BrowsePage::kLanesShift;
      v1::Range& positions = *browsed.add_positions();
      positions.set_first(lanes | run.first.value);
      positions.set_last(lanes | run.last().value);
      for (std::uint32_t i = 0; page.delayed && i < run.count; ++i) {
        browsed.add_due_ms(run.batch->due(run.begin + i, run.arrived_ms));
      }
    }
    MessageBatchBuilder::Built built = builder.take();
    reply.mutable_delivery()->set_batch(std::move(built.batch));
    reply.mutable_delivery()->set_body_bytes(built.body_bytes);
    if (claim != nullptr) claim->pay_for(*reply.mutable_delivery());
    bodies = std::move(built.bodies);
  }
  output_.queue_reply(page.peer, std::move(reply), std::move(bodies));
}

void BrowseReplies::fail(const BrowsePage& page, const Status& status) {
  v1::QueueReply reply;
  // A queue that vanished during the read may only have moved, so the router must ask again.
  reply.set_not_leader(status.code() == Code::kNotFound && queues_.find(page.queue) == nullptr);
  reply.set_request_id(page.request_id);
  *reply.mutable_error() = status_error(status, std::to_string(page.queue.value));
  output_.queue_reply(page.peer, std::move(reply), {});
}

}  // namespace segue::node
