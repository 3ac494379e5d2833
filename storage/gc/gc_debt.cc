#include "storage/gc/gc_debt.h"

#include <algorithm>

namespace segue::storage {

namespace {

std::uint64_t above(std::uint64_t value, std::uint64_t base) {
  return value - std::min(value, base);
}

}  // namespace

void GcDebt::update(QueueId queue, std::span<const SegmentUsage> segments,
                    const GcThresholds& thresholds) {
  Sizes now;
  for (const SegmentUsage& segment : segments) {
    now.files += segment.bytes;
    now.valid += segment.valid_bytes;
  }
  now.arrears = arrears_bytes(segments, thresholds);
  if (exceeds_space_bound(segments, thresholds)) now.debt = now.files - now.valid;
  if (const auto found = queues_.find(queue); found != queues_.end()) {
    const Sizes& old = found->second;
    // A rise counts for more than a fall. Arrears that fluctuate around a high level, because GC
    // only just keeps up, therefore become urgent too.
    const std::uint64_t surcharge = above(now.arrears, old.arrears) / 2;
    now.arrears_growth =
        std::min(now.arrears, above(old.arrears_growth + now.arrears + surcharge, old.arrears));
    if (old.arrears > 0) now.files_growth = above(old.files_growth + now.files, old.files);
  }
  forget(queue);
  if (now.debt == 0 && now.arrears == 0) return;
  queues_[queue] = now;
  total_.debt += now.debt;
  total_.valid += now.valid;
  total_.arrears_growth += now.arrears_growth;
  total_.files_growth += now.files_growth;
}

void GcDebt::forget(QueueId queue) {
  const auto entry = queues_.extract(queue);
  if (!entry) return;
  total_.debt -= entry.mapped().debt;
  total_.valid -= entry.mapped().valid;
  total_.arrears_growth -= entry.mapped().arrears_growth;
  total_.files_growth -= entry.mapped().files_growth;
}

std::uint64_t GcDebt::bytes_of(QueueId queue) const {
  const auto found = queues_.find(queue);
  return found != queues_.end() ? found->second.debt : 0;
}

double GcDebt::growth() const {
  return static_cast<double>(total_.arrears_growth) /
         static_cast<double>(std::max(segment_bytes_, total_.valid / 2));
}

double GcDebt::pressure(std::uint64_t free_bytes) const {
  return std::max(growth(), static_cast<double>(bytes()) / (static_cast<double>(free_bytes) + 1));
}

bool GcDebt::is_outpaced() const {
  return growth() > 1 && total_.files_growth > segment_bytes_;
}

}  // namespace segue::storage
