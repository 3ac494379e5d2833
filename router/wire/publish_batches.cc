#include "router/wire/publish_batches.h"

#include <algorithm>
#include <utility>

namespace segue::router {

namespace {

// A larger batch saves no further work, and delays its first message.
constexpr std::uint64_t kMaxBatchBytes = 256 << 10;
// A small publish window keeps the link and the disk busy only if it holds several batches.
constexpr std::uint64_t kBatchesPerWindow = 8;
constexpr std::uint64_t kSmallBatchBytes = 64 << 10;

}  // namespace

bool PublishBatches::fits(std::uint64_t bytes) const {
  const auto count = open_.count();
  Session* const session = link_.session();
  const std::uint64_t window = session == nullptr ? 0 : session->ledger()->options().window_bytes;
  const std::uint64_t max_bytes =
      std::clamp(window / kBatchesPerWindow, kSmallBatchBytes, kMaxBatchBytes);
  return count < std::min(limits_.max_batch_messages, limits_.max_unconfirmed) &&
         open_bytes_ + bytes <=
             std::min({max_bytes, limits_.max_frame_bytes, limits_.publish_credit_bytes});
}

void PublishBatches::add(ChannelNumber channel, std::uint64_t number, std::string_view header,
                         BodyView body, bool needs_sync, WhenStalled when_stalled) {
  const std::uint64_t bytes = kMessageCost + header.size() + body.size();
  const bool is_large = body.size() >= kMinSharedBytes;
  if (is_large || !open_large_body_.empty() || !fits(bytes) || when_stalled != open_when_stalled_)
    flush();
  open_when_stalled_ = when_stalled;
  if (when_stalled == WhenStalled::kBlock) last_blocking_seq_ = next_seq_;
  if (open_run_.unanswered > 0 && open_run_.channel != channel) {
    runs_.emplace_hint(runs_.end(), next_seq_ - 1, std::exchange(open_run_, {}));
  }
  if (open_run_.unanswered == 0) open_run_ = {channel, next_seq_, number, 0};
  ++open_run_.unanswered;
  ++next_seq_;
  open_.add_header(header, body.size());
  if (is_large) {
    open_large_body_ = body.keep();
  } else {
    open_bodies_ += body.view();
  }
  open_bytes_ += bytes;
  open_needs_sync_ |= needs_sync;
}

void PublishBatches::add_retained(ChannelNumber channel, std::uint64_t number,
                                  std::string_view copy_header, std::string_view header,
                                  BodyView body, bool needs_sync, WhenStalled when_stalled) {
  add(channel, number, copy_header, body, needs_sync, when_stalled);
  open_copies_.resize(open_.count());
  open_copies_.back() = true;
  add(channel, number + 1, header, body, needs_sync, when_stalled);
}

void PublishBatches::close_batch() {
  runs_.emplace_hint(runs_.end(), next_seq_ - 1, std::exchange(open_run_, {}));
  Batch& batch = waiting_.emplace_back();
  batch.count = open_.count();
  if (!open_copies_.empty()) open_copies_.resize(batch.count);
  batch.options = {.skips_sync = !std::exchange(open_needs_sync_, false),
                   .when_stalled = open_when_stalled_,
                   .retained_copies = std::exchange(open_copies_, {})};
  batch.publish.set_first_seq(next_seq_ - batch.count);
  // Release the buffers, because most connections are idle most of the time.
  batch.publish.set_batch(std::exchange(open_, {}).take().batch);
  batch.bodies = open_large_body_.empty() ? SharedBytes::from(std::exchange(open_bodies_, {}))
                                          : std::exchange(open_large_body_, {});
  waiting_bytes_ += batch.publish.batch().size() + batch.bodies.size();
  open_bytes_ = 0;
}

void PublishBatches::send_waiting() {
  for (; !waiting_.empty(); waiting_.pop_front()) {
    Session* const session = link_.session();
    auto& [publish, bodies, count, options] = waiting_.front();
    if (session == nullptr) return;
    if (paused_ || !core_.accepts_publishes(*session) ||
        !session->ledger()->has_room(count, bodies.size() + kMessageCost * count,
                                     publish.batch().size())) {
      return session->ledger()->set_received_end(next_seq_);
    }
    waiting_bytes_ -= publish.batch().size() + bodies.size();
    publish.set_settled_below(std::min(runs_.begin()->second.first_seq, kept_from_));
    core_.publish(*session, publish, std::move(bodies), std::move(options));
  }
}

void PublishBatches::clear() {
  waiting_.clear();
  waiting_bytes_ = 0;
  runs_.clear();
}

void PublishBatches::on_confirm(const v1::Confirm& confirm, const OnOutcome& on_outcome) {
  for (const v1::Rejected& rejected : confirm.rejected())
    report(rejected.seqs(), &rejected.error(), on_outcome);
  for (const v1::Range& seqs : confirm.confirmed()) report(seqs, nullptr, on_outcome);
}

void PublishBatches::report(const v1::Range& seqs, const v1::Error* error,
                            const OnOutcome& on_outcome) {
  for (std::uint64_t seq = seqs.first(); seq <= seqs.last();) {
    const auto found = runs_.lower_bound(seq);
    SEGUE_CHECK(found != runs_.end() && found->second.first_seq <= seq);
    Run& run = found->second;
    const std::uint64_t count = std::min(found->first, seqs.last()) - seq + 1;
    const std::uint64_t first = run.first_number + (seq - run.first_seq);
    on_outcome(run.channel, {first, first + count - 1}, error);
    SEGUE_CHECK(run.unanswered >= count);
    if ((run.unanswered -= count) == 0) runs_.erase(found);
    seq += count;
  }
}

}  // namespace segue::router
