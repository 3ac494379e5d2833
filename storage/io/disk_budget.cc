#include "storage/io/disk_budget.h"

#include <algorithm>
#include <utility>

namespace segue::storage {

namespace {

constexpr Duration kAdjustInterval = std::chrono::milliseconds(100);
constexpr double kToleratedSlowdown = 1.15;
constexpr double kShareIncrease = 0.01;  // per interval
constexpr int kAveragedWrites = 64;
constexpr int kAveragedSizes = 8;
/// The size of a step, as a fraction of the average log write. A busy disk serves about two steps
/// per log commit, so any value above 0.5 lets segment writes keep up with the log.
constexpr double kStepPerLogWrite = 0.7;
/// Deferrable work may make up for the steps that it missed in this long, for example behind a
/// checkpoint.
constexpr Duration kMaxCredit = std::chrono::milliseconds(100);
/// Bounds the pause after a step that a stalled disk has prolonged.
constexpr Duration kMaxPause = std::chrono::seconds(1);

/// Returns the period in which work that `took` so long has `share` of the time.
Duration period_of(Duration took, double share) {
  return std::chrono::duration_cast<Duration>(took / share);
}

}  // namespace

void DiskBudget::begin_log_write() {
  const std::lock_guard lock(mutex_);
  writing_log_ = true;
}

void DiskBudget::end_log_write(std::uint64_t bytes, TimePoint began, TimePoint ended) {
  const std::lock_guard lock(mutex_);
  log_write_bytes_ += (static_cast<double>(bytes) - log_write_bytes_) / kAveragedSizes;
  const Duration took = ended - began;
  if (!deferring_ && deferred_until_ <= began) {
    undisturbed_ +=
        (took - undisturbed_) / (undisturbed_ == Duration::zero() ? 1 : kAveragedWrites);
  }
  writing_log_ = false;
  last_log_write_ = ended;
  log_time_ += took;
  ++log_writes_;
  if (ended >= adjusted_at_ + kAdjustInterval) adjust(ended);
}

void DiskBudget::adjust(TimePoint now) {
  const Duration average = std::exchange(log_time_, {}) / std::exchange(log_writes_, 0);
  if (average > kToleratedSlowdown * undisturbed_) {
    share_ = std::max(share_ / 2, kMinShare);
  } else if (deferring_ || deferred_until_ > adjusted_at_) {
    // Only a share that is in use has proved harmless.
    share_ = std::min(share_ + kShareIncrease, kMaxShare);
  }
  adjusted_at_ = now;
}

void DiskBudget::begin_step(bool deferrable, TimePoint now) {
  const std::lock_guard lock(mutex_);
  deferring_ = deferrable;
  step_began_ = now;
  // No client is waiting, so set the average high enough to allow the largest steps.
  if (now >= idle_at(now)) log_write_bytes_ = 2 * kMaxStepBytes;
}

void DiskBudget::end_step(TimePoint now) {
  const std::lock_guard lock(mutex_);
  charge(std::exchange(deferring_, false), step_began_, now);
}

void DiskBudget::add_deferrable_step(TimePoint began, TimePoint ended) {
  const std::lock_guard lock(mutex_);
  charge(true, began, ended);
}

void DiskBudget::charge(bool deferrable, TimePoint began, TimePoint ended) {
  const Duration took = ended - began;
  allowed_at_ = std::min(std::max(allowed_at_, began) + period_of(took, std::max(share_, floor())),
                         ended + kMaxPause);
  if (!deferrable) return;
  deferred_until_ = ended;
  due_at_ =
      std::min(std::max(due_at_, began - kMaxCredit) + period_of(took, floor()), ended + kMaxPause);
}

bool DiskBudget::clients_are_idle(TimePoint now) const {
  const std::lock_guard lock(mutex_);
  return now >= idle_at(now);
}

TimePoint DiskBudget::allowed_at(TimePoint now) const {
  const std::lock_guard lock(mutex_);
  return std::min({allowed_at_, due_at_, idle_at(now)});
}

TimePoint DiskBudget::due_at() const {
  const std::lock_guard lock(mutex_);
  return due_at_;
}

std::uint64_t DiskBudget::step_bytes() const {
  const std::lock_guard lock(mutex_);
  return std::clamp(static_cast<std::uint64_t>(log_write_bytes_ * kStepPerLogWrite), kMinStepBytes,
                    kMaxStepBytes);
}

TimePoint DiskBudget::idle_at(TimePoint now) const {
  return (writing_log_ ? now : last_log_write_) + kIdleAfter;
}

double DiskBudget::floor() const {
  const double pressure = std::clamp(pressure_.load(std::memory_order_relaxed), 0.0, 1.0);
  return kMinShare + pressure * (kMaxFloor - kMinShare);
}

}  // namespace segue::storage
