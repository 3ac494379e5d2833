#include "client/publish_sender.h"

#include <fmt/format.h>

#include <algorithm>
#include <limits>

#include "client/wire/convert.h"
#include "client/wire/frame_writer.h"
#include "client/wire/header_writer.h"
#include "common/base/check.h"
#include "common/base/utf8.h"

namespace segue::client {

namespace {

// While fewer than kEagerBatches batches are unconfirmed, a message is sent immediately. Otherwise
// the message waits up to kMaxBatchDelay for others to join its batch.
constexpr std::size_t kEagerBatches = 4;
constexpr Duration kMaxBatchDelay = std::chrono::milliseconds(1);
// Each message counts as its body size plus this many bytes against the router's flow-control
// limit.
constexpr std::uint64_t kMessageCost = 64;

constexpr std::uint64_t kUnlimited = std::numeric_limits<std::uint64_t>::max();

/// Returns true for rejections that come from the router. Unlike a node, the router cannot know
/// whether a resent message was already stored before the reconnect.
bool is_router_rejection(ErrorCode code) {
  return code == ErrorCode::kAccessRefused || code == ErrorCode::kNotFound ||
         code == ErrorCode::kCatalogUnavailable || code == ErrorCode::kResourceError;
}

}  // namespace

void PublishSender::begin_session(const v1::HelloOk& limits) {
  in_session_ = true;
  sent_before_ = sent_through_;
  granted_ = limits.publish_credit();
  initial_credit_ = granted_;
  max_in_flight_ = kUnlimited;
  limit_in_flight(limits.publish_window());
  spent_ = 0;
  outstanding_ = 0;
  max_outstanding_ = limits.max_unconfirmed() == 0 ? kUnlimited : limits.max_unconfirmed();
  max_frame_bytes_ = limits.max_frame_bytes() == 0 ? kUnlimited : limits.max_frame_bytes();
  max_message_bytes_ = std::min(
      limits.max_message_bytes() == 0 ? kUnlimited : limits.max_message_bytes(), max_frame_bytes_);
  window_.set_max_message_bytes(max_message_bytes_);
  send_from_ = 0;
  stop_at_ = kUnlimited;
  for (auto& [seq, batch] : batches_) batch->mark_unsent();
}

void PublishSender::end_session() {
  in_session_ = false;
  // Wake blocked publish() calls now, because poll() does not wake them between sessions.
  window_.wake_publishers();
}

void PublishSender::grant(std::uint64_t total_bytes) {
  granted_ = std::max(granted_, total_bytes);
}

std::uint64_t PublishSender::settled_below() const {
  return batches_.empty() ? next_unseen_seq_ : batches_.begin()->second->first_unsettled();
}

void PublishSender::poll(TimePoint now, LinkWriter& writer) {
  deadline_.reset();
  if (!in_session_) return;
  if (next_unseen_seq_ < stop_at_) take_batches(now);
  for (auto at = batches_.lower_bound(send_from_); at != batches_.end() && writer.ok();) {
    PublishBatch& batch = *at->second;
    ++at;  // advance first: rejecting an oversized message may erase the batch
    const std::uint64_t next = batch.last_seq() + 1;
    if (!send_batch(batch, writer)) break;
    send_from_ = next;
  }
  wake_publishers_when_due(now);
}

void PublishSender::take_batches(TimePoint now) {
  const bool waited = open_since_ && now - *open_since_ >= kMaxBatchDelay;
  std::vector<std::unique_ptr<PublishBatch>> taken;
  const bool left = window_.take(waited || batches_.size() < kEagerBatches, taken);
  if (!left || !taken.empty()) open_since_.reset();
  if (left && !open_since_) open_since_ = now;
  if (open_since_) deadline_ = *open_since_ + kMaxBatchDelay;
  for (auto& batch : taken) {
    next_unseen_seq_ = batch->last_seq() + 1;
    batches_.emplace_hint(batches_.end(), batch->first_seq(), std::move(batch));
  }
}

void PublishSender::wake_publishers_when_due(TimePoint now) {
  if (!window_.has_publishers_to_wake()) {
    wake_deferred_since_.reset();
    return;
  }
  if (!wake_deferred_since_) wake_deferred_since_ = now;
  if (now - *wake_deferred_since_ >= kMaxBatchDelay) {
    window_.wake_publishers();
    wake_deferred_since_.reset();
    return;
  }
  const TimePoint due = *wake_deferred_since_ + kMaxBatchDelay;
  deadline_ = deadline_ ? std::min(*deadline_, due) : due;
}

bool PublishSender::send_batch(PublishBatch& batch, LinkWriter& writer) {
  while (writer.ok()) {
    const Run unsent = batch.next_unsent();
    if (unsent.count == 0) return true;
    if (too_large(batch, unsent.begin)) {
      const bool last = batch.unsettled() == 1;
      reject_too_large(batch, unsent.begin);
      if (last) return true;  // that rejection completed the batch and destroyed it
      continue;
    }
    const Run run = within_limits(batch, unsent);
    if (run.count == 0) return false;
    spent_ += batch.body_bytes(run) + run.count * kMessageCost;
    outstanding_ += run.count;
    sent_through_ = std::max(sent_through_, batch.first_seq() + run.begin + run.count - 1);
    batch.mark_sent(run.begin + run.count);
    writer.send_publish(settled_below(), batch, run);
  }
  return false;
}

bool PublishSender::fits(const PublishBatch& batch, Run run) const {
  const std::uint64_t bytes = batch.body_bytes(run);
  const std::uint64_t cost = bytes + run.count * kMessageCost;
  // One message may cross the router's window, so that a message of any size can be sent.
  const std::uint64_t in_flight = spent_ - std::min(spent_, granted_ - initial_credit_);
  if (in_flight + (run.count == 1 ? 0 : cost) >= max_in_flight_) return false;
  return granted_ >= spent_ && cost <= granted_ - spent_ &&
         outstanding_ + run.count <= max_outstanding_ && bytes <= max_frame_bytes_ &&
         publish_frame_bound(batch, run.count) <= max_frame_bytes_;
}

PublishSender::Run PublishSender::within_limits(const PublishBatch& batch, Run run) const {
  // Stop before an oversized message, which is rejected separately.
  if (max_message_bytes_ < batch.body_bytes()) {
    for (std::uint32_t i = 0; i < run.count; ++i) {
      if (batch.body_size(run.begin + i) > max_message_bytes_) {
        run.count = i;
        break;
      }
    }
  }
  if (fits(batch, run)) return run;
  // Binary search for the longest prefix that fits.
  std::uint32_t fitting = 0;
  std::uint32_t beyond = run.count;
  while (beyond - fitting > 1) {
    const std::uint32_t middle = fitting + (beyond - fitting) / 2;
    (fits(batch, {run.begin, middle}) ? fitting : beyond) = middle;
  }
  return {run.begin, fitting};
}

bool PublishSender::too_large(const PublishBatch& batch, std::uint32_t message) const {
  return batch.body_size(message) > max_message_bytes_ ||
         publish_frame_bound(batch, 1) > max_frame_bytes_;
}

void PublishSender::reject_too_large(PublishBatch& batch, std::uint32_t message) {
  const std::uint64_t seq = batch.first_seq() + message;
  const Error error{
      ErrorCode::kContentTooLarge,
      {},
      fmt::format("message {} is too large: {} body bytes and {} header bytes, but this router "
                  "accepts at most {}",
                  seq, batch.body_size(message), batch.header_bytes(), max_message_bytes_)};
  Settlement settlement;
  std::vector<SeqRange> newly;
  settle_in(batch, {seq, seq}, newly, settlement);
  for (const SeqRange& range : newly) settlement.rejected.push_back({range, error, {}});
  settlement.settled_below = settled_below();
  window_.settle(settlement);
}

void PublishSender::settle_in(PublishBatch& batch, SeqRange range, std::vector<SeqRange>& newly,
                              Settlement& settlement) {
  const std::size_t before = newly.size();
  batch.settle(range.first, range.last, newly);
  for (std::size_t i = before; i < newly.size(); ++i) {
    const auto begin = static_cast<std::uint32_t>(newly[i].first - batch.first_seq());
    const auto count = static_cast<std::uint32_t>(newly[i].count());
    settlement.bytes += batch.body_bytes({begin, count});
    const std::uint32_t sent = std::min(begin + count, batch.sent());
    if (sent > begin) outstanding_ -= std::min<std::uint64_t>(outstanding_, sent - begin);
  }
  if (batch.unsettled() == 0) batches_.erase(batch.first_seq());
}

void PublishSender::settle_range(std::uint64_t first, std::uint64_t last,
                                 std::vector<SeqRange>& newly, Settlement& settlement) {
  // Ignore confirms for messages that were never sent.
  last = std::min(last, sent_through_);
  if (first > last) return;
  auto at = batches_.upper_bound(first);
  if (at != batches_.begin()) --at;
  while (at != batches_.end() && at->first <= last) {
    PublishBatch& batch = *at->second;
    ++at;
    const SeqRange part{std::max(first, batch.first_seq()), std::min(last, batch.last_seq())};
    if (part.first <= part.last) settle_in(batch, part, newly, settlement);
  }
}

void PublishSender::settle_unroutable(SeqRange seqs, Settlement& settlement) {
  seqs.last = std::min(seqs.last, sent_through_);
  for (std::uint64_t first = std::max(seqs.first, settled_below()); first <= seqs.last;) {
    auto at = batches_.upper_bound(first);
    if (at == batches_.begin() || std::prev(at)->second->last_seq() < first) {
      first = at == batches_.end() ? kUnlimited : at->first;  // skips the settled batches
      continue;
    }
    PublishBatch& batch = *std::prev(at)->second;
    const auto header_of = [&](std::uint64_t seq) {
      return batch.header(static_cast<std::uint32_t>(seq - batch.first_seq()));
    };
    SeqRange same{first, first};
    while (same.last < std::min(seqs.last, batch.last_seq()) &&
           header_of(same.last + 1).data() == header_of(first).data())
      ++same.last;
    if (const std::optional<std::string> queue = required_queue(header_of(first))) {
      std::vector<SeqRange> newly;
      settle_in(batch, same, newly, settlement);
      const Error error{
          ErrorCode::kNoRoute, *queue,
          fmt::format("queue {} does not exist; declare it first", in_quotes(*queue))};
      for (const SeqRange& range : newly) settlement.rejected.push_back({range, error, {}});
    } else if (!settlement.unroutable.empty() && settlement.unroutable.back().last + 1 == first) {
      settlement.unroutable.back().last = same.last;
    } else {
      settlement.unroutable.push_back(same);
    }
    first = same.last + 1;
  }
}

void PublishSender::on_confirm(const v1::Confirm& confirm) {
  if (confirm.granted_bytes() != 0) grant(confirm.granted_bytes());
  Settlement settlement;
  settlement.durability = from_wire(confirm.durability());
  for (const v1::Range& range : confirm.unroutable())
    settle_unroutable({range.first(), range.last()}, settlement);
  for (const v1::Range& range : confirm.confirmed()) {
    settle_range(range.first(), range.last(), settlement.confirmed, settlement);
  }
  if (settlement.confirmed.empty()) settlement.unroutable.clear();
  std::vector<SeqRange> newly;
  for (const v1::Rejected& rejected : confirm.rejected()) {
    newly.clear();
    settle_range(rejected.seqs().first(), rejected.seqs().last(), newly, settlement);
    for (const SeqRange& range : newly) {
      Error error = from_wire(rejected.error());
      if (range.first <= sent_before_ && is_router_rejection(error.code)) {
        error.text += "; a copy sent before the reconnect may have been stored";
      }
      settlement.rejected.push_back(
          {range, std::move(error),
           std::vector<std::string>(rejected.queues().begin(), rejected.queues().end())});
    }
  }
  if (settlement.confirmed.empty() && settlement.rejected.empty()) return;
  settlement.settled_below = settled_below();
  window_.settle(settlement);
}

void PublishSender::on_return(const v1::Return& returned, const SharedBytes& body) {
  const MessageHeader header = from_wire(returned.header());
  window_.message_returned({returned.seq(), from_wire(returned.error()), header, body.view()});
}

}  // namespace segue::client
