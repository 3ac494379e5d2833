#include "client/delivery_ledger.h"

#include <algorithm>

#include "common/base/ranges_within.h"

namespace segue::client {

namespace {

SettledRange part_of(SettledRange range, NumberRange part) {
  range.first = part.first;
  range.last = part.last;
  return range;
}

}  // namespace

std::stop_token DeliveryLedger::token(std::uint64_t id) {
  return held_.contains(id) ? revocations_.token(id) : std::stop_token();
}

void DeliveryLedger::take(NumberRange ids, std::uint64_t key) {
  held_.add(ids);
  if (window_) window_->on_taken(ids);
  if (jobs_) jobs_->start(ids.first, key);
}

// ---- settling

void DeliveryLedger::settle(const DeliveredFrame* frame, const SettledRange& range) {
  const auto apply = [&](const SettledRange& part) {
    collect(part);
    if (part.outcome == v1::OUTCOME_EXTEND) return;
    note_settled(frame, {part.first, part.last});
    drop({part.first, part.last});
  };
  if (!claims_.is_old(range.first)) return apply(range);
  for (const NumberRange ids : ranges_within(claims_.kept(), {range.first, range.last}))
    apply(part_of(range, ids));
  // HeldDeliveries can join the deliveries of two sessions.
  if (!claims_.is_old(range.last)) apply(part_of(range, {claims_.last_old_id() + 1, range.last}));
}

void DeliveryLedger::note_settled(const DeliveredFrame* frame, NumberRange ids) {
  if (window_) window_->on_settled(ids);
  if (jobs_ && !is_lost(ids.first)) jobs_->on_settled(ids.first, revoked(ids.first).has_value());
  if (frame == nullptr || revocations_.ids().empty()) return;
  for (std::uint64_t id = ids.first; id <= ids.last; ++id) {
    if (const std::optional<RevokeReason> reason = revoked(id)) frame->keep_revocation(id, *reason);
  }
}

void DeliveryLedger::release_unseen(NumberRange ids, std::uint64_t delay_ms) {
  collect({ids.first, ids.last, v1::OUTCOME_RELEASE, delay_ms, /*unseen=*/true});
  revocations_.remove(ids);
}

void DeliveryLedger::collect(const SettledRange& range) {
  if (revocations_.ids().empty()) return settled_.add(range);
  const auto add = [&](NumberRange ids, bool was_revoked) {
    if (ids.first > ids.last) return;
    SettledRange part = part_of(range, ids);
    part.was_revoked = was_revoked;
    settled_.add(part);
  };
  std::uint64_t next = range.first;
  for (const NumberRange ids : ranges_within(revocations_.ids(), {range.first, range.last})) {
    add({next, ids.first - 1}, /*was_revoked=*/false);
    add(ids, /*was_revoked=*/true);
    next = ids.last + 1;
  }
  add({next, range.last}, /*was_revoked=*/false);
}

void DeliveryLedger::drop(NumberRange ids) {
  held_.remove(ids);
  if (!revocations_.empty()) revocations_.remove(ids);
}

std::vector<SettledRange> DeliveryLedger::take_settlements(TimePoint now) {
  SettleCollector tags;
  for (const SettledRange& range : settled_.take()) translate(range, now, tags);
  return tags.take();
}

std::vector<SettledRange> DeliveryLedger::settle_now(const SettledRange& range, TimePoint now) {
  SettleCollector tags;
  translate(range, now, tags);
  note_settled(nullptr, {range.first, range.last});  // a new session has a new window
  drop({range.first, range.last});
  return tags.take();
}

void DeliveryLedger::translate(const SettledRange& range, TimePoint now, SettleCollector& tags) {
  claims_.for_each_run({range.first, range.last}, [&](const Claims::Run& run) {
    tags.add(part_of(range, run.tags()));
    if (range.outcome == v1::OUTCOME_ACK && !range.was_revoked) claims_.on_acked(run, now);
  });
}

// ---- losing deliveries

void DeliveryLedger::revoke(NumberRange ids, RevokeReason reason, StopSources& stops) {
  revocations_.add(ids, reason, stops);
  if (!jobs_ || reason == RevokeReason::kCancelled) return;
  jobs_->on_uncounted(ids);
  if (window_) window_->on_uncounted(ids);
}

void DeliveryLedger::release_revoked_jobs() {
  const RangeSet revoked = revocations_.ids();
  for (const auto& [first, last] : revoked.ranges()) {
    for (std::uint64_t id = first; id <= last; ++id) {
      if (!jobs_->contains(id)) settle(nullptr, {id, id, v1::OUTCOME_RELEASE});
    }
  }
}

void DeliveryLedger::suspend(TimePoint last_heard, StopSources& stops) {
  RangeSet wanted = held_;
  const RangeSet revoked_ids = revocations_.ids();
  for (const auto& [first, last] : revoked_ids.ranges()) {
    for (std::uint64_t id = first; id <= last; ++id) {
      // A cancelled job is claimed, so that its key stays blocked until it ends.
      if (revoked(id) != RevokeReason::kCancelled) wanted.remove({id, id});
      if (!held_.contains(id)) revocations_.remove({id, id});
    }
  }
  for (const SettledRange& range : settled_.take()) {
    if (range.unseen || range.was_revoked) continue;  // the claim releases what it does not name
    if (range.outcome != v1::OUTCOME_EXTEND) wanted.add({range.first, range.last});
    settled_.add(range);
  }
  claims_.suspend(wanted, last_heard);
  RangeSet lost = held_;
  for (const auto& [first, last] : claims_.kept().ranges()) lost.remove({first, last});
  for (const auto& [first, last] : lost.ranges()) lose({first, last}, stops);
  if (!claims_.deadline()) settled_.clear();
}

void DeliveryLedger::lose(NumberRange ids, StopSources& stops) {
  ids.last = std::min(ids.last, claims_.last_old_id());
  if (ids.first > ids.last) return;
  claims_.lose(ids);
  for (const NumberRange part : ranges_within(held_, ids)) {
    revoke(part, RevokeReason::kSessionEnded, stops);
    // The application can no longer settle them, but a claim may have given them tags.
    collect({part.first, part.last, v1::OUTCOME_RELEASE});
    if (window_) window_->on_uncounted(part);
    drop(part);
  }
}

}  // namespace segue::client
