#include "storage/store/index_scan.h"

#include <algorithm>
#include <vector>

namespace segue::storage {

Step IndexScan::step(SegmentFiles& open_files, SegmentReader& reader) {
  constexpr std::uint32_t kEntriesPerStep = 1u << 16;  // limits each step to about 1-2 ms
  const std::uint32_t first = plan.first + scanned;
  // The steps start small, because a scan may end after a few entries.
  const std::uint32_t count =
      std::min(plan.end - first, std::clamp(scanned, 512u, kEntriesPerStep));
  const auto entries = [&]() -> Result<std::vector<IndexEntry>> {
    if (!needs_index()) return std::vector<IndexEntry>(count);
    SEGUE_ASSIGN_OR_RETURN(opened, open_files.open(*files, plan.segment));
    return reader.entries(*files, *opened, {plan.segment, plan.end, plan.records_end}, first, count,
                          index_rebuilt);
  }();
  status = entries.status();
  if (!status.is_ok()) return Step::kDone;
  for (const IndexEntry& entry : *entries) {
    const std::uint32_t ordinal = plan.first + scanned++;
    if (plan.is_valid(ordinal) && !visit(ordinal, entry)) return Step::kDone;
  }
  if (first + count < plan.end) return Step::kRetryLater;
  finish();
  return Step::kDone;
}

bool ExpiredIndexScan::visit(std::uint32_t ordinal, const IndexEntry& entry) {
  ++findings.examined;
  const std::int64_t due_ms = request.rule.due(plan.segment.first.next(entry.sequence_offset),
                                               entry.arrived_ms, entry.expiration_ms);
  if (due_ms > request.now_ms) {
    // If the queue has had several TTLs, an arrival time combined with the shortest of them could
    // keep the segment due. Remember the deadline instead.
    if (request.rule.earlier.empty()) {
      findings.remaining.add(entry.arrived_ms, request.rule.effective(entry.expiration_ms));
    } else {
      findings.remaining.own = std::min(findings.remaining.own, due_ms);
    }
    if (request.head_only) findings.head_ms = due_ms;
    return !request.head_only;
  }
  auto& expired = findings.expired;
  if (!expired.empty() && expired.back().second == ordinal) {
    ++expired.back().second;
  } else {
    expired.emplace_back(ordinal, ordinal + 1);
  }
  return expired.size() < request.max_ranges;
}

bool DueIndexScan::visit(std::uint32_t /*ordinal*/, const IndexEntry& entry) {
  remaining.add(entry.arrived_ms, entry.expiration_ms);
  const DueMessage message{expiry_time(entry.arrived_ms, entry.expiration_ms),
                           plan.segment.first.next(entry.sequence_offset)};
  if (message >= request.from && message < request.below) found.messages.push_back(message);
  if (found.messages.size() >= 2 * request.max_messages) finish();
  return true;
}

void DueIndexScan::finish() {
  std::vector<DueMessage>& messages = found.messages;
  if (messages.size() <= request.max_messages) return;
  const auto end = messages.begin() + static_cast<std::ptrdiff_t>(request.max_messages);
  std::nth_element(messages.begin(), end, messages.end());
  request.below = *end;
  messages.erase(end, messages.end());
}

}  // namespace segue::storage
