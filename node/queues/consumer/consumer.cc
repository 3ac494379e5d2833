#include "node/queues/consumer/consumer.h"

#include <algorithm>
#include <chrono>
#include <limits>
#include <utility>

#include "common/base/ranges_within.h"
#include "common/rules/queue_arguments.h"

namespace segue::node {

namespace {

/// Added to each message's size for flow control, so that empty messages count too.
constexpr std::uint64_t kMessageOverhead = 64;

/// The bytes that a link of 128 kbit/s, half the slowest supported rate, carries in kTransitStep.
constexpr std::uint64_t kBytesPerTransitStep = 1600;
constexpr Duration kTransitStep = std::chrono::milliseconds(100);

}  // namespace

std::uint32_t messages_within(const MessageRun& run, std::uint32_t max_count, std::uint64_t limit,
                              std::uint64_t overhead) {
  const auto bytes = [&](std::uint32_t count) {
    return run.batch->body_bytes(run.begin, count) + count * overhead;
  };
  if (bytes(max_count) <= limit) return max_count;
  std::uint32_t low = 0;
  std::uint32_t high = max_count;
  while (low + 1 < high) {
    const std::uint32_t middle = low + (high - low) / 2;
    (bytes(middle) <= limit ? low : high) = middle;
  }
  return low;
}

std::uint32_t deliverable_count(const MessageRun& run, std::uint64_t room) {
  const std::uint32_t count = std::max(1u, messages_within(run, run.count, room));
  if (!run.batch->any_large_body()) return count;
  std::uint32_t small = 0;
  while (small < count && run.batch->body_size(run.begin + small) < kMinSharedBytes) ++small;
  return std::max(1u, small);
}

void Consumer::subscribe(Queue& queue, const v1::Subscribe& request) {
  queue_ = &queue;
  no_ack_ = request.no_ack();
  exclusive_ = request.exclusive();
  displaces_ = request.displace();
  reports_positions_ = request.reports_positions();
  counts_headers_ = request.counts_headers();
  pauses_on_timeout_ = request.pauses_on_timeout();
  may_return_unsent_ = request.may_return_unsent();
  is_worker_pool_ = request.is_worker_pool();
  priority_ = request.priority();
  session_ = request.session();
  if (request.has_holder()) set_holder(request.holder());
  window_bytes_ = request.window_bytes();
  ack_timeout_ = std::chrono::milliseconds(std::min<std::uint64_t>(
      request.ack_timeout_ms(), static_cast<std::uint64_t>(kMaxExpirationMs)));
  set_prefetch(request.prefetch_count(), request.prefetch_bytes(), request.paused());
}

void Consumer::save(v1::MovedConsumer& moved, TimePoint now) const {
  v1::Subscribe& terms = *moved.mutable_terms();
  terms.set_queue_id(queue_id_.value);
  terms.set_no_ack(no_ack_);
  terms.set_exclusive(exclusive_);
  terms.set_displace(displaces_);
  terms.set_reports_positions(reports_positions_);
  terms.set_priority(priority_);
  terms.set_window_bytes(window_bytes_);
  terms.set_ack_timeout_ms(static_cast<std::uint64_t>(ack_timeout_ / std::chrono::milliseconds(1)));
  terms.set_prefetch_count(prefetch_count_);
  terms.set_prefetch_bytes(prefetch_bytes_);
  terms.set_paused(paused_);
  terms.set_counts_headers(counts_headers_);
  terms.set_pauses_on_timeout(pauses_on_timeout_);
  terms.set_may_return_unsent(may_return_unsent_);
  terms.set_is_worker_pool(is_worker_pool_);
  terms.set_session(session_);
  terms.set_subscribed_ms(subscribed_ms_);
  terms.set_activated_ms(activated_ms_);
  if (holder_) *terms.mutable_holder() = *holder_;
  if (stream_) *terms.mutable_stream() = stream_->continuation();
  moved.set_number(number_);
  moved.set_for_gets(for_gets());
  moved.set_stopped(stopped_);
  moved.set_handed_over(stopped_ && candidate_of_ == nullptr);
  moved.set_delivered(next_number_ - 1);
  moved.set_received(last_received_);
  for (const auto& [first_number, run] : unacked_.by_number()) {
    v1::UnackedRun& saved = *moved.add_unacked();
    saved.set_first_number(first_number);
    saved.set_lane(run.queue.value);
    saved.set_first_sequence(run.first.value);
    saved.set_count(run.count);
    saved.set_bytes(run.bytes);
    saved.set_age_seconds(run.age_seconds(now));
  }
  write_ranges(cancelled_.ranges(), moved.mutable_cancelled());
  for (const DeliveryWindow::Sent& sent : window_.in_flight()) {
    moved.add_in_flight_numbers(sent.last_number);
    moved.add_in_flight_bytes(sent.bytes);
  }
}

void Consumer::restore(const v1::MovedConsumer& moved) {
  suspended_ = true;
  next_number_ = moved.delivered() + 1;
  if (for_gets()) session_ = moved.terms().session();
  last_received_ = std::min(moved.received(), moved.delivered());
  last_counted_ = may_return_unsent_ ? last_received_ : moved.delivered();
  for (int i = 0; i < std::min(moved.in_flight_numbers_size(), moved.in_flight_bytes_size()); ++i) {
    window_.add({moved.in_flight_numbers(i), moved.in_flight_bytes(i)});
  }
  for (const v1::Range& numbers : moved.cancelled()) {
    if (numbers.first() <= numbers.last() && numbers.last() < next_number_)
      cancelled_.add({numbers.first(), numbers.last()});
  }
  // These deliveries have spent the credit of another node, so they count only for the window.
  window_.forwarded(UINT64_MAX, [](const DeliveryWindow::Sent&) {});
}

void Consumer::continue_after(std::uint64_t delivered) {
  if (next_number_ > 1) return;
  last_received_ = last_counted_ = std::min(delivered, UINT64_MAX / 4);
  next_number_ = last_received_ + 1;
}

void Consumer::make_absent(std::uint64_t number) {
  stop();
  suspended_ = true;
  forwarded(UINT64_MAX);
  claim_.reset();
  peer_ = kAbsentPeer;
  number_ = number;
}

Consumer::~Consumer() {
  if (deadlines_ != nullptr) deadlines_->forget(*this);
  forwarded(UINT64_MAX);
}

void Consumer::on_queue_deleted() {
  stop();
  queue_gone_ = true;
  unacked_ = Unacked();
  // Stop counting this consumer's in-flight deliveries for flow control. The router has dropped the
  // consumer, so it will never confirm receiving them.
  forwarded(UINT64_MAX);
  window_.received(UINT64_MAX);
}

void Consumer::forwarded(std::uint64_t number) {
  window_.forwarded(number, [this](const DeliveryWindow::Sent& sent) {
    if (claim_) claim_->release(sent.size_class, sent.bytes);
  });
}

void Consumer::received(std::uint64_t number) {
  last_received_ = std::clamp(number, last_received_, next_number_ - 1);
  forwarded(number);
  window_.received(number);
}

std::vector<Unacked::Numbered> Consumer::take_uncounted(std::uint64_t number) {
  const std::uint64_t last = std::min(number, next_number_ - 1);
  if (last <= last_counted_) return {};
  return unacked_.find({std::exchange(last_counted_, last) + 1, last});
}

std::uint64_t Consumer::count_cancelled_and_gone(NumberRange numbers) const {
  std::uint64_t count = 0;
  for (const NumberRange& part : ranges_within(cancelled_, numbers)) {
    count += part.count();
    for (const Unacked::Numbered& held : unacked_.find(part)) count -= held.numbers.count();
  }
  return count;
}

Duration Consumer::max_transit_time() const {
  // A session's consumers share one link. Messages fetched with Get are not counted as in flight.
  const std::uint64_t bytes = claim_ && window_bytes_ > 0
                                  ? std::max(claim_->session_bytes(), window_.bytes())
                                  : last_delivery_bytes_;
  return kTransitStep * static_cast<Duration::rep>(bytes / kBytesPerTransitStep);
}

bool Consumer::has_own_credit() const {
  if (suspended_ || paused_) return false;
  if (window_bytes_ > 0 && window_.bytes() >= window_bytes_) return false;
  if (no_ack_ || unacked_.empty()) return true;
  if (prefetch_count_ > 0 && unacked_.count() >= prefetch_count_) return false;
  return prefetch_bytes_ == 0 || unacked_.bytes() < prefetch_bytes_;
}

std::uint64_t Consumer::overhead_of(const MessageRun& run, std::uint32_t count) const {
  static constexpr std::size_t kOrdinaryHeaderBytes = 256;
  const auto excess_of = [](std::size_t bytes) {
    return bytes - std::min(bytes, kOrdinaryHeaderBytes);
  };
  std::size_t largest_header = 0;
  std::uint64_t excess = 0;
  std::string_view previous;
  for (std::uint32_t i = 0; i < count; ++i) {
    const std::string_view header = run.batch->header(run.begin + i);
    if (header.data() == std::exchange(previous, header).data()) continue;
    largest_header = std::max(largest_header, header.size());
    excess += excess_of(header.size());
  }
  // A native client gets a shared header only once per frame.
  if (!counts_headers_) return kMessageOverhead + excess / std::max(1U, count);
  // The router converts the header for each delivery, while other clients' frames wait on the link.
  constexpr std::size_t kConversionWeight = 16;
  return kMessageOverhead + largest_header + kConversionWeight * excess_of(largest_header);
}

std::uint32_t Consumer::admits(const MessageRun& run) {
  // This limit comes first, so that the others look only at the messages that it admits.
  auto count = static_cast<std::uint32_t>(std::min<std::uint64_t>(run.count, prefetch_room()));
  const std::uint64_t overhead = overhead_of(run, count);
  if (window_bytes_ > 0 && count > 0) {
    const std::uint64_t used = window_.bytes();
    const std::uint64_t room = window_bytes_ > used ? window_bytes_ - used : 0;
    count = messages_within(run, count, room, overhead);
    if (count == 0 && used == 0) count = 1;
  }
  if (!no_ack_ && prefetch_bytes_ > 0 && count > 0) {
    const std::uint64_t used = unacked_.bytes();
    const std::uint64_t room = prefetch_bytes_ > used ? prefetch_bytes_ - used : 0;
    count = messages_within(run, count, room, 0);
    // A message larger than the prefetch limit is delivered once nothing else is unacknowledged.
    if (count == 0 && unacked_.empty()) count = 1;
  }
  return claim_ && count > 0 ? claim_credit(run, count, overhead) : count;
}

std::uint32_t Consumer::claim_credit(const MessageRun& run, std::uint32_t count,
                                     std::uint64_t overhead) {
  const std::uint64_t first_bytes = run.batch->body_size(run.begin) + overhead;
  if (const std::uint64_t room = claim_->room(first_bytes); room > 0)
    return messages_within(run, count, room, overhead);
  const std::uint32_t wanted =
      std::max(1U, messages_within(run, count, CreditClaim::kMinTurnBytes, overhead));
  claim_->wait(run.batch->body_bytes(run.begin, wanted) + wanted * overhead);
  return 0;
}

std::uint64_t Consumer::deliver(QueueId queue, const MessageRun& run, bool needs_ack,
                                TimePoint now) {
  const std::uint64_t first = next_number_;
  next_number_ += run.count;
  if (!may_return_unsent_) last_counted_ = next_number_ - 1;
  const std::uint64_t bytes = run.body_bytes();
  last_delivery_bytes_ = bytes;
  if (window_bytes_ > 0) {
    const std::uint64_t cost = bytes + run.count * overhead_of(run, run.count);
    window_.add({next_number_ - 1, cost, claim_ ? claim_->spend(cost) : kSmallMessage});
  }
  if (!needs_ack) return first;
  if (stream_) queue = kNoLane;
  const std::int32_t second = Unacked::second_of(now);
  if (prefetch_bytes_ == 0) {
    unacked_.add(first, {queue, run.first, run.count, bytes, second}, false);
    return first;
  }
  for (std::uint32_t i = 0; i < run.count; ++i) {
    unacked_.add(first + i,
                 {queue, run.first.next(i), 1, run.batch->body_size(run.begin + i), second}, true);
  }
  return first;
}

}  // namespace segue::node
