#include "node/cluster/history/history_store.h"

#include <algorithm>
#include <cmath>
#include <span>
#include <utility>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/checksum.h"
#include "common/monitoring/history_values.h"

namespace segue::node {

namespace {

using Ring = v1::StoredHistory::Ring;

struct Resolution {
  std::int64_t step_ms;
  int slots;
};
/// They cover 10 minutes, 2 hours and 24 hours.
constexpr std::array kResolutions = {Resolution{5'000, 120}, Resolution{60'000, 120},
                                     Resolution{300'000, 288}};
constexpr int kQueueValues = v1::HISTORY_MEMORY_BYTES;
constexpr std::uint64_t kQueueSeriesBytes = sizeof(float) * (120 + 120 + 288) * (1 + kQueueValues);
constexpr std::size_t kMaxMemberSeries = 256;
/// A queue that was busy in the night still outranks a quiet one in the morning.
constexpr double kScoreHalfLifeMs = 4 * 3'600'000.0;
/// The events of each class that accompany the points.
constexpr std::size_t kChartedEvents = 100;
/// The magic number and the version. A checksum of the content follows.
constexpr std::string_view kHistoryMagic("SEGUEHI\x01", 8);

int value_count(const v1::HistorySubject& subject) {
  return subject.queue().empty() ? v1::HistoryValue_ARRAYSIZE : kQueueValues;
}

double score_at(const v1::StoredHistory::Series& series, std::int64_t time_ms) {
  return series.score() *
         std::exp2(-static_cast<double>(std::abs(time_ms - series.score_ms())) / kScoreHalfLifeMs);
}

/// Returns the position of a slot's first number in the ring.
int slot_start(const Ring& ring, const Resolution& resolution, std::int64_t slot) {
  return static_cast<int>(slot % resolution.slots) * (ring.slots_size() / resolution.slots);
}

void add_to_ring(Ring& ring, const Resolution& resolution, std::int64_t time_ms,
                 std::span<const float> values) {
  const std::int64_t slot = time_ms / resolution.step_ms;
  float* const numbers = ring.mutable_slots()->mutable_data();
  // After the clock was set far back, the ring starts again.
  if (std::abs(slot - ring.last_slot()) >= resolution.slots)
    ring.set_last_slot(slot - resolution.slots);
  while (ring.last_slot() < slot) {
    ring.set_last_slot(ring.last_slot() + 1);
    std::fill_n(numbers + slot_start(ring, resolution, ring.last_slot() + resolution.slots),
                values.size() + 1, 0.0F);
  }
  float* const stored = numbers + slot_start(ring, resolution, slot);
  const float samples = ++stored[0];
  for (std::size_t i = 0; i < values.size(); ++i) {
    float& value = stored[i + 1];
    value = i <= v1::HISTORY_UNACKED ? std::max(value, values[i])
                                     : value + (values[i] - value) / samples;
  }
}

void add_to_series(v1::StoredHistory::Series& series, const v1::HistorySample& sample,
                   std::int64_t time_ms) {
  const int count = value_count(sample.subject());
  if (series.rings().empty()) {
    *series.mutable_subject() = sample.subject();
    for (const Resolution& resolution : kResolutions)
      series.add_rings()->mutable_slots()->Resize(resolution.slots * (count + 1), 0);
  }
  series.set_score(static_cast<float>(std::max(score_at(series, time_ms), queue_activity(sample))));
  series.set_score_ms(time_ms);
  for (std::size_t i = 0; i < kResolutions.size(); ++i) {
    add_to_ring(*series.mutable_rings(static_cast<int>(i)), kResolutions[i], time_ms,
                {sample.values().data(), static_cast<std::size_t>(count)});
  }
}

bool has_valid_rings(const v1::StoredHistory::Series& series) {
  return std::ranges::equal(
      series.rings(), kResolutions, [&](const Ring& ring, const Resolution& resolution) {
        return ring.slots_size() == resolution.slots * (value_count(series.subject()) + 1);
      });
}

/// Returns false if the request is for a queue, and the event is about other objects or shards.
bool concerns(const v1::ClusterEvent& event, const v1::ReadHistory& request) {
  const v1::HistorySubject& subject = request.subject();
  if (subject.queue().empty()) return true;
  if (event.kind() == v1::ClusterEvent::KIND_CHANGE)
    return event.queue() == subject.queue() && event.vhost() == subject.vhost();
  // The shards of an event are in ascending order.
  return event.shards().empty() || std::ranges::any_of(request.shards(), [&](std::uint32_t shard) {
           return std::binary_search(event.shards().begin(), event.shards().end(), shard);
         });
}

}  // namespace

HistoryStore::HistoryStore(std::uint64_t queue_bytes)
    : max_queues_(std::min<std::uint64_t>(queue_bytes / kQueueSeriesBytes, kMaxHistoryQueues)) {}

std::size_t HistoryStore::limit_of(const SeriesMap& map) const {
  return &map == &queues_ ? max_queues_ : kMaxMemberSeries;
}

void HistoryStore::add(const v1::HistoryRecord& record) {
  for (const v1::ClusterEvent& event : record.events()) add(event);
  const std::int64_t time_ms = record.time_ms();
  if (time_ms <= 0) return;
  std::vector<const v1::HistorySample*> unknown;
  for (const v1::HistorySample& sample : record.samples()) {
    if (sample.values_size() < value_count(sample.subject())) continue;
    SeriesMap& map = map_of(sample.subject());
    const std::string key = sample.subject().SerializeAsString();
    if (map.contains(key) || map.size() < limit_of(map)) {
      add_to_series(map[key], sample, time_ms);
    } else if (&map == &queues_) {
      unknown.push_back(&sample);
    }
  }
  if (unknown.empty()) return;
  std::vector<std::pair<double, SeriesMap::iterator>> quietest;
  for (auto at = queues_.begin(); at != queues_.end(); ++at)
    quietest.emplace_back(score_at(at->second, time_ms), at);
  std::ranges::sort(quietest, {}, [](const auto& entry) { return entry.first; });
  std::ranges::sort(unknown, {},
                    [](const v1::HistorySample* sample) { return -queue_activity(*sample); });
  // A queue must be twice as busy as the one that it replaces, or similar queues would keep
  // replacing each other.
  for (std::size_t i = 0; i < std::min(unknown.size(), quietest.size()) &&
                          queue_activity(*unknown[i]) > 2 * quietest[i].first;
       ++i) {
    queues_.erase(quietest[i].second);
    add_to_series(queues_[unknown[i]->subject().SerializeAsString()], *unknown[i], time_ms);
  }
}

void HistoryStore::add(const v1::ClusterEvent& event) {
  auto& events = events_[event.kind() != v1::ClusterEvent::KIND_CHANGE ? 0
                         : event.by_administrator()                    ? 1
                                                                       : 2];
  if (events.size() == kMaxEvents) events.pop_front();
  events.push_back(event);
}

v1::HistoryOk HistoryStore::read(const v1::ReadHistory& request, std::int64_t now_ms) const {
  v1::HistoryOk history;
  const std::int64_t period_ms = std::int64_t{request.seconds()} * 1000;
  for (const auto& events : events_) {
    std::vector<const v1::ClusterEvent*> found;
    for (const v1::ClusterEvent& event : events) {
      if (event.time_ms() >= now_ms - period_ms && concerns(event, request))
        found.push_back(&event);
    }
    const std::size_t count =
        std::min(found.size(), request.only_events() ? kMaxEvents : kChartedEvents);
    for (std::size_t i = found.size() - count; i < found.size(); ++i)
      *history.add_events() = *found[i];
  }
  std::size_t level = 0;
  while (level + 1 < kResolutions.size() &&
         kResolutions[level].step_ms * kResolutions[level].slots < period_ms)
    ++level;
  const Resolution& resolution = kResolutions[level];
  history.set_step_ms(static_cast<std::uint32_t>(resolution.step_ms));
  const SeriesMap& map = request.subject().queue().empty() ? members_ : queues_;
  const auto series = map.find(request.subject().SerializeAsString());
  if (request.only_events() || series == map.end()) return history;
  const Ring& ring = series->second.rings(static_cast<int>(level));
  const std::int64_t first = std::max({(now_ms - period_ms) / resolution.step_ms,
                                       ring.last_slot() - resolution.slots + 1, std::int64_t{0}});
  for (std::int64_t slot = first; slot <= ring.last_slot(); ++slot) {
    const float* const stored = ring.slots().data() + slot_start(ring, resolution, slot);
    if (stored[0] == 0) continue;
    v1::HistoryPoint& point = *history.add_points();
    point.set_time_ms(slot * resolution.step_ms);
    point.set_samples(static_cast<std::uint32_t>(stored[0]));
    point.mutable_values()->Add(stored + 1, stored + 1 + value_count(request.subject()));
  }
  return history;
}

std::string HistoryStore::serialize() const {
  std::string file(kHistoryMagic);
  const std::size_t start = file.size() + sizeof(std::uint64_t);
  file.resize(start);
  // Concatenated messages parse as one, so the series need not all be copied first.
  v1::StoredHistory part;
  for (const SeriesMap* map : {&members_, &queues_}) {
    for (const auto& [key, series] : *map) {
      *part.add_series() = series;
      (void)part.AppendToString(&file);
      part.Clear();
    }
  }
  for (const auto& events : events_) part.mutable_events()->Add(events.begin(), events.end());
  (void)part.AppendToString(&file);
  std::string checksum;
  append_le(checksum, xxh3_64(std::string_view(file).substr(start)));
  return std::move(file.replace(kHistoryMagic.size(), checksum.size(), checksum));
}

Status HistoryStore::restore(std::string_view file) {
  const std::string_view content =
      file.substr(std::min(file.size(), kHistoryMagic.size() + sizeof(std::uint64_t)));
  v1::StoredHistory stored;
  if (!file.starts_with(kHistoryMagic) || content.empty() ||
      load_le<std::uint64_t>(file.data() + kHistoryMagic.size()) != xxh3_64(content) ||
      !stored.ParseFromArray(content.data(), static_cast<int>(content.size())) ||
      !std::ranges::all_of(stored.series(), has_valid_rings)) {
    return Status(Code::kCorruption, "the file is damaged, or was written by a newer version");
  }
  for (Series& series : *stored.mutable_series()) {
    SeriesMap& map = map_of(series.subject());
    const std::string key = series.subject().SerializeAsString();
    if (map.size() < limit_of(map)) map[key] = std::move(series);
  }
  for (const v1::ClusterEvent& event : stored.events()) add(event);
  return {};
}

}  // namespace segue::node
