#include "node/shards/host/browse_replies.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"
#include "node/base/status_error.h"

namespace segue::node {

namespace {

/// Each message counts this many bytes toward the page size limit, on top of its header, body and
/// failure reason.
constexpr std::uint64_t kPageBytesPerMessage = 64;

/// Makes the bodies of `built` empty, and stores their sizes in `browsed`.
void omit_bodies(MessageBatchBuilder::Built& built, v1::BrowseOk& browsed) {
  v1::RawMessageBatch batch;
  const bool is_parsed = batch.ParseFromString(built.batch);
  SEGUE_CHECK(is_parsed);
  *browsed.mutable_body_sizes() = batch.sizes();
  std::ranges::fill(*batch.mutable_sizes(), 0U);
  built = {batch.SerializeAsString(), {}, 0, built.count};
}

/// Returns the end of a message's own backoff, which a reservation does not change, or 0.
std::int64_t next_attempt_ms(const LaneMessages& messages, const RetrySchedule& reserved,
                             Sequence sequence) {
  const NumberRange one{sequence.value, sequence.value};
  std::vector<RetrySchedule::Part> found = reserved.within(one);
  if (found.empty()) found = messages.backoffs().within(one);
  return found.empty() ? 0 : found.front().until_ms;
}

}  // namespace

const Lane* BrowseReplies::lane_with_states(const BrowsePage& page) const {
  const Lane* const lane = page.delayed ? nullptr : queues_.find(page.queue);
  return lane == nullptr || lane->queue_settings().kind.is_stream() ? nullptr : lane;
}

std::string BrowseReplies::reason_of(const Lane& lane, Sequence sequence) const {
  const FailureReasons& reasons = shards_.of(lane).settler.failure_reasons();
  return reasons.first_of(lane.messages.id(), {sequence.value, sequence.value}).reason;
}

std::vector<MessageRun> BrowseReplies::fitting(const BrowsePage& page,
                                               const std::vector<MessageRun>& runs) const {
  const Lane* const lane = lane_with_states(page);
  std::vector<MessageRun> kept;
  std::uint64_t bytes = 0;
  for (const MessageRun& run : runs) {
    std::uint32_t count = 0;
    for (; count < run.count && bytes < page.max_bytes; ++count) {
      const std::uint32_t position = run.begin + count;
      bytes += kPageBytesPerMessage + run.batch->body_size(position) +
               run.batch->header(position).size();
      if (lane != nullptr) bytes += reason_of(*lane, run.first.next(count)).size();
    }
    if (count > 0) kept.push_back(run.part(0, count));
    if (count < run.count) break;
  }
  return kept;
}

void BrowseReplies::add_states(const BrowsePage& page, const Lane& lane,
                               const std::vector<MessageRun>& runs, v1::BrowseOk& browsed) const {
  const LaneMessages& messages = lane.messages;
  const RetrySchedule reserved = taker_.reserved_in(lane);
  std::uint64_t reason_bytes = 0;
  for (const MessageRun& run : runs) {
    for (Sequence sequence = run.first; sequence <= run.last(); sequence = sequence.next()) {
      const bool is_in_backoff = messages.is_in_backoff(sequence);
      browsed.add_states(is_in_backoff                     ? v1::BrowseOk::STATE_IN_BACKOFF
                         : messages.is_delivered(sequence) ? v1::BrowseOk::STATE_UNSETTLED
                                                           : v1::BrowseOk::STATE_READY);
      browsed.add_delivery_counts(messages.redeliveries().delivery_count(sequence));
      browsed.add_next_attempt_ms(is_in_backoff ? next_attempt_ms(messages, reserved, sequence)
                                                : 0);
      // Only a browse by key can reach this limit, because it fills its page without fitting().
      browsed.add_failure_reasons(reason_bytes < page.max_bytes ? reason_of(lane, sequence) : "");
      reason_bytes += browsed.failure_reasons().rbegin()->size();
    }
  }
  if (reason_bytes == 0) browsed.clear_failure_reasons();
  if (std::ranges::all_of(browsed.next_attempt_ms(), [](std::int64_t ms) { return ms == 0; }))
    browsed.clear_next_attempt_ms();
}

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
    if (const Lane* const lane = lane_with_states(page)) add_states(page, *lane, runs, browsed);
    for (const MessageRun& run : runs) {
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
    if (page.omits_bodies) omit_bodies(built, browsed);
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
