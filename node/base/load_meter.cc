#include "node/base/load_meter.h"

#include <algorithm>
#include <chrono>
#include <cmath>
#include <functional>
#include <utility>

#include "common/base/check.h"
#include "common/base/work_units.h"

namespace segue::node {
namespace {

using Seconds = std::chrono::duration<double>;

constexpr int kSlotsPerPeriod = 10;
// The first slot of a shard's role is incomplete, so the median needs two more.
constexpr std::size_t kSteadyShardSlots = 3;
// The weight of a sample falls to 5 % in three times this time.
constexpr Seconds kRecentDecay{5};

}  // namespace

void LoadMeter::Series::add(double rate, Duration length) {
  const double kept = std::exp(-(length / kRecentDecay));
  recent_sum_ = recent_sum_ * kept + rate * (1 - kept);
  recent_weight_ = recent_weight_ * kept + (1 - kept);
  slot_sum_ += rate * Seconds(length).count();
  slot_seconds_ += Seconds(length).count();
}

void LoadMeter::Series::end_slot() {
  if (slot_seconds_ == 0) return;
  if (slots_.size() == kSlotsPerPeriod) slots_.erase(slots_.begin());
  slots_.push_back(static_cast<float>(slot_sum_ / slot_seconds_));
  slot_sum_ = slot_seconds_ = 0;
}

double LoadMeter::Series::mean() const {
  if (slots_.empty()) return recent();
  return std::ranges::fold_left(slots_, 0.0, std::plus()) / static_cast<double>(slots_.size());
}

double LoadMeter::Series::quantile(double fraction) const {
  if (slots_.empty()) return recent();
  std::vector<float> sorted = slots_;
  std::ranges::sort(sorted);
  return sorted[static_cast<std::size_t>(std::lround(fraction * static_cast<double>(slots() - 1)))];
}

Duration LoadMeter::sample_interval() const {
  return std::min<Duration>(std::chrono::seconds(1), period_ / kSlotsPerPeriod);
}

void LoadMeter::add(const Sample& sample) {
  SEGUE_CHECK(sample.length > Duration::zero());
  const double seconds = Seconds(sample.length).count();
  double total = kIdleWork;
  std::map<ShardId, Shard> earlier = std::exchange(shards_, {});
  for (const ShardSample& one : sample.shards) {
    total += one.work / seconds;
    auto known = earlier.extract(one.shard);
    if (known && known.mapped().leads == one.leads) {
      known.mapped().work.add(one.work / seconds, sample.length);
      shards_.insert(std::move(known));
    } else {
      // Skip this sample, because the shard has had its role for only a part of it.
      shards_[one.shard].leads = one.leads;
    }
  }
  cpu_quota_ = sample.cpu_quota;
  load_.add(sample.load, sample.length);
  wakeups_.add(sample.wakeups, sample.length);
  work_.add(total, sample.length);
  in_slot_ += sample.length;
  if (in_slot_ < period_ / kSlotsPerPeriod) return;
  in_slot_ %= period_ / kSlotsPerPeriod;
  load_.end_slot();
  wakeups_.end_slot();
  work_.end_slot();
  for (auto& [id, shard] : shards_) shard.work.end_slot();
}

v1::NodeLoad LoadMeter::describe() const {
  v1::NodeLoad report;
  if (work_.recent() == 0) return report;
  report.set_recent_cost(static_cast<float>(load_.recent() / work_.recent()));
  report.set_steady_cost(static_cast<float>(load_.mean() / work_.mean()));
  report.set_recent_wakeups(static_cast<float>(wakeups_.recent()));
  report.set_steady_wakeups(static_cast<float>(wakeups_.mean()));
  report.set_lasting_load(static_cast<float>(load_.quantile(0.1)));
  report.set_is_steady(load_.slots() == kSlotsPerPeriod);
  report.set_cpu_quota(static_cast<float>(cpu_quota_));
  for (const auto& [id, shard] : shards_) {
    if (shard.work.empty()) continue;
    v1::NodeLoad::Shard& added = *report.add_shards();
    added.set_shard(id.value);
    added.set_leads(shard.leads);
    added.set_recent_work(static_cast<float>(shard.work.recent()));
    added.set_steady_work(static_cast<float>(shard.work.quantile(0.5)));
    added.set_is_steady(shard.work.slots() >= kSteadyShardSlots);
  }
  return report;
}

}  // namespace segue::node
