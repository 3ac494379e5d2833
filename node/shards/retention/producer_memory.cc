#include "node/shards/retention/producer_memory.h"

#include <algorithm>
#include <cstddef>
#include <cstdlib>

namespace segue::node {

namespace {

constexpr std::int64_t kMinProducerWindowMs = 10'000;
constexpr std::int64_t kDeadLetterWindowMs = 30LL * 24 * 3'600'000;
constexpr std::int64_t kProducerWarningIntervalMs = 60'000;
constexpr std::size_t kMaxProducersPerPass = 20'000;
constexpr std::size_t kExcessProducersPerVhost = 1024;

}  // namespace

void ProducerMemory::on_tick(std::int64_t wall_ms) {
  // After a pause or a clock jump, restart the idle times. Producers had no chance to resend.
  if (std::abs(wall_ms - last_tick_ms_) > kMinProducerWindowMs / 2) running_since_ms_ = wall_ms;
  last_tick_ms_ = wall_ms;
  forget(ProducerKind::kClient, wall_ms);
  forget(ProducerKind::kDeadLetters, wall_ms);
  // Count only the shards that this node serves. A follower forgets producers only when it applies
  // entries, so an idle one could exceed the limit forever and block all new dead-letter producers.
  std::uint64_t bytes = 0;
  for (const auto& [id, shard] : shards_.all()) {
    if (shard->state.serving()) bytes += shard->state.producers().bytes(ProducerKind::kDeadLetters);
  }
  dead_letters_fit_ = bytes <= memory_.shares().id_bytes();
  if (dead_letters_fit_) excess_.clear();
}

bool ProducerMemory::admit_dead_letters(const std::string& producer, const Lane& target) {
  ShardStateMachine& shard = shards_.of(target).state;
  if (dead_letters_fit_ || shard.producers().contains(producer)) return true;
  auto& admitted = excess_[&target.messages.totals()];
  if (admitted.size() == kExcessProducersPerVhost) {
    // Each attempt checks one entry, and takes its place if that producer has been forgotten.
    auto oldest = std::move(admitted.front());
    admitted.pop_front();
    Shard* const owner = shards_.find_serving(oldest.first);
    if (owner != nullptr && owner->state.producers().contains(oldest.second)) {
      admitted.push_back(std::move(oldest));
      return false;
    }
  }
  admitted.emplace_back(shard.id(), producer);
  return true;
}

void ProducerMemory::on_replayed() {
  if (++replayed_ % (kMaxProducersPerPass / 4) != 0) return;
  std::int64_t log_time_ms = 0;
  for (const auto& [id, shard] : shards_.all()) {
    log_time_ms = std::max(log_time_ms, shard->state.producers().last_applied_ms());
  }
  forget(ProducerKind::kClient, log_time_ms);
  forget(ProducerKind::kDeadLetters, log_time_ms);
}

void ProducerMemory::forget(ProducerKind kind, std::int64_t now_ms) {
  std::size_t budget = kMaxProducersPerPass;
  // Returns true if the remaining producers fit in their share of memory.
  const auto apply_window = [&](std::int64_t idle_ms) {
    std::uint64_t bytes = 0;
    for (const auto& [id, shard] : shards_.all()) {
      ProducerDedupe& producers = shard->state.producers();
      // A follower's clock may differ from the leader's, so it uses the logged time.
      const std::int64_t time_ms = shard->state.serving() ? now_ms : producers.last_applied_ms();
      if (time_ms - std::max(running_since_ms_, shard->serving_since_ms) >= idle_ms)
        producers.forget_idle(kind, time_ms, idle_ms, budget);
      bytes += producers.bytes(kind);
    }
    return bytes <= memory_.shares().id_bytes();
  };
  const bool clients = kind == ProducerKind::kClient;
  std::int64_t window_ms = clients ? window_ms_ : kDeadLetterWindowMs;
  bool fits = apply_window(window_ms);
  const std::size_t budget_after_expiry = budget;
  while (!fits && budget > 0 && window_ms > kMinProducerWindowMs) {
    window_ms = std::max(window_ms / 8 * 7, kMinProducerWindowMs);
    fits = apply_window(window_ms);
  }
  if (budget == budget_after_expiry || now_ms < next_warning_ms_) return;
  next_warning_ms_ = now_ms + kProducerWarningIntervalMs;
  log_.warn("producer_window_shortened",
            {{"producers", clients ? "clients" : "dead letters"},
             {"window_ms", window_ms},
             {"advice",
              "a message resent after this window may be stored twice; reuse connections or raise "
              "the node's memory_limit"}});
}

}  // namespace segue::node
