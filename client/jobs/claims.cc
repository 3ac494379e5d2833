#include "client/jobs/claims.h"

#include <utility>

#include "common/base/bytes.h"
#include "common/base/random.h"
#include "common/base/ranges_within.h"

namespace segue::client {

namespace {

// See v1::Claim.running.
constexpr std::uint64_t kMaxRunning = 65'536;
// Keeps a claim's acknowledgements below a router's smallest frame limit, 64 KiB.
constexpr std::size_t kMaxAckRanges = 2'048;
// How long a router may need to forward an acknowledgement.
constexpr Duration kAckMemory = std::chrono::seconds(5);
// Later acknowledgements start a new range, so that the earlier ones can be forgotten.
constexpr Duration kAckRangeSpan = std::chrono::seconds(1);
constexpr std::size_t kMinRunsToPrune = 64;

/// Appends `next` to `run`, if it continues it. Returns false otherwise.
bool merge(Claims::Run& run, const Claims::Run& next) {
  const Claims::Run expected = run.slice(next.ids);
  const bool has_tickets = run.source != 0 || run.first_ticket != 0;
  if (next.ids.first != run.ids.last + 1 || next.first_tag != expected.first_tag ||
      next.source != run.source || next.first_ticket != (has_tickets ? expected.first_ticket : 0))
    return false;
  run.ids.last = next.ids.last;
  return true;
}

void write_tickets(const Claims::Run& run, v1::Tickets& tickets) {
  tickets.set_source(run.source);
  tickets.set_first(run.first_ticket);
  tickets.set_count(static_cast<std::uint32_t>(run.ids.count()));
}

}  // namespace

void Claims::on_delivered(const Run& run) {
  last_id_ = run.ids.last;
  if (runs_.empty() || !merge(runs_.back(), run)) runs_.push_back(run);
}

void Claims::on_acked(const Run& run, TimePoint now) {
  if (!is_accepted()) return;
  if (!acks_.empty() && now - acks_.back().sent_at < kAckRangeSpan && merge(acks_.back().run, run))
    return;
  if (acks_.size() == kMaxAckRanges) acks_.pop_front();
  acks_.push_back({run, now});
}

void Claims::forget_acks(TimePoint last_heard) {
  while (!acks_.empty() && acks_.front().sent_at + kAckMemory < last_heard) acks_.pop_front();
}

bool Claims::has_acks(TimePoint last_heard) const {
  return !acks_.empty() && acks_.back().sent_at + kAckMemory >= last_heard;
}

void Claims::prune(const RangeSet& held, std::uint64_t end) {
  if (runs_.size() < prune_at_ + kMinRunsToPrune) return;
  std::erase_if(runs_, [&](const Run& run) {
    NumberRange next;
    return run.ids.last < end &&
           !(held.find_from(run.ids.first, &next) && next.first <= run.ids.last);
  });
  prune_at_ = 2 * runs_.size();
}

std::vector<NumberRange> Claims::ids_of(NumberRange tags) const {
  std::vector<NumberRange> ids;
  for (const Run& run : runs_) {
    const std::uint64_t first = std::max(tags.first, run.first_tag);
    const std::uint64_t last = std::min(tags.last, run.tags().last);
    if (first > last) continue;
    ids.push_back(
        {run.ids.first + (first - run.first_tag), run.ids.first + (last - run.first_tag)});
  }
  return ids;
}

void Claims::suspend(const RangeSet& wanted, TimePoint last_heard) {
  RangeSet valid = std::exchange(kept_, {});
  if (last_old_id_ < last_id_) valid.add({last_old_id_ + 1, last_id_});
  last_old_id_ = last_id_;
  if (!is_accepted()) return runs_.clear();
  for (const auto& [first, last] : wanted.ranges()) {
    for (const NumberRange ids : ranges_within(valid, {first, last})) {
      const std::uint64_t count = std::min(ids.count(), kMaxRunning - kept_.count());
      if (count > 0) kept_.add({ids.first, ids.first + count - 1});
    }
  }
  // Only an answer restarts the grace period, because a claim may never have reached a node.
  if (deadline_) return;
  deadline_ = last_heard + grace_;
  forget_acks(last_heard);
}

void Claims::write(v1::Claim& claim) {
  if (secret_.empty()) {
    secret_.resize(16);
    store_le(secret_.data(), SystemRandom().next_u64());
    store_le(secret_.data() + 8, SystemRandom().next_u64());
  }
  claim.set_secret(secret_);
  claim.set_attempt(++attempt_);
  std::vector<Run> claimed;
  for (const auto& [first, last] : kept_.ranges()) {
    for_each_run({first, last}, [&](Run run) {
      run.first_tag = claimed.empty() ? 1 : claimed.back().tags().last + 1;
      claimed.push_back(run);
      write_tickets(run, *claim.add_running());
    });
  }
  runs_ = std::move(claimed);
  for (const Ack& ack : acks_) write_tickets(ack.run, *claim.add_acked());
}

void Claims::resume(Duration grace, TimePoint now) {
  grace_ = grace;
  deadline_.reset();
  // The new router, too, may fail before it has forwarded them.
  for (Ack& ack : acks_) ack.sent_at = now;
  if (is_accepted()) return;
  acks_.clear();
  std::erase_if(runs_, [this](const Run& run) { return is_old(run.ids.first); });
}

}  // namespace segue::client
