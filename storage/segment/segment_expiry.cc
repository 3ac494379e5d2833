// Finds the segments that hold expired messages, or delayed messages that are due.
#include "storage/segment/segment_expiry.h"

#include <algorithm>
#include <utility>

#include "storage/segment/segment_table.h"

namespace segue::storage {

void SegmentExpiry::add(std::int64_t arrived_ms, std::int64_t expiration_ms) {
  if (arrived_ms == 0) return;
  arrival = std::min(arrival, arrived_ms);
  own = std::min(own, expiry_time(arrived_ms, expiration_ms));
}

void SegmentExpiry::add(const SegmentExpiry& other) {
  arrival = std::min(arrival, other.arrival);
  own = std::min(own, other.own);
}

std::int64_t SegmentExpiry::due(std::int64_t queue_ttl_ms) const {
  return std::min(own, expiry_time(arrival, queue_ttl_ms));
}

std::int64_t Segment::expires_ms(const ExpiryRule& rule) const {
  if (validity.valid() == 0) return kNever;
  const std::int64_t ttl_ms = rule.shortest_ttl(first, last());
  return std::min(expiry.due(ttl_ms), expiry_before.due(ttl_ms));
}

SegmentTable::Iterator SegmentTable::next_expired(const ExpiryScan& scan,
                                                  std::int64_t& earliest_ms) const {
  auto at = seek(scan.from);
  for (; at != segments_.end(); ++at) {
    const Segment& segment = **at;
    if (segment.written == 0 || segment.validity.valid() == 0) continue;
    if (segment.sequences.at(segment.written - 1) < scan.from) continue;
    const bool again = segment.first <= scan.rescan_last && segment.last() >= scan.rescan_first;
    const std::int64_t due_ms = segment.expires_ms(scan.rule);
    if (again || scan.head_only || due_ms <= scan.now_ms) return at;
    earliest_ms = std::min(earliest_ms, due_ms);
  }
  return at;
}

std::int64_t SegmentTable::next_expiry_ms(const ExpiryScan& scan) const {
  std::int64_t earliest_ms = kNever;
  return next_expired(scan, earliest_ms) == segments_.end() ? earliest_ms : scan.now_ms;
}

std::optional<ExpiryPlan> SegmentTable::plan_expiry(const ExpiryScan& scan) {
  std::int64_t earliest_ms = kNever;
  const auto at = next_expired(scan, earliest_ms);
  if (at == segments_.end()) return {};
  Segment& segment = **at;
  ExpiryPlan plan;
  plan.segment = segment.name();
  plan.timed = segment.timed;
  plan.first = segment.sequences.lower_bound(scan.from);
  plan.end = segment.written;
  plan.records_end = segment.written_end;
  plan.valid = segment.validity.bits(0, plan.end);
  // A scan from the start of the segment recomputes its earliest expiry time, so clear the old
  // value. Messages appended during the scan still update the new value.
  if (plan.first == 0 && !scan.head_only) segment.expiry_before = std::exchange(segment.expiry, {});
  return plan;
}

void SegmentTable::finish_expiry(const ExpiryPlan& plan, const ExpiryFindings& findings,
                                 const ExpiryScan& scan, ExpiredMessages& found) {
  Segment* const segment = find_exact(plan.segment);
  if (segment == nullptr) {
    // The segment was compacted or deleted during the scan.
    found.more = any_expired(scan);
    found.next_ms = scan.now_ms;
    return;
  }
  if (!scan.head_only) {
    segment->expiry_before = {};
    segment->expiry.add(findings.remaining);
    // If the scan covered only part of the segment, the rest may hold expired messages. Set the
    // earliest expiry time to now at the latest, so that the segment is scanned again.
    const bool all = findings.scanned_end == plan.end && plan.end == segment->messages();
    if (!all) segment->expiry.own = std::min(segment->expiry.own, scan.now_ms);
  }
  found.next_ms = findings.head_ms.value_or(findings.expired.empty() ? kNever : scan.now_ms);
  for (const auto& [first, end] : findings.expired) {
    for (std::uint32_t at = segment->validity.next_valid(first, end); at < end;
         at = segment->validity.next_valid(at, end)) {
      const std::uint32_t run_end =
          segment->sequences.run_end(at, segment->validity.valid_end(at, end));
      const std::uint64_t low = segment->sequences.at(at).value;
      const std::uint64_t high = low + (run_end - at) - 1;
      if (!found.ranges.empty() && found.ranges.back().last + 1 == low) {
        found.ranges.back().last = high;
      } else {
        found.ranges.push_back({low, high});
      }
      at = run_end;
    }
  }
  if (findings.scanned_end > 0) {
    found.scanned_through =
        std::max(found.scanned_through, segment->sequences.at(findings.scanned_end - 1));
  }
  ExpiryScan rest = scan;
  rest.from = found.scanned_through.next();
  found.more = any_expired(rest);
}

SegmentTable::Iterator SegmentTable::next_due(const DueScan& scan) const {
  auto at = seek(scan.first);
  for (; at != segments_.end(); ++at) {
    const Segment& segment = **at;
    if (segment.written == 0 || segment.validity.valid() == 0) continue;
    if (segment.sequences.at(segment.written - 1) < scan.first) continue;
    if (segment.expiry.own <= scan.below.due_ms) return at;
  }
  return at;
}

std::optional<ExpiryPlan> SegmentTable::plan_due(const DueScan& scan) {
  const auto at = next_due(scan);
  if (at == segments_.end()) return {};
  Segment& segment = **at;
  ExpiryPlan plan;
  plan.segment = segment.name();
  plan.timed = segment.timed;
  plan.first = segment.sequences.lower_bound(scan.first);
  plan.end = segment.written;
  plan.records_end = segment.written_end;
  plan.valid = segment.validity.bits(0, plan.end);
  plan.before = segment.expiry;
  if (plan.first == 0) segment.expiry = {};
  return plan;
}

void SegmentTable::finish_due(const ExpiryPlan& plan, const SegmentExpiry& remaining,
                              const DueScan& scan, FoundDue& found) {
  DueScan rest = scan;
  Segment* const segment = find_exact(plan.segment);
  if (segment == nullptr) {
    // The segment was compacted or deleted during the scan.
    found.messages.clear();
    found.damage = {};
    found.scanned_through = Sequence{scan.first.value - 1};
  } else {
    // Update the time at which the segment's next delayed message is due. Keep the old time if the
    // scan missed any messages, because they were unreadable or not yet on disk.
    const bool all = plan.end == segment->messages() && found.damage.is_ok();
    segment->expiry.add(all ? remaining : plan.before);
    found.scanned_through = segment->sequences.at(plan.end - 1);
    rest.first = found.scanned_through.next();
  }
  found.more = next_due(rest) != segments_.end();
}

}  // namespace segue::storage
